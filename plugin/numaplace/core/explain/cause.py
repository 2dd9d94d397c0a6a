"""Why a node admits or rejects a pod, and the smallest changes that would get it admitted.

The commands ``explain`` and ``fit``, the pod's Event, and the webhook that denies a pod's binding
(``numaplace.gate``) all get their explanation from ``explain_pod``. The modules ``resize`` and ``evictions``
propose changes by counting free resources. A change is advised only if the model of the kubelet
(``core.prediction``) admits the pod with that change.

A *mask* is a set of NUMA nodes, with one bit for each.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from enum import Enum, auto
from itertools import combinations, islice
from math import comb

from numaplace.core.explain.evictions import evictions, held_by
from numaplace.core.explain.resize import MAX_NUMA_NODES, resized_pods
from numaplace.core.managers.admission import UNEXPECTED_ADMISSION_ERROR, Scope
from numaplace.core.managers.amounts import amounts_of
from numaplace.core.managers.cpu.static import StaticCpuPolicy, exclusive_cpus, pod_exclusive_cpus
from numaplace.core.model.exclusive_label import EXCLUSIVE_LABEL, REQUIREMENT, qualifies, why_not_guaranteed
from numaplace.core.model.mask import masks_by_width
from numaplace.core.model.names import (
    CPU,
    MARKER,
    MEMORY,
    Amounts,
    PodKey,
    ResourceName,
    is_extended_resource,
    is_memory,
)
from numaplace.core.model.pod import Container, ContainerKind, Pod, QosClass
from numaplace.core.model.podresources import PodUse, ids_by_resource
from numaplace.core.model.text import listed
from numaplace.core.prediction.merge_cost import (
    MERGING_POLICIES,
    QUICK_SECONDS,
    HintSources,
    merge_seconds,
    merges_quickly,
)
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.pod_request import managed_part
from numaplace.core.prediction.rejection import Need, Rejection
from numaplace.core.prediction.request import Request, is_compute
from numaplace.core.prediction.state import ManagersState, StateUnknown, state_of
from numaplace.core.prediction.whole_pod import PodPrediction, predict_pod
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.state.view import NodeView
from numaplace.core.topology_manager.options import PolicyName

MAX_CONTAINERS = 64
MAX_TRIALS = 300
"""The maximum number of trial admissions that the model of the kubelet runs to explain one pod."""

MAX_PROPOSALS = 4
MAX_SUBSETS = 40


@dataclass(frozen=True, slots=True)
class KnownNode:
    """A node's resource managers and their allocations.

    ``requests`` holds the requests of every pod on the node, with CPU in millicores and memory in bytes. The
    sum of the requests must not exceed ``allocatable``. ``hidden`` is true if init containers keep CPUs or
    devices that ``view`` does not show.
    """

    model: KubeletModel
    view: NodeView
    requests: Mapping[PodKey, Amounts] = frozendict()
    allocatable: Amounts = frozendict()
    hidden: bool = False

    @classmethod
    def of(cls, model: KubeletModel, view: NodeView, specs: Mapping[PodKey, Pod]) -> KnownNode:
        """Build a ``KnownNode``, and derive the pods' requests and ``hidden`` from the pods' specs.

        The allocatable CPU or memory is known only if the kubelet's manager for it has the static policy.
        """
        requests = {
            key: {
                name: amount
                for name, amount in spec.effective_requests.items()
                if is_compute(name) or name in view.without_plugin
            }
            for key, spec in specs.items()
        }
        allocatable = {
            name: tally.usage(view.topology.mask).allocatable * (1000 if name == CPU else 1)
            for name, tally in view.snapshot.tallies.items()
            if is_compute(name) and not view.nri
        }
        hidden = any(
            _has_unlisted_allocations(model, view, use, specs[use.key])
            for use in view.pods
            if use.key in specs
        )
        return cls(model, view, requests, {**allocatable, **view.without_plugin}, hidden)

    def exceeded(self, pod: Pod, leaving: Collection[PodKey] = ()) -> tuple[ResourceName, ...]:
        """Return each resource whose allocatable amount would be exceeded if the node also ran ``pod``.

        The requests of the pods in ``leaving`` are not counted.
        """
        others = [amounts for key, amounts in self.requests.items() if key != pod.key and key not in leaving]
        return tuple(
            name
            for name, amount in pod.effective_requests.items()
            if name in self.allocatable
            and amount
            and amount + sum(other.get(name, 0) for other in others) > self.allocatable[name]
        )


@dataclass(frozen=True, slots=True)
class NewAmount:
    """A container's new request and limit, in whole CPUs, bytes or devices."""

    container: str
    resource: ResourceName
    before: int
    after: int


