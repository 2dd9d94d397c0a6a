"""The daemon, its endpoints, the commands and the simulator agree about a node after every step."""

import asyncio
import io
import json
import random
import re
from collections import Counter
from dataclasses import dataclass, replace
from functools import partial

import pytest
from cluster_site import NODE, env_of
from daemon_site import GPU, LIMIT_SECONDS, MACHINE, VF, Served, build_site, http_anywhere, pod, total, until
from doubles.apiserver import FakeApiServer
from doubles.runtime import FakeRuntime
from effort import part
from nri_site import PATIENT_RUNTIME, SHARES_PER_CPU, Node
from numaplace.adapters.apiserver.connection import fetch
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri.values import Resources
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.config.placement import placement_settings
from numaplace.config.schema import Config, GateConfig
from numaplace.config.settings import setting_names
from numaplace.config.walk import build
from numaplace.config.yamlfile.document import parse_document
from numaplace.config.yamlfile.keys import Keys
from numaplace.core.managers.admission import Scope
from numaplace.core.model.quantity import parse_quantity
from numaplace.core.state.ledger import GRANT_GRACE_SECONDS
from numaplace.core.topology_manager.options import PolicyName
from numaplace.daemon.features.nrt import publisher as topology_publisher
from numaplace.daemon.features.nrt.objects import OBJECTS
from numaplace.demo.emulator import AdmissionResult, ContainerSpec, PodSpec
from numaplace.simulate.live.placement import placement_section
from numaplace.simulate.scenario.load import parse_scenario
from steering_site import RESERVED, kubelet_document

GIB = 1 << 30
FPGA = "example.com/fpga"
FPGAS = {"fpga-0": 0, "fpga-1": 0, "fpga-2": 1, "fpga-3": 1}
"""Declared devices by NUMA node; their health can change."""
SCHEDULABLE = {"cpus": 16, "memory_bytes": 60 * GIB}
STRATEGIES = ("none", "most-allocated", "least-allocated")


@dataclass(frozen=True)
class Delete:
    pod: str


@dataclass(frozen=True)
class Unhealthy:
    """Only these declared devices are unhealthy from now on."""

    ids: tuple[str, ...]


@dataclass(frozen=True)
class History:
    """``config`` has top-level configuration keys, ``strategies`` those of single resources.

    ``numa`` has the NUMA nodes of each admitted pod's devices: daemon and simulator may share a bug.
    ``kubelet`` has the policy and scope of a kubelet with static CPU and memory managers.
    """

    config: dict
    steps: list
    strategies: dict | None = None
    numa: dict | None = None
    kubelet: dict | None = None


def container(devices=None, cpus=0, gib=None, name="main", **more) -> ContainerSpec:
    """Guaranteed with CPUs, Burstable with ``gib=0``, BestEffort without CPUs."""
    return ContainerSpec(name, devices or {}, cpus, (min(cpus, 1) if gib is None else gib) * GIB, **more)


def create(name, *args, annotations=None, **more) -> PodSpec:
    return pod(name, containers=(container(*args, **more),), annotations=annotations or {})


def exclusive(policy="best-effort", *, scope="container", memory=False, **more) -> dict:
    placement = {"policy": policy, "scope": scope}
    return {"nri": {"mode": "exclusive", "memory": memory}, "placement": placement, **more}


