"""Generates steering cases from a seed: a partly filled node, the pods that may arrive, and settings."""

import random
from dataclasses import dataclass

from numaplace.core.model.names import CPU, MARKER, MEMORY, ResourceName, Strategy
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.topology_manager.weights import weights_from_mapping

from harness.generate import Scenario, make_kubelet
from harness.generate_node import Machine, make_even_machine, make_machine
from harness.generate_pods import MAX_HINTED, PodMaker

_POLICIES = {"best-effort": 1, "restricted": 2, "single-numa-node": 2}


@dataclass(frozen=True, slots=True)
class SteeringCase:
    """One case. Each pod of ``tried`` arrives after the last step of ``scenario``.

    ``steerable`` are the resources whose topology numaplace publishes. The others are attached.
    """

    scenario: Scenario
    tried: tuple[Scenario, ...]
    settings: PlacementSettings
    steerable: frozenset[ResourceName]


def steering_case(seed: int) -> SteeringCase:
    """Return the case of a seed, the same on every machine. Two of three have equal NUMA nodes."""
    rng = random.Random(seed)
    machine = make_even_machine(rng) if seed % 3 else _odd_machine(rng)
    kubelet = make_kubelet(rng, machine, policies=_POLICIES)
    small = _SmallPods(rng, machine, kubelet)
    large = PodMaker(rng, machine, single_numa=kubelet["topologyManagerPolicy"] == "single-numa-node")
    names = [ResourceName(name) for name in machine.devices]
    scenario: Scenario = {
        "node": machine.spec,
        "kubelet": kubelet,
        "placement": {"enforcement": "off"},
        "steps": _fill(rng, machine, small, large),
    }
    steerable = names if rng.random() < 0.7 else rng.sample(names, rng.randint(0, len(names)))
    tried = (small.make("a"), small.make("b"), large.make("c"))
    return SteeringCase(
        scenario,
        tried=tuple(_with_marker(pod) if rng.random() < 0.6 else pod for pod in tried),
        settings=PlacementSettings(
            strategy=rng.choice(
                [Strategy.LEAST_ALLOCATED, Strategy.LEAST_ALLOCATED, Strategy.MOST_ALLOCATED]
            ),
            weights=weights_from_mapping(
                rng.choice([{}, {CPU: 0, MEMORY: 0}, {names[0]: 10}, {CPU: 3, names[0]: 6}])
            ),
        ),
        steerable=frozenset({*steerable, MARKER}),
    )


def _odd_machine(rng: random.Random) -> Machine:
    while True:
        machine = make_machine(rng, uncore_caches=False)
        if machine.devices and len(machine.ids) > 1:
            return machine


class _SmallPods:
    """Draws pods that usually fit on several NUMA nodes, so that a strategy has a choice."""

    def __init__(self, rng: random.Random, machine: Machine, kubelet: Scenario) -> None:
        self._rng = rng
        self._names = list(machine.devices)
        self._threads = machine.threads
        self._most_cpus = max(1, max(len(cpus) for cpus in machine.cpus.values()) // 3)
        self._memory_mib = max(256, max(machine.memory_mib.values()))
        single = kubelet["topologyManagerPolicy"] == "single-numa-node"
        self._static = (kubelet["cpuManagerPolicy"] == "static") + (
            kubelet["memoryManagerPolicy"] == "Static"
        )
        self._hinted = 6 if single else MAX_HINTED[len(machine.ids)]

    def make(self, name: str) -> Scenario:
        """Return a pod of one or two containers. Two of three are Guaranteed, and one has init containers."""
        rng = self._rng
        guaranteed = rng.random() < 0.67
        room = min(self._hinted - (self._static if guaranteed else 0), len(self._names))
        resources = rng.sample(self._names, min(room, rng.choice([0 if guaranteed else 1, 1, 1, 2])))

        def container(name: str, *, chance: float) -> Scenario:
            devices = {one: rng.choice([1, 1, 1, 1, 2, 4]) for one in resources if rng.random() < chance}
            return {"name": name, **devices, **(self._compute() if guaranteed else {})}

        init = [
            container(f"i{number}", chance=0.4) | rng.choice([{}, {}, {"restartPolicy": "Always"}])
            for number in range(rng.choices([0, 1, 2], [8, 3, 1])[0])
        ]
        containers = [container(f"c{number}", chance=0.9) for number in range(rng.choice([1, 1, 1, 2]))]
        return {"name": name, "containers": containers} | ({"initContainers": init} if init else {})

    def _compute(self) -> Scenario:
        rng, threads = self._rng, self._threads
        size = rng.randint(1, self._most_cpus)
        whole = max(threads, size // threads * threads) if rng.random() < 0.8 else size
        memory_mib = rng.choice([1, 1, 2, 4]) * self._memory_mib // 16
        return {"cpu": rng.choice([whole, whole, "100m"]), "memory": f"{memory_mib}Mi"}


def _with_marker(pod: Scenario) -> Scenario:
    """Return the pod with a marker in each app container and sidecar."""

    def marked(container: Scenario) -> Scenario:
        if "limits" in container:
            return container | {key: container[key] | {MARKER: 1} for key in ("requests", "limits")}
        return container | {MARKER: 1}

    init = [marked(one) if "restartPolicy" in one else one for one in pod.get("initContainers", [])]
    containers = [marked(one) for one in pod["containers"]]
    return pod | {"containers": containers} | ({"initContainers": init} if init else {})


def _fill(rng: random.Random, machine: Machine, small: _SmallPods, large: PodMaker) -> list[Scenario]:
    steps: list[Scenario] = []
    alive: list[str] = []
    for number in range(rng.randint(1, 2 * len(machine.ids))):
        draw = rng.random()
        if alive and draw < 0.15:
            steps.append({"delete": alive.pop(rng.randrange(len(alive)))})
        elif draw < 0.18:
            resource = rng.choice(sorted(machine.devices))
            ids = rng.sample(machine.devices[resource], 1)
            steps.append({"unhealthy": {"resource": resource, "ids": ids}})
        else:
            alive.append(f"p{number}")
            steps.append({"create": (small if draw < 0.85 else large).make(alive[-1])})
    return steps
