"""Real kubelets start with the output of ``numaplace kubelet-config``, and keep starting with it.

Each seed draws a machine, and a distribution's reservations or some pods. ``NUMAPLACE_E2E_RESERVATIONS`` sets
the number of seeds for the first (default 1), ``NUMAPLACE_E2E_RESTARTS`` for the second (default 1), and
``NUMAPLACE_E2E_FIRST_SEED`` where to begin.
"""

import json
import os
import re
import subprocess
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import Any

import pytest
import yaml
from harness.apiserver import fake_cluster
from harness.backend import SimulatedNode, Tools, simulated_node
from harness.daemon import COMMAND
from harness.kubelet import KubeletOptions
from harness.logs import LogKeeper
from harness.pods import Container, Pod, unique
from harness.topology import NumaNode, SimulatedTopology
from harness.waiters import until
from numaplace.core.model.quantity import parse_quantity

FIRST_SEED = int(os.environ.get("NUMAPLACE_E2E_FIRST_SEED", "0"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("NUMAPLACE_E2E_RESERVATIONS", "1")))
RESTARTS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("NUMAPLACE_E2E_RESTARTS", "1")))
KUBELETS = {"new": "NUMAPLACE_E2E_KUBELET", "old": "NUMAPLACE_E2E_OLDER_KUBELET"}
MIB, GIB = 1 << 20, 1 << 30
FLAGS = {
    "systemReserved": "system-reserved",
    "kubeReserved": "kube-reserved",
    "evictionHard": "eviction-hard",
}
POLICIES = {
    "topologyManagerPolicy": "single-numa-node",
    "topologyManagerScope": "pod",
    "cpuManagerPolicy": "static",
}