KNOWN = {
    "the policy applies to a BestEffort pod": History(
        exclusive("single-numa-node"), [create("wide", {GPU: 6})]
    ),
    "a resource has its own strategy": History(
        exclusive(strategy="least-allocated"),
        [create(name, {GPU: 1}, 1) for name in "ab"],
        {GPU: "most-allocated"},
        numa={"a": {0}, "b": {0}},
    ),
    "pinned memory is in the way": History(
        exclusive("single-numa-node", memory=True),
        [create("a", {}, 1, 20), create("b", {}, 1, 20), create("c", {GPU: 1}, 2, 16)],
    ),
    "more CPUs than a NUMA node has": History(exclusive("single-numa-node"), [create("a", {VF: 1}, 9)]),
    "exclusive CPUs on two NUMA nodes": History(
        exclusive(), [create("a", {}, 5), create("b", {}, 5), create("c", {GPU: 1}, 4)]
    ),
    "an allocated device is unhealthy": History(
        {"strategy": "most-allocated"},
        [create("a", {FPGA: 3}), Unhealthy(("fpga-2",)), create("b", {FPGA: 1})],
    ),
    "steering on another kubelet version": History(
        {"steering": {"kubeletVersions": ["1.36"]}}, [create("a", {GPU: 1})]
    ),
    "a pod has its own strategy": History(
        {"strategy": "most-allocated", "placement": {"podOverrides": ["strategy"]}},
        [
            create("a", {GPU: 1}),
            create("b", {GPU: 1}, annotations={"numaplace.io/strategy": "least-allocated"}),
        ],
        numa={"a": {0}, "b": {1}},
    ),
    "the CPUs of a pod's first container are taken": History(
        exclusive("single-numa-node", strategy="most-allocated"),
        [pod("a", containers=(container({GPU: 1}, 5), container({GPU: 1}, 5, name="second")))],
    ),
    "a pod without devices has its own strategy": History(
        {
            **exclusive(strategy="most-allocated"),
            "placement": {"policy": "best-effort", "podOverrides": ["strategy"]},
        },
        [create("a", {}, 1), create("b", {}, 1, annotations={"numaplace.io/strategy": "least-allocated"})],
    ),
    "a pod without devices is placed as a whole": History(
        exclusive(scope="pod"),
        [create("a", {}, 4), pod("b", containers=(container({}, 2), container({}, 2, name="second")))],
    ),
    "a container takes over the devices of an init container": History(
        exclusive("single-numa-node", scope="pod"),
        [
            create("a", {GPU: 1}),
            pod(
                "b",
                init_containers=(container({GPU: 4, VF: 1}, name="load"),),
                containers=(container({GPU: 3, VF: 2}), container({GPU: 1, FPGA: 1}, name="second")),
            ),
        ],
        numa={"a": {0}, "b": {1}},
    ),
}


def generated(seed: int) -> History:
    rng = random.Random(seed)
    config = {"nri": {"mode": rng.choice(("off", "follow"))}, "placement": {}}
    kubelet = None
    if seed % 6 < 2:
        policy = rng.choice(list(PolicyName)[1:]) if seed % 6 else PolicyName.NONE
        kubelet = {"policy": policy, "scope": rng.choice(list(Scope))}
        # Steering acts after a delay, so a single step does not determine its state.
        config["steering"] = {"mode": "off"}
    elif seed % 6 > 2:
        config = exclusive(
            ("best-effort", "restricted", "single-numa-node")[seed % 6 - 3],
            scope=rng.choice(("container", "container", "pod")),
            memory=rng.random() < 0.5,
        )
        config["nri"] |= {"sharedMin": rng.choice((1, 2)), "reservedCPUs": rng.choice(("", "0", "0-1"))}
    config |= {"strategy": rng.choice(STRATEGIES), "weights": rng.choice(("", f"{GPU}=10", "cpu=0"))}
    config["placement"]["podOverrides"] = rng.choice(([], ["strategy"], ["strategy", "weights"]))
    strategies = {name: rng.choice(STRATEGIES) for name in (GPU, VF, FPGA) if rng.random() < 0.3}
    # The emulator's static CPU manager assigns exclusive CPUs whatever the QoS class.
    classes = ("Guaranteed",) * 3 + ("BestEffort", "BestEffort" if kubelet else "Burstable")
    steps = []
    for number in range(7):
        kind = rng.random() if number > 1 else 1
        if kind < 0.15:
            steps.append(Delete(f"p{rng.randrange(number)}"))
        elif kind < 0.3:
            steps.append(Unhealthy(tuple(rng.sample(sorted(FPGAS), rng.randrange(3)))))
        else:
            steps.append(generated_pod(rng, f"p{number}", rng.choice(classes)))
    return History(config, steps, strategies, kubelet=kubelet)


def generated_pod(rng: random.Random, name: str, qos: str) -> PodSpec:
    def generated_container(name: str, **more) -> ContainerSpec:
        sizes = {GPU: (1, 1, 2, 3, 5), VF: (1, 2, 5, 9), FPGA: (1, 1, 2)}
        devices = {
            kind: rng.choice(sizes[kind]) for kind in rng.sample(list(sizes), rng.choice((0, 1, 1, 2)))
        }
        cpus = 0 if qos == "BestEffort" else rng.choice((1, 1, 2, 3, 5, 8))
        return container(devices, cpus, rng.choice((1, 4, 20)) if qos == "Guaranteed" else 0, name, **more)

    annotations = {"numaplace.io/strategy": rng.choice(STRATEGIES), "numaplace.io/weights": f"{VF}=20"}
    shape = rng.choice(("single",) * 5 + ("two", "sidecar"))
    return pod(
        name,
        containers=tuple(map(generated_container, ("main", "second")[: 1 + (shape == "two")])),
        init_containers=(generated_container("proxy", restart_policy="Always"),)
        if shape == "sidecar"
        else (),
        annotations={key: value for key, value in annotations.items() if rng.random() < 0.3},
    )