@dataclass(frozen=True, slots=True)
class MemoryTie:
    """Free memory on the NUMA nodes ``mask`` that the memory manager cannot use.

    The memory manager allocates from sets of NUMA nodes, and a NUMA node can belong to only one set at a
    time. For example, while a container has memory on the set {0, 1}, no container gets memory on the set
    {0}. ``holders`` lists the allocations that block ``mask`` in this way, each as (pod, mask, bytes).
    """

    mask: int
    free_bytes: int
    holders: tuple[tuple[PodKey, int, int], ...]


class Stage(Enum):
    """How far a pod has come. Only a kubelet that has seen the pod gives it a reason."""

    UNBOUND = auto()
    BOUND = auto()
    SEEN = auto()


@dataclass(frozen=True, slots=True)
class Cause:
    """Whether the node admits a pod, why not, and which changes would help.

    If no ``prediction`` could be made, ``unknown`` is a clause that says why. ``shared`` maps each container
    without exclusive CPUs to the reason why it has none. Each of the ``doubts`` is a clause that says why the
    prediction may be wrong. If there are any doubts, no change is advised.

    Each of the following changes is enough by itself to get the pod admitted:

    - ``resize`` lists new amounts for the pod's containers.
    - ``without_init`` names init containers to remove.
    - ``evict`` maps each pod to evict to its allocations.
    - ``policy`` is another Topology Manager policy for the node.
    - ``pod_scope`` is true if the Topology Manager scope ``pod`` would help.

    ``policy_stalls`` is true if another policy would admit the pod, but could stall the kubelet.

    ``too_large`` is true if no eviction can help. A resource is in ``exceeded`` if all pods together request
    more of it than the node has. ``absent`` lists the exceeded resources that the node does not have at all.
    With ``nri``, the policies are values of numaplace's ``placement.policy``, and not the kubelet's.
    """

    pod: Pod
    prediction: PodPrediction | None = None
    unknown: str = ""
    shared: Mapping[str, str] = frozendict()
    doubts: tuple[str, ...] = ()
    tie: MemoryTie | None = None
    resize: tuple[NewAmount, ...] = ()
    without_init: tuple[str, ...] = ()
    evict: Mapping[PodKey, Amounts] = frozendict()
    policy: PolicyName | None = None
    policy_stalls: bool = False
    pod_scope: bool = False
    too_large: bool = False
    exceeded: tuple[ResourceName, ...] = ()
    absent: tuple[ResourceName, ...] = ()
    node_policy: PolicyName | None = None
    nri: bool = False
    stage: Stage = Stage.SEEN

    @property
    def admitted(self) -> bool:
        return self.prediction is not None and self.prediction.admitted and not self.exceeded

    @property
    def rejection(self) -> Rejection | None:
        return None if self.prediction is None else self.prediction.rejection

    @property
    def scarce_devices(self) -> tuple[Need, ...]:
        """The rejected container's devices of which the whole node has too few free."""
        needs = self.rejection.needs if self.rejection else ()
        return tuple(
            need
            for need in needs
            if not is_compute(need.resource) and need.free and sum(need.free.values()) < need.amount
        )

    @property
    def unschedulable(self) -> bool:
        """Whether the scheduler, which only adds up requests, keeps the pod from this node's kubelet."""
        return self.stage is Stage.UNBOUND and bool(self.exceeded or self.scarce_devices)