def machine(random: Random) -> SimulatedTopology:
    """Draw 2 to 8 NUMA nodes. The first is ordinary; others may lack CPUs or memory, or be nearly full."""
    nodes: list[NumaNode] = []
    has_pages = random.random() < 0.6
    for id_ in range(random.randint(2, 8)):
        kind = random.choice(["usual"] * 4 + ["no CPUs", "no memory", "nearly all pages"]) if id_ else "usual"
        first = sum(len(node.cpus) for node in nodes)
        cpus = tuple(range(first, first + (0 if kind == "no CPUs" else 8)))
        gib = 0 if kind == "no memory" else random.choice([16, 32, 128])
        pages_gib = gib - 1 if kind == "nearly all pages" else random.choice([0, gib // 4])
        firmware_bytes = 4096 * random.randrange(100_000) if gib else 0
        nodes.append(NumaNode(id_, cpus, gib * GIB - firmware_bytes, pages_gib * GIB * has_pages))
    return SimulatedTopology(tuple(nodes))


def reservations(random: Random, topology: SimulatedTopology) -> dict[str, Any]:
    """Draw settings of the kinds that distributions have. One may exceed a NUMA node's memory."""
    third = sum(node.memory_bytes - node.hugepages_bytes for node in topology.nodes) // 3
    settings: dict[str, Any] = {"evictionHard": {"nodefs.available": "0%", "imagefs.available": "0%"}}
    if threshold := random.choice(["", "100Mi", "750Mi", "200M", "0.2Gi", "5%", "0.3%", "0%", "100%"]):
        settings["evictionHard"]["memory.available"] = threshold
    for key in ("systemReserved", "kubeReserved"):
        amounts = {
            "cpu": random.choice(["", "", "90m", "1500m"]),
            "memory": random.choice(["", "", "", "893Mi", "1.5G", "0.8Gi", "1.5Gi", f"{third // MIB}Mi"]),
            "ephemeral-storage": random.choice(["", "", "1Gi"]),
        }
        settings[key] = {name: amount for name, amount in amounts.items() if amount}
    cgroups = {"systemReservedCgroup": "/system", "kubeReservedCgroup": "/runtime"}
    return settings | {"reservedSystemCPUs": ""} | random.choice([{}, cgroups, {"reservedSystemCPUs": "0,2"}])


def as_flag(key: str, value: dict[str, str]) -> str:
    sign = "<" if key == "evictionHard" else "="
    return f"--{FLAGS[key]}={','.join(f'{name}{sign}{amount}' for name, amount in value.items())}"


def ask(node: SimulatedNode, *words: str | Path, codes=(0,)) -> subprocess.CompletedProcess[str]:
    kubelet, host, file = node.kubelet, node.folder / "host", node.folder / "numaplace.yaml"
    with fake_cluster(node.folder) as cluster:
        cluster.serve_configz(kubelet)
        cluster.mirror(kubelet)
        version = {"kubeletVersion": f"v1.{kubelet.minor}.0"}
        cluster.api.objects.by_path["/api/v1/nodes/n1"] = {"status": {"nodeInfo": version}}
        sockets = {
            "devicePluginDirectory": str(kubelet.device_plugins),
            "podResourcesSocket": str(kubelet.pod_resources_socket),
            "podsSocket": str(kubelet.pods_socket),
        }
        roots = {"sysfs": str(host / "sys"), "procfs": str(host / "proc")}
        file.write_text(yaml.safe_dump({"kubelet": sockets, "host": roots, "http": {"address": ""}}))
        command = [COMMAND, *words, "--config", file]
        done = subprocess.run(
            command, env=os.environ | cluster.env, capture_output=True, text=True, check=False
        )
    print(done.stdout, done.stderr)
    assert done.returncode in codes
    return done


def assert_aligns(node: SimulatedNode, topology: SimulatedTopology, *, pins: bool) -> None:
    """A kubelet also starts if a share exceeds its NUMA node, and then offers almost unlimited memory."""
    configz = node.kubelet.configz()
    assert (POLICIES | {"memoryManagerPolicy": "Static" if pins else "None"}).items() <= configz.items()
    for entry in configz["reservedMemory"] if pins else ():
        one = topology.nodes[entry["numaNode"]]
        assert parse_quantity(entry["limits"]["memory"]) < one.memory_bytes - one.hugepages_bytes
    pod = Pod.of(unique("database"), {"cpu": 2, "memory": "64Mi"})
    node.create(pod)
    until(lambda: node.running(pod.name), "the pod to run", detail=lambda: node.rejected(pod.name))
    (held,) = node.held()[pod.name].values()
    assert (len(held.cpus), len({topology.node_of_cpu()[cpu] for cpu in held.cpus})) == (2, 1)


def with_drop_in(settings: dict[str, Any], scratch: Path) -> tuple[KubeletOptions, Path]:
    """Return the options of a kubelet that reads the returned file."""
    file = scratch / unique("drop-ins") / "90-numa.conf"
    file.parent.mkdir()
    # With --config-dir, an empty list gets the default.
    extra = settings | {"enforceNodeAllocatable": ["none"]}
    return KubeletOptions(extra=extra, flags=(f"--config-dir={file.parent}",)), file


def apply(node: SimulatedNode, said: subprocess.CompletedProcess[str], file: Path) -> None:
    """Drain the node, and restart its kubelet with the output."""
    node.clear()
    node.kubelet.stop()
    file.write_text(said.stdout)
    for manager in ("cpu", "memory"):
        node.kubelet.device_plugins.with_name(f"{manager}_manager_state").unlink(missing_ok=True)
    node.kubelet.start()


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("variable", KUBELETS.values(), ids=KUBELETS)
def test_a_kubelet_starts_with_the_output(variable: str, seed: int, scratch: Path, logs: LogKeeper) -> None:
    random = Random(seed)
    topology = machine(random)
    settings = reservations(random, topology)
    flagged = {key: settings.pop(key) for key in FLAGS if settings[key] and random.random() < 0.4}
    option = random.choice([("--pin-memory",), ("--pin-memory",), (), ("--no-pin-memory",)])
    pins = option == ("--pin-memory",)
    options, file = with_drop_in(settings, scratch)

    def with_flags() -> KubeletOptions:
        return replace(options, flags=(*options.flags, *(as_flag(*one) for one in flagged.items())))

    print(topology, with_flags(), option)
    tools = Tools(Path(os.environ[variable]))
    with simulated_node(tools, scratch, topology=topology, options=with_flags(), logs=logs) as node:
        kubelet, before = node.kubelet, node.kubelet.configz()
        said = ask(node, "kubelet-config", *option)
        printed = yaml.safe_load(said.stdout)

        # The printed steps.
        kubelet.stop()
        file.write_text(said.stdout)
        for key, entries in flagged.items():
            entries |= printed[key] if f"--{FLAGS[key]}" in re.findall(r"--[a-z-]+", said.stderr) else {}
        kubelet.options = with_flags()
        (removal,) = re.findall(r"(?m)^ +(rm -f .*)$", said.stderr)
        subprocess.run(["sh", "-c", removal], check=True)
        kubelet.start()
        assert_aligns(node, topology, pins=pins)
        assert "needs no change" in ask(node, "kubelet-config", "-f", file).stderr
        after = kubelet.configz()
        for key in ("systemReserved", "kubeReserved"):
            for name, size in before.get(key, {}).items():
                rounding = parse_quantity(after[key][name]) - parse_quantity(size)
                assert rounding == 0 or (pins and size == "0.8Gi" and 0 < rounding < MIB)
        assert [after.get(key) for key in before if "Cgroup" in key] == [
            before[key] for key in before if "Cgroup" in key
        ]

        # A boot with less memory, which follows the printed rule.
        kubelet.kill()
        smaller = SimulatedTopology(
            tuple(
                replace(one, memory_bytes=max(0, one.memory_bytes - 4096 * random.randrange(1, 12_000)))
                for one in topology.nodes
            )
        )
        smaller.write(node.folder / "host")
        for state in re.findall(r"'r! (\S+)'", said.stderr):
            Path(state).unlink()
        kubelet.start()
        assert_aligns(node, smaller, pins=pins)

        # A second run, whose output replaces the first.
        again = ask(node, "kubelet-config", *option)
        assert (again.stdout, "needs no change" in again.stderr) == (said.stdout, True)

        # An upgrade drains the node, and generates the main file anew. The state files stay.
        # The CPU manager forgets the drained pods within 10 seconds, or at the next admission.
        node.clear()
        start_all(node, [Pod.of("upgrade", {})])
        kubelet.stop()
        later = reservations(random, smaller)
        main = yaml.safe_load(kubelet.config_file.read_text())
        main = {key: value for key, value in main.items() if not key.endswith("ReservedCgroup")}
        kubelet.config_file.write_text(yaml.safe_dump(main | later))
        kubelet.start()
        assert_aligns(node, smaller, pins=pins)
        final = kubelet.configz()
        for key in FLAGS.keys() - flagged.keys():
            for name in later[key].keys() - {"cpu", *(("memory", "memory.available") if pins else ())}:
                assert final[key][name] == later[key][name], "the file hides a later change"

        # The way back.
        node.clear()
        kubelet.stop()
        file.unlink()
        subprocess.run(["sh", "-c", removal], check=True)
        kubelet.start()
        start_all(node, [Pod.of("database", {"cpu": 2, "memory": "64Mi"})])
        assert kubelet.configz()["cpuManagerPolicy"] == "none"


def databases(random: Random, topology: SimulatedTopology) -> list[Pod]:
    """Draw pods that take up to 3/4 of the memory, and whose init containers have up to as much."""
    each_gib = topology.nodes[0].memory_bytes // GIB
    left_gib, pods = random.uniform(0.1, 0.75) * each_gib * len(topology.nodes), []
    while left_gib > 0 and len(pods) < 8:
        gib, cpu = (
            random.choice([each_gib // 8, each_gib // 5, each_gib // 4]),
            random.choice([1, 2, 2, "500m"]),
        )
        sizes = random.choice([[], ["128Mi"], [f"{gib}Gi"], [f"{gib}Gi"], [f"{gib // 2}Gi", f"{gib}Gi"]])
        inits = (
            Container(f"init-{n}", {"cpu": cpu, "memory": size}, ends=True) for n, size in enumerate(sizes)
        )
        exporter = [Container("exporter", {"cpu": "100m", "memory": "64Mi"})] * (random.random() < 0.3)
        main = Container("main", {"cpu": cpu, "memory": f"{gib}Gi"})
        pods.append(Pod(f"db{len(pods)}", (main, *exporter), tuple(inits)))
        left_gib -= gib
    return pods


def start_all(node: SimulatedNode, pods: list[Pod]) -> set[str]:
    """Create the pods one by one under new names, and return those."""
    names = set()
    for pod in (replace(one, name=unique(one.name)) for one in pods):
        node.create(pod)
        wanted = set(pod.lasting_containers)
        until(lambda p=pod, w=wanted: node.running(p.name) == w, pod.name, detail=node.all_rejected)
        names.add(pod.name)
    return names


def stopped_by_a_restart(node: SimulatedNode) -> set[str]:
    """The kubelet admits its pods in order, so it has judged all of them once a later one runs."""
    node.kubelet.stop()
    node.kubelet.start()
    start_all(node, [Pod.of("last", {})])
    return {name.partition("-")[0] for name in node.all_rejected()}


@pytest.mark.parametrize("seed", RESTARTS)
@pytest.mark.parametrize("variable", KUBELETS.values(), ids=KUBELETS)
def test_a_restart_stops_only_the_named_pods(
    variable: str, seed: int, scratch: Path, logs: LogKeeper
) -> None:
    random = Random(seed)
    count, each_gib = random.choice([2, 2, 3, 4]), random.choice([32, 64, 128])
    topology = SimulatedTopology.uniform(count, cpus_each=24, memory_gib_each=each_gib, hugepages_gib_each=0)
    pods = databases(random, topology)
    options, file = with_drop_in({"reservedSystemCPUs": ""}, scratch)
    tools = Tools(Path(os.environ[variable]))
    with simulated_node(tools, scratch, topology=topology, options=options, logs=logs) as node:
        start_all(node, pods)
        apply(node, ask(node, "kubelet-config"), file)
        start_all(node, pods)
        assert stopped_by_a_restart(node) == set()

        said = ask(node, "kubelet-config", "--pin-memory", codes=(0, 1))
        foreseen = set(re.findall(r"default/(db\d)", said.stderr.partition("can stop")[2]))
        assert said.returncode == bool(foreseen)
        apply(node, said, file)
        start_all(node, pods)
        note = " ".join(ask(node, "kubelet-config").stderr.split()).partition("without a drain")[2]
        findings = json.loads(ask(node, "doctor", "-o", "json", codes=(0, 1)).stdout)["findings"]
        warned = [one["summary"] for one in findings if one["code"] == "restart-stops-pods"]
        stopped = stopped_by_a_restart(node)
        print(f"seed {seed}: of {len(pods)} pods, the kubelet stops {sorted(stopped)}")
        assert foreseen == set(re.findall(r"default/(db\d)", note.partition(":")[0])) == stopped
        assert [f"stop {len(stopped)} running" in summary for summary in warned] == [True] * bool(stopped)


def test_whole_cores_stop_the_named_pods_until_the_option_is_removed(scratch: Path, logs: LogKeeper) -> None:
    """Of 32 CPUs, 2 are reserved and an init container keeps 4 unseen, so 2 stay free."""
    topology = SimulatedTopology.uniform(2, cpus_each=16, memory_gib_each=32, hugepages_gib_each=0)
    main = {"cpuManagerPolicy": "static", "reservedSystemCPUs": "0,1"}
    cores = {"full-pcpus-only": "true", "distribute-cpus-across-numa": "false"}
    options, file = with_drop_in(main | {"cpuManagerPolicyOptions": cores}, scratch)
    init = Container("init", {"cpu": 6, "memory": "64Mi"}, ends=True)
    pods = [Pod.of(f"db{n}", {"cpu": cpu, "memory": "64Mi"}) for n, cpu in enumerate((2, 8, 8, 4, 2))]
    pods[0] = replace(pods[0], init_containers=(init,))
    tools = Tools(Path(os.environ[KUBELETS["old"]]))
    with simulated_node(tools, scratch, topology=topology, options=options, logs=logs) as node:
        start_all(node, pods)
        findings = json.loads(ask(node, "doctor", "-o", "json", codes=(0, 1)).stdout)["findings"]
        warned = " ".join(one["summary"] for one in findings if one["code"] == "restart-stops-pods")
        stopped = stopped_by_a_restart(node)
        assert stopped == ({"db0", "db1", "db2", "db3"} if node.kubelet.minor < 37 else set())
        assert (f"stop {len(stopped)} running" in warned) == bool(warned) == bool(stopped)

        # The main file keeps the option. It stays off under a second output, which replaces the first.
        node.clear()
        removal = scratch / "removal.yaml"
        removal.write_text("cpuManagerPolicyOptions: null")
        apply(node, ask(node, "kubelet-config", "-f", removal), file)
        apply(node, ask(node, "kubelet-config"), file)
        assert not node.kubelet.configz().get("cpuManagerPolicyOptions")
