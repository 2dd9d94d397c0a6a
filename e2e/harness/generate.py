"""Scenarios made from a seed: machines, kubelet configurations and pod mixes that a kubelet accepts.

The same seed gives the same scenario on every machine. Sizes are bounded so that the plain merge, which
walks the product of all hints, stays under about 100,000 combinations for each container.
"""

import random
import struct
from typing import Any

from harness.generate_node import Machine, make_machine
from harness.generate_pods import PodMaker

Scenario = dict[str, Any]

_POLICIES = {"none": 1, "best-effort": 3, "restricted": 3, "single-numa-node": 3}
_MAX_STEPS = 14


def generate_scenario(seed: int, *, uncore_caches: bool = False) -> Scenario:
    """Return the scenario of a seed.

    With ``uncore_caches``, machines may have ``cpuTopology.uncoreCaches``.
    """
    rng = random.Random(seed)
    machine = make_machine(rng, uncore_caches=uncore_caches)
    kubelet = make_kubelet(rng, machine, policies=_POLICIES)
    pods = PodMaker(
        rng, machine, single_numa=kubelet["topologyManagerPolicy"] in ("none", "single-numa-node")
    )
    return {
        "node": machine.spec,
        "kubelet": kubelet,
        "placement": {"enforcement": "off"},
        "steps": _steps(rng, machine, pods),
    }


def for_1_38(scenario: Scenario, seed: int) -> Scenario:
    """Return the scenario for kubelet 1.38: mostly with a strategy, and then mostly with weights."""
    rng = random.Random(f"1.38 {seed}")
    node, kubelet = scenario["node"], dict(scenario["kubelet"])
    options = {"numa-allocation-strategy": _pick(rng, {"none": 1, "most-allocated": 7, "least-allocated": 7})}
    if rng.random() < 0.8:
        names = {"cpu", "memory", "example.com/absent", *(one["resource"] for one in node.get("devices", ()))}
        names.update(key for one in node["numaNodes"] for key in one if key.startswith("hugepages-"))
        named = [name for name in sorted(names) if rng.random() < 0.7]
        options["numa-score-weights"] = ",".join(
            f"{name}={rng.choice([0, 1, 1, 3, 10, 100])}" for name in named
        )
    kubelet["topologyManagerPolicyOptions"] = kubelet.get("topologyManagerPolicyOptions", {}) | options
    kubelet["featureGates"] = kubelet.get("featureGates", {}) | {"TopologyManagerPolicyAlphaOptions": True}
    return {**scenario, "kubelet": kubelet, "kubeletVersion": "1.38"}


def make_kubelet(rng: random.Random, machine: Machine, *, policies: dict[str, int]) -> Scenario:
    """Return a kubelet section for the machine; ``policies`` are the Topology Manager's, with weights."""
    policy = _pick(rng, policies)
    config: Scenario = {
        "topologyManagerPolicy": policy,
        "topologyManagerScope": rng.choice(["container", "container", "pod"]),
        "cpuManagerPolicy": _pick(rng, {"none": 1, "static": 6}),
        "memoryManagerPolicy": _pick(rng, {"None": 2, "Static": 3}) if machine.memory_nodes else "None",
    }
    options: dict[str, str] = {}
    # The kubelet uses a column of the distance table as a NUMA node id, and panics if ids are sparse.
    if machine.dense and rng.random() < 0.35:
        options["prefer-closest-numa-nodes"] = rng.choice(["true", "true", "false"])
    if rng.random() < 0.15:
        options["max-allowable-numa-nodes"] = str(rng.choice([8, 9, 16]))
    if options:
        config["topologyManagerPolicyOptions"] = options
    if config["cpuManagerPolicy"] == "static":
        config["reservedSystemCPUs"] = _list_of(_reserved_cpus(rng, machine))
        if options := _cpu_options(rng, machine, policy=policy):
            config["cpuManagerPolicyOptions"] = options
            config["featureGates"] = {"CPUManagerPolicyAlphaOptions": True}
    if rng.random() < 0.35:
        config |= _reservation(rng, machine, static=config["memoryManagerPolicy"] == "Static")
    elif config["memoryManagerPolicy"] == "Static":
        config["reservedMemory"] = _reserved_memory(rng, machine)
    return config