def containers_of(spec: PodSpec) -> tuple[ContainerSpec, ...]:
    return (*spec.init_containers, *spec.containers)


def amounts_of(spec: ContainerSpec) -> dict:
    amounts = {**spec.devices, "cpu": spec.cpus, "memory": spec.memory_bytes}
    return {name: amount for name, amount in amounts.items() if amount}


def manifest_of(spec: PodSpec) -> dict:
    def written(containers):
        return [
            {"name": each.name, "resources": {"limits": amounts_of(each)}}
            | ({"restartPolicy": each.restart_policy} if each.restart_policy else {})
            for each in containers
        ]

    return {
        "metadata": {"name": spec.name, "annotations": dict(spec.annotations)},
        "spec": {
            "initContainers": written(spec.init_containers),
            "containers": written(spec.containers),
        },
    }


class Parity:
    """Plays steps on a running daemon, and compares all accounts of the node."""

    def __init__(
        self, node: Node, served: Served, api: FakeApiServer, config: dict, kubelet: dict | None
    ) -> None:
        self.node, self.served, self.api, self.config = node, served, api, config
        self.site = node.site
        self.exclusive = config["nri"]["mode"] == "exclusive"
        self.pinned, policy, self.reserved = [], "none", parse_cpulist(config["nri"].get("reservedCPUs", ""))
        if self.exclusive:
            self.pinned = ["cpu", "memory"] if config["nri"]["memory"] else ["cpu"]
            policy = config["placement"]["policy"]
        elif kubelet:
            self.pinned, policy, self.reserved = ["cpu", "memory"], kubelet["policy"], RESERVED
        self.policy = policy
        self.strict = policy in ("restricted", "single-numa-node")
        self.running: dict[str, PodSpec] = {}

    async def command(self, *argv: str, codes=(0,)) -> dict:
        console = Console(out=io.StringIO(), err=io.StringIO(), env={"NUMAPLACE_CONFIG": self.config_file})
        code = await asyncio.to_thread(main, (*argv, "-o", "json"), console)
        assert code in codes, console.err.getvalue()
        return json.loads(console.out.getvalue())

    @property
    def config_file(self) -> str:
        return str(self.site.root / "config.yaml")

    async def play(self, step) -> None:
        match step:
            case Delete(name) if name in self.running:
                await self.delete(self.running.pop(name))
            case Unhealthy(ids):
                declare(self.site, unhealthy=ids)
                await self.served.rescan(FPGA)
                await until(lambda: self.site.kubelet.allocatable(FPGA) == FPGAS.keys() - ids)
            case PodSpec() if self.is_schedulable(step):
                await self.create(step)
            case _:
                return
        # The daemon forgets the grants of a rejected pod after a grace period.
        self.served.clock.skip(GRANT_GRACE_SECONDS + 1)
        await self.served.poller.live(timeout_seconds=LIMIT_SECONDS)
        metrics = await self.served.scrape()
        await self.compare_free_amounts(metrics)
        await self.compare_misaligned(metrics)

    def is_schedulable(self, spec: PodSpec) -> bool:
        containers = [each for other in (*self.running.values(), spec) for each in containers_of(other)]
        reserved = {"cpus": len(self.reserved)}
        return all(
            sum(getattr(each, name) for each in containers) <= most - reserved.get(name, 0)
            for name, most in SCHEDULABLE.items()
        )

    async def delete(self, spec: PodSpec) -> None:
        for each in containers_of(spec):
            await self.node.runtime.remove_container(self.node.made(spec.name, each.name).id)
        await self.node.runtime.remove_pod(f"sandbox-{spec.name}")
        await self.site.kubelet.remove(spec)

    async def create(self, spec: PodSpec) -> None:
        predicted, fits = await self.simulated(spec), await self.fits(spec)
        explained = await self.explained(spec)
        # The simulator takes a container's resources in the order of their names.
        admission = await self.site.kubelet.admit(spec, resource_order=sorted((GPU, VF, FPGA)))
        details = (predicted["message"], admission.message, self.served.log.troubles)
        assert predicted["admitted"] == admission.admitted, details
        assert fits in (None, admission.admitted), f"fit and the admission differ: {admission.message}"
        assert explained in (None, admission.admitted), f"explain -f differs: {admission.message}"
        if not admission.admitted:
            await self.site.kubelet.remove(spec)
            return
        self.running[spec.name] = spec
        sandbox = self.node.sandbox(spec, admission)
        for each in containers_of(spec):
            shares = max(2, each.cpus * SHARES_PER_CPU)
            resources = Resources(cpu_shares=shares, memory_limit_bytes=each.memory_bytes)
            started = await self.node.start(sandbox, each.name, resources)
            if each in spec.init_containers and not each.restart_policy:
                await self.node.runtime.stop_container(started.id)
        for expected in predicted["containers"]:
            self.compare_container(spec.name, expected, admission)

    def compare_container(self, pod_name: str, expected: dict, admission: AdmissionResult) -> None:
        devices = admission.containers[expected["name"]]

        def per_node(ids):
            return Counter(self.site.truth[device] for device in ids)

        assert {name: per_node(ids) for name, ids in devices.items()} == {
            name: per_node(held["ids"]) for name, held in expected["devices"].items()
        }, "simulate and the daemon choose devices on different NUMA nodes"
        if self.exclusive:
            created = self.node.made(pod_name, expected["name"])
            holding = json.loads(created.annotations["numaplace.io/allocation"])
            assert holding["cpus"] == expected["cpus"]
            assert holding.get("memory", []) == expected["memory"]
        else:
            assert admission.cpus[expected["name"]] == parse_cpulist(expected["cpus"])

    async def simulated(self, spec: PodSpec) -> dict:
        scenario = await self.command("simulate", "--from-node")
        file = self.site.root / "scenario.json"
        file.write_text(json.dumps({**scenario, "steps": [{"create": manifest_of(spec)}]}))
        [step] = (await self.command("simulate", str(file)))["steps"]
        return step

    async def explained(self, spec: PodSpec) -> bool | None:
        """Return the verdict of ``explain -f``, unless it says that the verdict is not certain."""
        file = self.site.root / "pod.json"
        file.write_text(json.dumps(manifest_of(spec)))
        [found] = (await self.command("explain", "-f", str(file), codes=(0, 1)))["pods"]
        cause = found["nodes"][0]["cause"]
        return None if any("may depend" in why for why in cause["why"]) else cause["admitted"]

    async def fits(self, spec: PodSpec) -> bool | None:
        """Return the verdict of ``fit`` where it implies the admission's, else None."""
        [first, *others] = containers_of(spec)
        request = amounts_of(first) if first.memory_bytes else first.devices
        # A single device is aligned wherever it is.
        if others or not first.devices or not (self.strict or list(request.values()) == [1]):
            return None
        text = ",".join(f"{name}={amount}" for name, amount in request.items())
        [answer] = (await self.command("fit", text, codes=(0, 1)))["nodes"]
        return answer["aligns"] == "now"

    async def compare_free_amounts(self, metrics: dict) -> None:
        keys = [(name, numa) for name in (GPU, VF, FPGA, *self.pinned) for numa in (0, 1)]

        def free_in(resources) -> dict:
            found = {
                (each["name"], numa["id"]): numa["free"] for each in resources for numa in each["numaNodes"]
            }
            return {key: found.get(key, 0) for key in keys}

        def free_in_zones() -> dict:
            found = {
                (each["name"], int(zone["name"].removeprefix("node-"))): parse_quantity(each["available"])
                for zone in self.api.objects.by_path.get(f"{OBJECTS}/{NODE}", {}).get("zones", ())
                for each in zone["resources"]
            }
            return {key: found.get(key, 0) for key in keys}

        shown = await self.command("inspect")
        inspected = free_in(shown["resources"])
        assert all(inspected[key] == free for key, free in self.free_devices().items()), inspected
        [listed] = (await self.command("nodes"))["nodes"]
        assert free_in(listed["resources"]) == inspected, "nodes and inspect differ"
        assert inspected == {
            (name, numa): total(metrics, "numaplace_allocatable", resource=name, numa_node=str(numa))
            - total(metrics, "numaplace_allocated", resource=name, numa_node=str(numa))
            for name, numa in keys
        }, "/metrics and inspect differ"
        await until(lambda: free_in_zones() == inspected, f"NodeResourceTopology with {inspected}")
        attributes = self.api.objects.by_path[f"{OBJECTS}/{NODE}"]["attributes"]
        assert {"name": "topologyManagerPolicy", "value": self.policy} in attributes
        assert listed["topologyManagerPolicy"] == self.policy
        containers = [each for listed_pod in shown["pods"] for each in listed_pod["containers"]]
        for numa in (0, 1):
            counted = total(metrics, "numaplace_numa_container_count", numa_node=str(numa))
            assert sum(numa in each["numaNodes"] for each in containers) == counted, containers

    def free_devices(self) -> dict:
        """Return the kubelet's own count."""
        kubelet = self.site.kubelet
        return {
            (name, numa): sum(
                self.site.truth[id_] == numa for id_ in kubelet.allocatable(name) - kubelet.in_use(name)
            )
            for name in (GPU, VF, FPGA)
            for numa in (0, 1)
        }

    async def compare_misaligned(self, metrics: dict) -> None:
        reported = (await self.command("report"))["containers"]
        assert len(reported) == total(metrics, "numaplace_misaligned_containers"), reported