def explain_pod(known: KnownNode, pod: Pod, *, proceed: Callable[[], bool] = lambda: True) -> Cause:
    """Predict whether the node admits the pod. If it does not, search for changes that would help.

    If a pod with the same namespace and name already runs on the node, its allocations count as free.

    The search tries each change in the model of the kubelet, and calls ``proceed`` before each trial. If
    ``proceed`` returns false, the search ends with the changes that are verified so far.
    """
    node, nri, pod = known.model, known.view.nri, known.view.labelled(pod)
    cause = Cause(pod, shared=dict(_shared(node, pod, nri=nri)), node_policy=node.policy, nri=nri)
    if node.policy is None or node.cpu is None or node.memory is None:
        return replace(cause, unknown=node.problem or "the kubelet's configuration is not known")
    if len(pod.in_order) > MAX_CONTAINERS:
        return replace(cause, unknown=f"the pod has more than {MAX_CONTAINERS} containers")
    search = _Search(known, pod, proceed)
    state = search.state(())
    if isinstance(state, StateUnknown):
        return replace(cause, unknown=state.what)
    prediction = predict_pod(node, state, pod)
    doubts = tuple(_doubts(known, pod))
    exceeded = known.exceeded(pod)
    absent = tuple(name for name in exceeded if is_extended_resource(name) and not known.allocatable[name])
    cause = replace(cause, prediction=prediction, doubts=doubts, exceeded=exceeded, absent=absent)
    if known.view.nri:
        cause = _under_nri(cause, node, state)
    rejection = cause.rejection
    if rejection is None:
        return cause
    cause = replace(cause, tie=_memory_tie(node, search.snapshot, rejection))
    if doubts:
        return cause
    # If ``rejection.reuse`` is set, it already names the init containers that cause the rejection.
    without_init = () if rejection.reuse else search.without_init(state, rejection)
    sources, whole = HintSources.of(known.view), amounts_of(pod, None)
    pod_scope = (
        len(pod.in_order) > 1
        and node.scope is Scope.CONTAINER
        and not (known.view.nri or cause.exceeded)
        and (node.policy not in MERGING_POLICIES or merge_seconds(sources, whole) <= QUICK_SECONDS)
        and search.admits(state, pod, replace(node, scope=Scope.POD))
    )
    resized = search.resize(state, pod, rejection)
    leaving = search.evict(rejection)
    lenient = (
        node.refuses
        and not cause.exceeded
        and search.admits(state, pod, replace(node, policy=PolicyName.BEST_EFFORT))
    )
    stalls = lenient and not known.view.nri and not merges_quickly(sources, whole)
    return replace(
        cause,
        resize=() if resized is None else tuple(_differences(pod, resized)),
        without_init=without_init,
        evict=held_by(search.snapshot, leaving or ()),
        policy=PolicyName.BEST_EFFORT if lenient and not stalls else None,
        policy_stalls=stalls,
        pod_scope=pod_scope,
        too_large=leaving is None,
    )


def _under_nri(cause: Cause, node: KubeletModel, state: ManagersState) -> Cause:
    """Correct the prediction for a node on which numaplace assigns the CPUs through NRI.

    On such a node, numaplace can reject a pod only in GetPreferredAllocation, and only under a policy that
    rejects unaligned pods.
    """
    pod, prediction = cause.pod, cause.prediction
    if prediction is None or prediction.rejection is None:
        return cause
    if not node.refuses or not pod.effective_limits.keys() & state.devices.keys():
        prediction = predict_pod(replace(node, policy=PolicyName.BEST_EFFORT), state, pod)
        failure = prediction.rejection
        if failure is None or all(map(is_compute, failure.failed)):
            lacking = {failure.container: failure.error} if failure and CPU in failure.failed else {}
            return replace(
                cause, prediction=replace(prediction, rejection=None), shared={**cause.shared, **lacking}
            )
    rejection = prediction.rejection and replace(prediction.rejection, reason=UNEXPECTED_ADMISSION_ERROR)
    return replace(cause, prediction=replace(prediction, rejection=rejection))


