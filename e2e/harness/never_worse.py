"""Compares the plans of turns (``core.steering.turn``) with the kubelet's real managers.

The Go managers admit a case's running pods. Their state is converted to what a daemon would know: the List of
PodResources, which omits init containers, the pods' specs, and the devices in the kubelet's checkpoint.
``plan_turn`` plans each arriving pod on that. Then the same managers admit the pod twice: with true topology,
and with the topology of the plan's steps. Both outcomes must be as predicted, and the second no worse.

As in a burst, the first pod then stays, and the second is planned again on the state that the first plan
predicts.
"""

import json
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from numaplace.config.yamlfile.names import parse_cpu_list
from numaplace.core.managers.admission import Scope
from numaplace.core.model.device import Device
from numaplace.core.model.mask import mask_of, width
from numaplace.core.model.names import CPU, MARKER, DeviceId, ResourceName
from numaplace.core.model.pod import ContainerKind, Pod
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, MemoryBlock, PodUse
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.state import ManagersState, StateUnknown
from numaplace.core.state.attribution import Specs
from numaplace.core.state.snapshot import build_snapshot
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.steering.known_state import known_state
from numaplace.core.steering.published_topology import marker_nodes, published_nodes
from numaplace.core.steering.turn import Step, Turn, plan_turn
from numaplace.core.topology_manager.options import PolicyName
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.scenario.records import Create, Health
from numaplace.simulate.scenario.records import Scenario as ParsedScenario
from numaplace.simulate.simulator.managers import managers_for
from numaplace.util.errors import NumaplaceError

from harness.conformance import ConformanceProcess, Outcome, Scenario, normalise
from harness.generate_steering import SteeringCase, steering_case
from harness.shrink import shrink

NO_ROOM = "OutOf"
"""The prefix of the kubelet's reason, such as OutOfcpu, when the whole node lacks a resource."""

_MARKERS = {"resource": MARKER, "ids": [str(number) for number in range(12)]}


@dataclass(slots=True)
class SteeringTally:
    """What was compared.

    ``pods`` counts the pods by the plan's outcome, and ``moved`` counts by kind those that steering has taken
    to other NUMA nodes. ``failures`` has a text for each failure.
    """

    pods: Counter[str] = field(default_factory=Counter)
    moved: Counter[str] = field(default_factory=Counter)
    failures: list[str] = field(default_factory=list)

    def add(self, other: SteeringTally) -> None:
        """Add what another process has compared."""
        self.pods.update(other.pods)
        self.moved.update(other.moved)
        self.failures.extend(other.failures)

    def __str__(self) -> str:
        pods, moved = (
            ", ".join(f"{count} {name}" for name, count in counts.most_common())
            for counts in (self.pods, self.moved)
        )
        return f"{self.pods.total()} pods ({pods}); moved by steering: {moved}"


def try_seeds(program: Path, seeds: range, *, most_failures: int = 3) -> SteeringTally:
    """Try the seeds' cases; each failure is one text with the shrunk scenario."""
    tally = SteeringTally()
    with ConformanceProcess(program) as process:
        for seed in seeds:
            case = steering_case(seed)
            if problems := list(_Trial(process, case, tally).problems()):
                small = json.dumps(_shrunk(process, case))
                tally.failures.append(f"seed {seed}: {problems[:3]}\n{case.settings}\n{small}")
            if len(tally.failures) >= most_failures:
                break
    return tally


def _shrunk(process: ConformanceProcess, case: SteeringCase) -> Scenario:
    def fails(candidate: Scenario) -> bool:
        try:
            return any(_Trial(process, replace(case, scenario=candidate), SteeringTally()).problems())
        except _RefusedScenarioError, NumaplaceError, ValueError, LookupError:
            return False

    small = normalise(case.scenario)
    return shrink(small, fails, limit=300) if fails(small) else small


class _RefusedScenarioError(Exception):
    """The kubelet does not start with this scenario, or one of its steps is invalid."""


@dataclass(frozen=True, slots=True)
class _Arrival:
    """A pod and the state that it meets, with its plans: ``alone`` without steering, and ``turn`` with it.

    In a burst, the pod comes ``behind`` another.
    """

    spec: Scenario
    pod: Pod
    state: ManagersState
    alone: Turn
    turn: Turn
    behind: _Arrival | None = None