def declare(site, unhealthy=()) -> str:
    devices = [{"id": id_, "numaNode": numa, "healthy": id_ not in unhealthy} for id_, numa in FPGAS.items()]
    written = site.write({"devices": devices}, "fpgas.new")
    return str(written.replace(site.root / "fpgas.yaml"))


HISTORIES = KNOWN | {f"seed {seed}": generated(seed) for seed in range(part(24))}


@pytest.mark.parametrize("history", HISTORIES.values(), ids=HISTORIES)
async def test_all_accounts_of_the_node_agree(root, api, monkeypatch, history: History) -> None:
    unpaced = partial(topology_publisher.PublisherTimes, settle=0, least=0, again=())
    monkeypatch.setattr(topology_publisher, "PublisherTimes", unpaced)
    # The commands would give up on a daemon that a busy machine delays for 3 seconds.
    monkeypatch.setattr(
        "numaplace.adapters.apiserver.connection.fetch",
        lambda url, **limits: fetch(url, **limits | {"timeout_seconds": LIMIT_SECONDS}),
    )
    machine, kubelet = replace(MACHINE, static_cpus=False, static_memory=False), {}
    if history.kubelet:
        policy, scope = history.kubelet["policy"], history.kubelet["scope"]
        allocatable = dict.fromkeys((0, 1), 31 * GIB)
        machine = replace(
            MACHINE, memory_bytes=allocatable, reserved_cpus=RESERVED, scope=scope, topology_policy=policy
        )
        kubelet = kubelet_document(policy=policy, scope=scope, managers=True) | {
            "reservedMemory": [{"numaNode": numa, "limits": {"memory": "1Gi"}} for numa in (0, 1)],
            "systemReserved": {"memory": "1948Mi"},
        }
    site = build_site(root, machine=machine)
    site.pods_api = True
    site.truth |= FPGAS
    runtime = FakeRuntime(root / "nri.sock", PATIENT_RUNTIME)
    base = site.document()
    resources = [*base["resources"], {"name": FPGA, "declared": {"file": declare(site)}}]
    config = {
        **history.config,
        "resources": [
            {**each, "strategy": (history.strategies or {}).get(each["name"])} for each in resources
        ],
        "nri": {"mode": "off", **history.config.get("nri", {}), "socket": str(runtime.socket)},
        "kubelet": {**base["kubelet"], "configFile": str(site.kubelet_file(**kubelet))},
        "cluster": {"nodeResourceTopology": True},
        "http": http_anywhere(),
        "deadline": "10s",
    }
    async with site.kubelet, runtime.running(), site.serving(env=env_of(site, api), **config) as served:
        if config["nri"]["mode"] != "off":
            await runtime.until_connected()
        parity = Parity(Node(site, runtime), served, api, config, history.kubelet)
        for step in history.steps:
            print(step)  # noqa: T201 - shown if the test fails
            await parity.play(step)
    assert history.numa in (None, {name: parity.node.numa_nodes(name) for name in parity.running})