class _Search:
    """Tries changes in the model of the kubelet, until ``MAX_TRIALS`` is reached or ``proceed`` is false."""

    def __init__(self, known: KnownNode, pod: Pod, proceed: Callable[[], bool]) -> None:
        self._known, self._node, self._pod = known, known.model, pod
        # Ignore the devices that were just allocated, and that PodResources does not list yet. They may
        # belong to earlier containers of the rejected pod itself.
        self._view = replace(known.view, granted={})
        self._proceed = proceed
        self._trials_left = MAX_TRIALS
        self.snapshot = self._view.without({pod.key})

    def state(self, leaving: Collection[PodKey]) -> ManagersState | StateUnknown:
        assert self._node.cpu is not None  # noqa: S101 - ``explain_pod`` has checked it
        assert self._node.memory is not None  # noqa: S101
        snapshot = self._view.without({self._pod.key, *leaving}) if leaving else self.snapshot
        return state_of(snapshot, cpu=self._node.cpu, memory=self._node.memory)

    def _may_try(self) -> bool:
        self._trials_left = self._trials_left - 1 if self._trials_left > 0 and self._proceed() else -1
        return self._trials_left >= 0

    def _verified(self, found: PodPrediction, node: KubeletModel) -> bool:
        return found.admitted and (found.certain or not node.refuses)

    def admits(self, state: ManagersState, pod: Pod, node: KubeletModel) -> bool:
        return self._may_try() and self._verified(predict_pod(node, state, pod), node)

    def _predict_without(self, leaving: Collection[PodKey]) -> PodPrediction | None:
        state = self.state(leaving) if self._may_try() else None
        return predict_pod(self._node, state, self._pod) if isinstance(state, ManagersState) else None

    def _helps(self, leaving: Collection[PodKey]) -> bool:
        found = None if self._known.exceeded(self._pod, leaving) else self._predict_without(leaving)
        return found is not None and self._verified(found, self._node)

    def without_init(self, state: ManagersState, rejection: Rejection) -> tuple[str, ...]:
        """Return init containers whose removal gets the pod admitted.

        Under the scope ``pod``, for example, the largest init container can set the whole pod's request.

        The result is empty if the rejected container is itself an init container.
        """
        pod = self._pod
        names = [one.name for one in pod.init_containers if one.kind is ContainerKind.INIT]

        def helps(removed: Collection[str]) -> bool:
            remaining = tuple(one for one in pod.init_containers if one.name not in removed)
            smaller = replace(pod, init_containers=remaining)
            return not self._known.exceeded(smaller) and self.admits(state, smaller, self._node)

        if not names or rejection.container in names or not helps(names):
            return ()
        for name in tuple(names):
            fewer = [other for other in names if other != name]
            if fewer and helps(fewer):
                names = fewer
        return tuple(names) if self._trials_left >= 0 else ()

    def resize(self, state: ManagersState, pod: Pod, rejection: Rejection) -> Pod | None:
        """Return a copy of the pod whose requests are changed so that the node admits it, or else ``None``.

        The requests of containers after the rejected container may have to change, too.
        """
        proposals = resized_pods(
            self._node,
            pod,
            rejection,
            memory_open=lambda mask: not any(_blocking_memory(self.snapshot, mask)),
        )
        names = ["", *(one.name for one in pod.in_order)]
        for resized in islice(proposals, MAX_PROPOSALS):
            if not self._may_try():
                break
            found = predict_pod(self._node, state, resized)
            if self._verified(found, self._node) and not self._known.exceeded(resized):
                return resized
            later = found.rejection
            if later is not None and names.index(later.container) > names.index(rejection.container):
                # Follow only this proposal, so that the work does not multiply with each container.
                return self.resize(state, resized, later)
        return None

    def evict(self, rejection: Rejection) -> tuple[PodKey, ...] | None:
        """Search for as few pods as possible whose eviction gets the pod admitted, and return them.

        The result is empty if the search finds no set. It is ``None`` if even the empty node rejects the pod.
        """
        holders = tuple(use.key for use in self.snapshot.pods if use.holds_resources)
        leaving = proposed = next(filter(self._helps, self._proposed_evictions(rejection)), None)
        if leaving is None:
            empty = self._predict_without(holders)
            if empty is None or not self._verified(empty, self._node):
                return None if empty is not None and not empty.admitted and empty.certain else ()
            if self._known.exceeded(self._pod, holders):
                return ()
            leaving = holders
        for key in leaving:
            fewer = tuple(other for other in leaving if other != key)
            if fewer and self._helps(fewer):
                leaving = fewer
        if proposed is None and self._trials_left < 0:
            return ()  # The search has ended early: most of these pods may not be in the way.
        # The proposals treat the pod as one request, but its containers may go to different NUMA nodes. So
        # evicting fewer pods may be enough.
        for size in range(1, len(leaving) if len(self._pod.in_order) > 1 else 0):
            if comb(len(holders), size) > MAX_SUBSETS:
                break
            if smaller := next(filter(self._helps, combinations(holders, size)), None):
                return smaller
        return leaving

    def _proposed_evictions(self, rejection: Rejection) -> list[tuple[PodKey, ...]]:
        whole = managed_part(Request.of(amounts_of(self._pod, None)), self._node).total
        totals = [{need.resource: need.amount for need in rejection.needs}, whole]
        found: dict[tuple[PodKey, ...], None] = {}
        for total in totals[: 1 if totals[0] == whole else 2]:
            if counted := {name: amount for name, amount in total.items() if name in self.snapshot.tallies}:
                found |= dict.fromkeys(evictions(self.snapshot, counted, spread=False)[:MAX_PROPOSALS])
        return sorted(found, key=len)