class _Trial:
    """One case: the kubelet's state, and each arriving pod's outcome with and without its turn."""

    def __init__(self, process: ConformanceProcess, case: SteeringCase, tally: SteeringTally) -> None:
        self._process, self._case, self._tally = process, case, tally
        self._scenario = normalise(case.scenario)
        steps = [*self._scenario["steps"], *({"create": pod} for pod in case.tried)]
        parsed = parse_scenario(json.dumps({**self._scenario, "steps": steps}), source="case")
        self._pods = {step.pod.name: step.pod for step in parsed.steps if isinstance(step, Create)}
        self._hardware = _hardware(parsed)
        managers, settings = managers_for(parsed), parsed.kubelet
        self._node = KubeletModel(
            managers.topology,
            settings.policy,
            settings.scope,
            managers.options,
            managers.cpu,
            managers.memory,
            case.steerable & {*self._hardware, MARKER},
        )
        self._allocatable = Allocatable(cpus=managers.cpu.allocatable, memory=managers.memory.allocatable())

    def problems(self) -> Iterator[str]:
        """Yield a text for each harmed pod and each wrong prediction."""
        before = self._run([])
        state = self._known_state(before)
        if isinstance(state, StateUnknown):
            self._tally.pods["on an unknown state"] += len(self._case.tried)
            return
        arrivals = [self._arrival(spec, state) for spec in self._case.tried]
        first = arrivals[0]
        if first.turn.after is not None and not self._has_wide_devices(first.pod):
            arrivals.append(replace(self._arrival(self._case.tried[1], first.turn.after), behind=first))
        # One run for all pods is faster. But a deleted pod can leave traces: on cores of unequal sizes, the
        # kubelet may give it another pod's CPU, and then free that CPU. So a problem must also occur alone.
        for arrival, problems in list(self._compare(arrivals, before)):
            if problems:
                for _, confirmed in self._compare([arrival], before):
                    pod = json.dumps(arrival.spec) + (" in a burst" if arrival.behind else "")
                    yield from (f"{pod}: {one}" for one in confirmed)

    def _compare(
        self, arrivals: Sequence[_Arrival], before: Sequence[Outcome]
    ) -> Iterator[tuple[_Arrival, list[str]]]:
        """Yield the problems of each pod. ``before`` has the outcomes of the case's own steps."""
        steps = [step for one in arrivals for step in self._attempts(one)]
        outcomes = iter(self._run(steps)[len(before) :])
        refused = not all(one["admitted"] for one in before)
        for arrival in arrivals:
            if arrival.behind and not next(outcomes)["admitted"]:
                return
            stock = next(outcomes)
            steered = next(outcomes) if arrival.turn.steers else stock
            # No scheduler would send a pod here that the whole node has no room for, or no healthy device.
            absent = (arrival.pod.effective_limits.keys() & self._hardware) - arrival.state.devices.keys()
            if absent or stock["reason"].startswith(NO_ROOM):
                self._tally.pods["not scheduled"] += 1
            elif not self._is_visible(arrival.state, after_rejection=refused):
                self._tally.pods["beside a group of memory"] += 1
            else:
                yield arrival, list(self._judge(arrival, stock, steered))
            refused |= not stock["admitted"]

    def _run(self, steps: Sequence[Scenario]) -> list[Outcome]:
        """Return the outcomes of the case's steps and then of these."""
        node = self._scenario["node"]
        node = {**node, "devices": [*node.get("devices", []), _MARKERS]}
        outcome = self._process.run(
            {**self._scenario, "node": node, "steps": self._scenario["steps"] + [*steps]}
        )
        if "error" in outcome:
            raise _RefusedScenarioError(outcome["error"])
        return list(outcome["steps"])

    def _arrival(self, spec: Scenario, state: ManagersState) -> _Arrival:
        pod = self._pods[spec["name"]]
        alone, turn = (
            plan_turn(self._node, state, pod, settings=self._case.settings, off=off)
            for off in (Refusal(Reason.OFF), None)
        )
        return _Arrival(spec, pod, state, alone, turn)

    def _attempts(self, arrival: _Arrival) -> list[Scenario]:
        """Return steps that admit the pod with true topology, then in its turn, and delete it each time."""
        delete = {"delete": arrival.pod.name}
        steered = [self._in_turn(arrival), delete] if arrival.turn.steers else []
        ahead = [self._in_turn(arrival.behind)] if arrival.behind else []
        return [*ahead, {"create": arrival.spec}, delete, *steered]

    def _in_turn(self, arrival: _Arrival) -> Scenario:
        return {"create": arrival.spec, "turn": [self._published(step) for step in arrival.turn.steps]}

    def _published(self, step: Step) -> Scenario:
        """Return the topology that the daemon publishes for a step. Running pods' devices lose theirs too."""
        withheld = dict(step.decision.withheld)
        markers = marker_nodes(withheld.pop(MARKER, 0), self._node.topology)
        hidden = {
            resource: [
                device.id
                for device in self._hardware[resource].values()
                if published_nodes(device, in_use=False, withheld=mask) != device.nodes
            ]
            for resource, mask in withheld.items()
        }
        return {"withhold": hidden, "show": {MARKER: markers}, "grants": [name for name, _ in step.grants]}

    def _has_wide_devices(self, pod: Pod) -> bool:
        """Return whether the pod may get a device of several NUMA nodes. The plugin's choice then matters."""
        devices = (one for name in pod.effective_limits for one in self._hardware.get(name, {}).values())
        return any(len(one.nodes) > 1 for one in devices)

    def _is_visible(self, state: ManagersState, *, after_rejection: bool) -> bool:
        """Return whether PodResources shows enough of the state for an exact prediction.

        It does not if memory spans a group of NUMA nodes, in two cases. PodResources omits how the memory is
        split, on which best-effort may depend. It also does not show that the memory manager has forgotten a
        group, which happens when it releases the memory of a rejected pod.
        """
        grouped = any(len(one.cells) > 1 for one in state.memory.machine.nodes.values())
        return not (grouped and (after_rejection or self._node.policy == PolicyName.BEST_EFFORT))

    def _judge(self, arrival: _Arrival, stock: Outcome, steered: Outcome) -> Iterator[str]:
        turn = arrival.turn
        outcome = turn.refusal.reason if turn.refusal else "steered"
        self._tally.pods["denied" if turn.rejected else outcome] += 1
        yield from (f"unsteered: {one}" for one in _mispredictions(arrival.alone, stock))
        yield from (f"in its turn: {one}" for one in _mispredictions(turn, steered))
        if not turn.steers:
            return
        planned = sorted(grant for step in turn.steps for grant in step.grants)
        calls = sorted((one["resource"], one["size"]) for one in steered.get("calls", ()))
        if planned != [call for call in calls if call[0] in self._node.steerable]:
            yield f"Allocate calls: planned {planned}, kubelet {calls}"
        yield from self._harms(stock, steered)
        if _affinities(stock) != _affinities(steered):
            self._tally.moved.update(self._kinds(arrival))

    def _harms(self, stock: Outcome, steered: Outcome) -> Iterator[str]:
        """Yield a text for each decision of the Topology Manager that is worse in the pod's turn."""
        if not steered["admitted"]:
            yield f"rejected in its turn: {steered['message']}"
        for without, with_ in zip(self._units(stock), self._units(steered), strict=False):
            before, after = self._faults(without), self._faults(with_)
            if worse := after - before:
                yield f"{dict(worse)}: in its turn {with_}, unsteered {without}"

    def _units(self, outcome: Outcome) -> list[list[Outcome]]:
        """Return the containers of each decision of the Topology Manager."""
        containers = outcome["containers"]
        return [containers] if containers and self._node.scope is Scope.POD else [[one] for one in containers]

    def _faults(self, unit: Sequence[Outcome]) -> Counter[str]:
        """Return how far a decision's containers are from perfect alignment, on the hardware's NUMA nodes."""
        mask = _mask(unit[0]) or self._node.topology.mask
        held = [one for container in unit for one in self._allocations(container)]
        together = any(all(home >> node & 1 for _, home, _ in held) for node in self._node.topology.nodes)
        faults = Counter(
            {"wider": width(mask), "not preferred": not unit[0]["preferred"], "split": not together}
        )
        for resource, home, amount in held:
            faults[f"{resource} outside of the mask"] += 0 if together or home & mask else amount
        return faults

    def _kinds(self, arrival: _Arrival) -> list[str]:
        withheld = {name for step in arrival.turn.steps for name in step.decision.withheld}
        kinds = {
            "by the marker": MARKER in withheld,
            "by devices": bool(withheld - {MARKER}),
            "in several steps": len(arrival.turn.steps) > 1,
            "with an init container": any(one.kind is ContainerKind.INIT for one in arrival.pod.in_order),
            "with a sidecar": any(one.kind is ContainerKind.SIDECAR for one in arrival.pod.in_order),
            "beside init containers": bool(arrival.state.unseen),
            "in a burst": arrival.behind is not None,
        }
        found = [kind for kind, applies in kinds.items() if applies]
        return [f"under {self._node.policy}", f"in scope {self._node.scope}", *found]

    def _allocations(self, container: Outcome) -> Iterator[tuple[ResourceName, int, int]]:
        """Yield (resource, mask of the NUMA nodes, amount) of each CPU, memory block and device."""
        node_of, use = self._node.topology.node_of_cpu(), _use(container)
        for cpu in use.cpus:
            yield CPU, 1 << node_of[cpu], 1
        for memory in use.memory:
            yield memory.type, mask_of(memory.nodes), memory.size_bytes
        for block in use.devices:
            for id_ in block.ids:
                yield block.resource, self._hardware[block.resource][id_].mask, 1

    def _known_state(self, outcomes: Sequence[Outcome]) -> ManagersState | StateUnknown:
        """Return the managers' state as the daemon reconstructs it."""
        admitted = {one["pod"]: one["containers"] for one in outcomes if one["admitted"]}
        for step in self._scenario["steps"]:
            admitted.pop(step.get("delete"), None)
        listed: list[PodUse] = []
        unlisted: dict[ResourceName, set[DeviceId]] = {name: set() for name in self._hardware}
        for name, containers in admitted.items():
            pod, lasting = self._pods[name], []
            for container, use in zip(pod.in_order, map(_use, containers), strict=True):
                is_init = container.kind is ContainerKind.INIT
                lasting += [] if is_init else [use]
                for block in use.devices:
                    ids = unlisted[block.resource]
                    (ids.update if is_init else ids.difference_update)(block.ids)
            listed.append(PodUse(*pod.key, tuple(lasting)))
        ours = {name: devices for name, devices in self._hardware.items() if name in self._node.steerable}
        attached = tuple(
            DeviceBlock(resource, (id_,), device.nodes)
            for resource, devices in self._hardware.items()
            for id_, device in devices.items()
            if resource not in ours and device.healthy
        )
        snapshot = build_snapshot(
            topology=self._node.topology,
            allocatable=replace(self._allocatable, devices=attached),
            pods=listed,
            devices=ours,
            taken_at_seconds=0.0,
        )
        specs = {self._pods[name].key: self._pods[name] for name in admitted}
        return known_state(
            self._node,
            snapshot,
            specs=Specs(specs, initialized=specs.keys()),
            unlisted={name: frozenset(ids) for name, ids in unlisted.items()},
            started_seconds=-1,
        )