# Every configuration key is in one of these tables; the first two have a value that is not the default.
CARRIED = {
    "strategy": "most-allocated",
    "weights": "cpu=3",
    "preferClosestNUMANodes": True,
    "followCPUs": False,
    "variables": True,
    "closeness": [[GPU, VF]],
    "maxAllowableNUMANodes": 9,
    "resources[].strategy": "none",
    "placement.policy": "restricted",
    "placement.scope": "pod",
    "placement.podOverrides": ["weights"],
    "nri.memory": True,
    "nri.reservedCPUs": "0-1",
    "nri.policyOptions": {"full-pcpus-only": "true"},
    "nri.sharedMin": 2,
    "steering.kubeletVersions": ["1.36"],
    "steering.headroom.cpu": 2,
    "steering.headroom.memory": "1Gi",
    "gate.serviceAccount": "numaplace/gate",
}
NOTED = {"nri.mode": "follow"}
OF_PLUGINS = ("relay.accept", "relay.attach", "resources[].relay.chooser")
IRRELEVANT = {
    "the simulator has no clock": ("deadline", "rescanInterval", "pollInterval", "steering.backoff"),
    "the simulator has no container runtime to fail": ("nri.requireExclusiveCPUs",),
    "the note for relay.attach covers it": ("relay.exclude",),
    "the scenario has the devices as the kubelet lists them": (
        "resources[].name",
        "resources[].sriov.*",
        "resources[].gpu.*",
        "resources[].declared.*",
        "resources[].relay.numa*",
        "resources[].excludeTopology",
        "gate.marker",
    ),
    "paths, addresses and reporting": (
        "relay.directory",
        "resources[].relay.socket",
        "nri.socket",
        "cluster.*",
        "kubelet.*",
        "host.*",
        "http.*",
    ),
}