def _differences(pod: Pod, resized: Pod) -> Iterator[NewAmount]:
    for before, after in zip(pod.in_order, resized.in_order, strict=True):
        for name, amount in after.requests.items():
            # A container that a label pins counts with its memory limit.
            had = before.limits.get(name, before.requests[name])
            if after.limits.get(name, amount) != had:
                unit = 1000 if name == CPU else 1
                yield NewAmount(before.name, name, had // unit, amount // unit)


def _blocking_memory(snapshot: Snapshot, mask: int) -> Iterator[tuple[PodKey, int, int]]:
    """Yield (pod, mask, bytes) of the allocations that keep the memory manager from using ``mask``.

    An allocation blocks ``mask`` if its NUMA nodes overlap ``mask`` without being equal to it (the kubelet's
    ``calculateHints``).
    """
    for use in snapshot.pods:
        sizes = Counter[int]()
        for container in use.containers:
            for name, nodes, size in snapshot.held(replace(container, devices=(), cpus=frozenset())):
                if is_memory(name) and nodes & mask and nodes != mask:
                    sizes[nodes] += size
        yield from ((use.key, nodes, size) for nodes, size in sizes.items())


def _memory_tie(node: KubeletModel, snapshot: Snapshot, rejection: Rejection) -> MemoryTie | None:
    """Return the narrowest mask whose free memory would suffice, but is blocked by other allocations.

    Return ``None`` if there is no such mask, or if memory is not a cause of the rejection.
    """
    memory = [need for need in rejection.needs if is_memory(need.resource)]
    blamed = (need.resource in rejection.failed if rejection.error else need.fits == () for need in memory)
    if not any(blamed) or len(node.topology.nodes) > MAX_NUMA_NODES:
        return None
    for mask in masks_by_width(node.topology.nodes):
        if all(need.free_on(mask) >= need.amount for need in memory):
            holders = tuple(_blocking_memory(snapshot, mask))
            return MemoryTie(mask, snapshot.usage(MEMORY, mask).free, holders) if holders else None
    return None


def _has_unlisted_allocations(node: KubeletModel, view: NodeView, use: PodUse, spec: Pod) -> bool:
    """Return whether the pod's init containers keep CPUs or devices that PodResources does not list."""
    if all(one.kind is not ContainerKind.INIT for one in spec.init_containers):
        return False
    listed = ids_by_resource(block for one in use.containers for block in one.devices)
    cpus = pod_exclusive_cpus(spec) if isinstance(node.cpu, StaticCpuPolicy) and not view.nri else 0
    return cpus > sum(len(one.cpus) for one in use.containers) or any(
        amount > len(listed.get(name, ()))
        for name, amount in spec.effective_limits.items()
        if name in view.snapshot.device_states
    )


def _doubts(known: KnownNode, pod: Pod) -> Iterator[str]:
    # ``MARKER`` is numaplace's placeholder resource (``core.model.names``). It always counts as present.
    present = {MARKER, *known.view.snapshot.device_states, *known.view.without_plugin}
    for name, amount in sorted(pod.effective_limits.items()):
        if amount and "/" in name and name not in present:
            yield f"the kubelet reports no healthy device of {name}"
    if known.hidden:
        yield "init containers of running pods keep CPUs or devices that the kubelet does not report"


def _shared(node: KubeletModel, pod: Pod, *, nri: bool) -> Iterator[tuple[str, str]]:
    """Yield the name of each container that gets no exclusive CPUs, with the reason.

    The rules are those of ``guaranteedCPUs`` in the kubelet's CPU manager, unless a label replaces them.
    """
    if node.cpu is None:
        return
    if pod.placed is not None:
        yield from (
            (one.name, _why_not_placed(pod, one)) for one in pod.in_order if one.name not in pod.placed
        )
        return
    if not isinstance(node.cpu, StaticCpuPolicy):
        why = "the kubelet's cpuManagerPolicy is none"
    elif pod.pod_level:
        why = "the pod has pod-level resources (spec.resources)"
    elif pod.qos is not QosClass.GUARANTEED:
        faults = [fault for one in pod.in_order if (fault := why_not_guaranteed(one))]
        more = f", and {len(faults) - 3} more" if len(faults) > 3 else ""
        why = f"the pod is {pod.qos}, not Guaranteed, because {', and '.join(faults[:3])}{more}"
    else:
        why = ""
    if why and pod.wants_exclusive and not nri:
        why += f"; the label {EXCLUSIVE_LABEL} counts only under nri.mode: exclusive"
    elif why and nri and (names := [one.name for one in pod.in_order if qualifies(one)]):
        why += f'; the label {EXCLUSIVE_LABEL}: "true" would pin {listed(names)}'
    for one in pod.in_order:
        if why:
            yield one.name, why
        elif not exclusive_cpus(pod, one):
            yield one.name, f"its cpu request ({one.requests[CPU]}m) is not a whole number"


def _why_not_placed(pod: Pod, container: Container) -> str:
    if not pod.wants_exclusive:
        return f'the pod has the label {EXCLUSIVE_LABEL}: "false"'
    if container.kind is ContainerKind.INIT:
        return f"the label {EXCLUSIVE_LABEL} pins no init container"
    return f"the label {EXCLUSIVE_LABEL} needs {REQUIREMENT}"