def _mispredictions(turn: Turn, outcome: Outcome) -> Iterator[str]:
    """Yield a text for each difference between a certain prediction and the kubelet's outcome."""
    if turn.prediction is None or not turn.is_certain:
        return
    pairs: list[tuple[str, object, object]] = [("reason", turn.prediction.reason, outcome["reason"])]
    units = turn.prediction.units if turn.prediction.admitted else {}
    for container in outcome["containers"]:
        name = container["name"]
        if (told := units.get(name) or units.get("")) is not None:
            pairs.append((f"{name}: mask", told.mask, _mask(container)))
            if told.mask is not None:
                pairs.append((f"{name}: preferred", told.preferred, container["preferred"]))
    for what, mine, theirs in pairs:
        if mine != theirs:
            yield f"{what}: predicted {mine!r}, kubelet {theirs!r}"


def _mask(container: Outcome) -> int | None:
    return None if container["affinity"] is None else mask_of(container["affinity"])


def _affinities(outcome: Outcome) -> list[int | None]:
    return [_mask(one) for one in outcome["containers"]]


def _hardware(parsed: ParsedScenario) -> dict[ResourceName, dict[DeviceId, Device]]:
    """Return the devices with their health after all steps."""
    tables = {name: {one.id: one for one in devices} for name, devices in parsed.machine.devices.items()}
    for step in parsed.steps:
        if isinstance(step, Health):
            for id_ in step.ids:
                old = tables[step.resource][id_]
                tables[step.resource][id_] = Device(id_, old.nodes, healthy=step.healthy)
    return tables


def _use(container: Mapping[str, Any]) -> ContainerUse:
    """Return a container's resources without its markers, as the daemon decodes them."""
    return ContainerUse(
        container["name"],
        tuple(
            DeviceBlock(ResourceName(resource), tuple(devices["ids"]), tuple(devices["numa"]))
            for resource, devices in container["devices"].items()
            if resource != MARKER
        ),
        parse_cpu_list(container["cpus"]) if container["cpus"] else frozenset(),
        tuple(
            MemoryBlock(ResourceName(block["type"]), block["size"], tuple(block["numa"]))
            for block in container["memory"]
        ),
    )