def test_every_configuration_key_is_accounted_for() -> None:
    patterns = [
        *CARRIED,
        *NOTED,
        *OF_PLUGINS,
        "steering.mode",
        *(pattern for group in IRRELEVANT.values() for pattern in group),
    ]
    matches = {
        key: [pattern for pattern in patterns if re.fullmatch(re.escape(pattern).replace(r"\*", ".*"), key)]
        for key in setting_names()
    }
    assert {key: found for key, found in matches.items() if len(found) != 1} == {}
    assert {found[0] for found in matches.values()} == set(patterns)


def config_with(key: str, value) -> Config:
    for name in reversed(key.split(".")):
        value = {"resources": [{"name": GPU, **value}]} if name == "resources[]" else {name: value}
    top, problems = parse_document(json.dumps(value), source="config")
    config = build(Config, Keys(top, "", problems))
    assert config is not None, list(problems)
    return config


@pytest.mark.parametrize("pins", [False, True])
@pytest.mark.parametrize(("key", "value"), CARRIED.items(), ids=CARRIED)
def test_from_node_carries_the_key(key, value, pins) -> None:
    config = config_with(key, value)
    section, _ = placement_section(config, pins=pins)
    # The gate selects an enforcement, which exclusive mode overrides.
    assert section != placement_section(Config(), pins=pins)[0] or (pins and key == "gate.serviceAccount")
    document = {"node": {"numaNodes": [{"id": 0, "cpus": "0-3"}]}, "placement": section}
    assert parse_scenario(json.dumps(document), source="scenario").placement == placement_settings(config)


@pytest.mark.parametrize(("mode", "enforcement"), [("auto", "gate"), ("off", "preferred")])
def test_from_node_steers_with_the_gate_unless_that_is_off(mode, enforcement) -> None:
    config = Config(
        gate=GateConfig(service_account="a/b"), steering=config_with("steering.mode", mode).steering
    )
    assert placement_section(config, pins=False)[0]["enforcement"] == enforcement


@pytest.mark.parametrize(("attach", "attached"), [(True, [GPU]), (False, None)])
def test_from_node_names_the_attached_resources(attach, attached) -> None:
    config = config_with("relay", {"attach": attach, "accept": [VF]})
    section, _ = placement_section(config, pins=False, resources=[GPU, VF])
    assert section.get("attached") == attached
    assert {"name": VF, "relay": {}} in section["resources"]


def test_from_node_carries_the_chooser() -> None:
    section, _ = placement_section(config_with("resources[].relay.chooser", "numaplace"), pins=False)
    assert section["resources"] == [{"name": GPU, "relay": {"chooser": "numaplace"}}]


@pytest.mark.parametrize(("key", "value"), NOTED.items(), ids=NOTED)
def test_from_node_notes_the_key(key, value) -> None:
    _, notes = placement_section(config_with(key, value), pins=False)
    [note] = set(notes) - set(placement_section(Config(), pins=False)[1])
    assert key.removeprefix("resources[].").partition(".")[0] in note