def _reservation(rng: random.Random, machine: Machine, *, static: bool) -> Scenario:
    """Draw the node's reservations and eviction threshold. ``reservedMemory`` must equal their sum."""
    system, kube = (rng.choice([0, 64, 100]) for _ in range(2))
    percent = rng.choice([1, 2, 2.5])
    threshold = rng.choice([None, "50Mi", f"{percent}%"])
    stated: Scenario = {
        "systemReserved": {"cpu": rng.choice(["100m", "1"]), "memory": f"{system}Mi"},
        "kubeReserved": {"cpu": "250m", "memory": f"{kube}Mi"},
    }
    eviction = 100 << 20
    if threshold is not None:
        stated["evictionHard"] = {"memory.available": threshold}
        total = sum(machine.memory_mib.values()) + sum(
            sum(one.values()) for one in machine.hugepages_mib.values()
        )
        part = _float32(_float32(percent) / 100)
        eviction = 50 << 20 if threshold == "50Mi" else int(float(total << 20) * part)
    if static:
        node = max(machine.memory_nodes, key=lambda one: machine.memory_mib[one])
        size = (system + kube << 20) + eviction
        stated["reservedMemory"] = [{"numaNode": node, "limits": {"memory": str(size)}}]
    return stated


def _float32(value: float) -> float:
    """Return the value in the kubelet's precision for percentages."""
    return float(struct.unpack("f", struct.pack("f", value))[0])


def _cpu_options(rng: random.Random, machine: Machine, *, policy: str) -> dict[str, str]:
    """Draw compatible options (``NewStaticPolicyOptions``, ``ValidateStaticPolicyOptions``)."""
    wanted = {
        name
        for name in (
            "full-pcpus-only",
            "distribute-cpus-across-numa",
            "align-by-socket",
            "distribute-cpus-across-cores",
            "strict-cpu-reservation",
            "prefer-align-cpus-by-uncorecache",
        )
        if rng.random() < 0.25
    }
    if policy == "single-numa-node" or machine.sockets > len(machine.cpu_nodes):
        wanted.discard("align-by-socket")
    if "distribute-cpus-across-cores" in wanted:
        wanted -= {"full-pcpus-only", "distribute-cpus-across-numa", "prefer-align-cpus-by-uncorecache"}
    if "prefer-align-cpus-by-uncorecache" in wanted:
        wanted.discard("distribute-cpus-across-numa")
    return dict.fromkeys(sorted(wanted), "true")


def _reserved_cpus(rng: random.Random, machine: Machine) -> list[int]:
    cpus = sorted(cpu for cpus in machine.cpus.values() for cpu in cpus)
    kind = rng.random()
    if kind < 0.5:
        return machine.cores[0]
    if kind < 0.7:
        return [rng.choice(cpus)]
    return sorted(rng.sample(cpus, rng.randint(1, max(1, len(cpus) // 6))))


def _reserved_memory(rng: random.Random, machine: Machine) -> list[Scenario]:
    nodes = rng.sample(machine.memory_nodes, rng.randint(1, len(machine.memory_nodes)))
    return [
        {"numaNode": node, "limits": {"memory": f"{rng.choice([128, 256, 512])}Mi"}} for node in sorted(nodes)
    ]


def _steps(rng: random.Random, machine: Machine, pods: PodMaker) -> list[Scenario]:
    steps: list[Scenario] = []
    alive: list[str] = []
    sick: list[tuple[str, list[str]]] = []
    for _ in range(rng.randint(3, _MAX_STEPS)):
        draw = rng.random()
        if alive and draw < 0.22:
            steps.append({"delete": alive.pop(rng.randrange(len(alive)))})
        elif machine.devices and draw < 0.30:
            resource = rng.choice(sorted(machine.devices))
            ids = rng.sample(machine.devices[resource], rng.randint(1, len(machine.devices[resource])))
            sick.append((resource, sorted(ids)))
            steps.append({"unhealthy": {"resource": resource, "ids": sorted(ids)}})
        elif sick and draw < 0.38:
            resource, ids = sick.pop()
            steps.append({"healthy": {"resource": resource, "ids": ids}})
        else:
            pod = pods.make(f"p{len(steps)}")
            alive.append(pod["name"])
            steps.append({"create": pod})
    return steps


def _pick(rng: random.Random, weights: dict[str, int]) -> str:
    return rng.choices(list(weights), list(weights.values()))[0]


def _list_of(cpus: list[int]) -> str:
    return ",".join(map(str, cpus))
