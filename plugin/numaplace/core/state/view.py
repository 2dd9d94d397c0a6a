"""Gives all reports one immutable view of the node's allocations and alignment policy, so that they agree.

The kubelet's PodResources API does not show the CPUs and memory that numaplace assigns through NRI.
``NodeView.with_nri`` is the only place that adds those assignments to the kubelet's data. ``with_claims``
adds DRA devices. The code that handles the kubelet's calls does not use the view. It reads the incremental
snapshot of ``NodeState``.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from numaplace.core.managers.admission import Scope
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.memory.unbound import requests_any, with_counted_memory
from numaplace.core.model.device import Device
from numaplace.core.model.exclusive_label import under_nri
from numaplace.core.model.located import LocatedResources, kinds_of, locate
from numaplace.core.model.names import (
    CPU,
    MARKER,
    Amounts,
    DeviceId,
    IdsByResource,
    PodKey,
    ResourceName,
    is_memory,
)
from numaplace.core.model.pod import Pod
from numaplace.core.model.podresources import Allocatable, ContainerUse, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.claims import Claims
from numaplace.core.state.first_touch import with_first_touch
from numaplace.core.state.node_state import NodeState
from numaplace.core.state.pod_totals import ContributionCache
from numaplace.core.state.snapshot import Snapshot, build_snapshot
from numaplace.core.topology_manager.options import PolicyName, PolicyOptions

Devices = Mapping[ResourceName, Mapping[DeviceId, Device]]


@dataclass(frozen=True, slots=True)
class AlignmentPolicy:
    """The policy that admits pods: the kubelet's Topology Manager policy or, with NRI, ``placement.policy``.

    ``scoring`` has the kubelet's own NUMA allocation strategy and weights. It is ``None`` unless the kubelet
    is configured with a strategy, which is possible from 1.38.
    """

    name: PolicyName
    scope: Scope = Scope.CONTAINER
    max_numa_nodes: int = 8
    scoring: PolicyOptions | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeView:
    """The node's allocatable resources, the pods that hold them, and the alignment policy.

    The view has the same form whether the kubelet or numaplace manages CPUs and memory.

    - ``allocatable``, ``devices`` and ``granted`` are the inputs of ``snapshot`` (see ``build_snapshot``).
    - ``policy`` is ``None`` if the policy is unknown.
    - ``cpu_policy`` has the cores and options of the CPU manager, if they are known.
    - ``machine_memory`` has each NUMA node's physical memory in bytes. It is empty if that was not read.
    - ``nri`` is true if numaplace manages the CPUs, and ``unbound_memory`` if ``nri.memory`` is ``prefer``.
    - ``kubelet_minor`` is the kubelet's minor version. It is 0 if the version is unknown or ``nri`` is true.
    - ``located`` says, for each resource, which kind of device it has and where those devices are.
    - ``without_plugin`` has the extended resources that are allocatable in the Node's status but have no
      devices. They belong to no NUMA node.
    """

    snapshot: Snapshot
    allocatable: Allocatable
    devices: Devices = frozendict()
    granted: IdsByResource = frozendict()
    policy: AlignmentPolicy | None = None
    cpu_policy: StaticCpuPolicy | None = None
    machine_memory: Mapping[int, Amounts] = frozendict()
    nri: bool = False
    unbound_memory: bool = False
    kubelet_minor: int = 0
    located: LocatedResources = frozendict()
    without_plugin: Amounts = frozendict()
    _cache: ContributionCache = field(default_factory=ContributionCache, compare=False, repr=False)

    @classmethod
    def of(
        cls,
        topology: NumaTopology,
        allocatable: Allocatable,
        pods: Iterable[PodUse] = (),
        *,
        devices: Devices | None = None,
        granted: IdsByResource | None = None,
        located: LocatedResources | None = None,
    ) -> NodeView:
        """Build the view of one PodResources List.

        If ``located`` is omitted, it is derived from ``devices``.
        """
        devices, granted, cache = devices or {}, granted or {}, ContributionCache()
        snapshot = build_snapshot(
            topology=topology,
            allocatable=allocatable,
            pods=tuple(pods),
            devices=devices,
            granted=granted,
            taken_at_seconds=0.0,
            cache=cache,
        )
        if located is None:
            located = {name: locate(name, found.values()) for name, found in devices.items()}
        return cls(
            snapshot=snapshot,
            allocatable=allocatable,
            devices=devices,
            granted=granted,
            located=located,
            _cache=cache,
        )

    @classmethod
    def of_state(cls, state: NodeState) -> NodeView | None:
        """Wrap the daemon's current snapshot without recomputing it. ``None`` before the first List."""
        snapshot = state.snapshot()
        if snapshot is None or state.observation is None:
            return None
        return cls(
            snapshot=snapshot,
            allocatable=state.observation.allocatable,
            devices={
                name: known for name, known in state.devices.items() if name not in state.served_by_others
            },
            granted=state.ledger.in_flight(),
            located=state.located,
        )

    @property
    def topology(self) -> NumaTopology:
        return self.snapshot.topology

    @property
    def pods(self) -> tuple[PodUse, ...]:
        return self.snapshot.pods

    @property
    def manages_compute(self) -> bool:
        """Whether a manager assigns exclusive CPUs or the memory of specific NUMA nodes."""
        return bool(self.allocatable.cpus or self.allocatable.memory)

    @property
    def memory_groups(self) -> frozenset[int]:
        """The groups of the kubelet's memory manager (``Snapshot.memory_groups``). numaplace forms none."""
        return frozenset() if self.nri else self.snapshot.memory_groups

    @property
    def numa_resources(self) -> frozenset[ResourceName]:
        """The device resources that have NUMA nodes. Others, such as /dev/kvm, need no alignment."""
        snapshot, topology = self.snapshot, self.topology
        return frozenset(
            name
            for name in snapshot.device_states.keys() - {MARKER}
            if len(topology.nodes) == 1 or snapshot.usage(name, topology.mask).allocatable
        )

    def with_nri(self, nri: NodeView) -> NodeView:
        """Take CPUs, memory and the policy from ``nri``; keep the devices of this view."""
        own, other = self.snapshot, nri.snapshot
        tallies = {name: tally for name, tally in own.tallies.items() if name in own.device_states}
        tallies |= {name: tally for name, tally in other.tallies.items() if name == CPU or is_memory(name)}
        joined = replace(
            self,
            snapshot=replace(
                own,
                topology=replace(own.topology, cpus={**own.topology.cpus, **other.topology.cpus}),
                pods=tuple(_joined_pods(own.pods, other.pods)),
                tallies=tallies,
            ),
            allocatable=replace(self.allocatable, cpus=nri.allocatable.cpus, memory=nri.allocatable.memory),
            policy=nri.policy,
            cpu_policy=nri.cpu_policy,
            kubelet_minor=0,
        )
        return joined.under_nri(unbound_memory=nri.unbound_memory)

    def under_nri(self, *, unbound_memory: bool) -> NodeView:
        """Return the view of a node on which numaplace has assigned the CPUs and memory of these pods."""
        snapshot = with_first_touch(self.snapshot, kinds_of(self.located))
        return replace(self, nri=True, unbound_memory=unbound_memory, snapshot=snapshot)

    def labelled(self, pod: Pod) -> Pod:
        """Return the pod as the node's managers see it. Only numaplace's follow ``EXCLUSIVE_LABEL``."""
        return under_nri(pod) if self.nri else pod

    def counted(self, pod: Pod) -> Pod:
        """Return the pod without the containers that will take nothing from a particular NUMA node."""
        pod = self.labelled(pod)
        return with_counted_memory(pod, requests_any(self.numa_resources)) if self.unbound_memory else pod

    def with_claims(self, claims: Claims) -> NodeView:
        """Add the DRA devices and the containers that have claimed them.

        The kubelet's managers do not see these devices, so do not use the result to predict the kubelet.
        """
        if not claims.devices:
            return self
        snapshot = replace(claims.counted_in(self.snapshot), pods=tuple(claims.joined(self.pods)))
        return replace(self, snapshot=snapshot, devices={**self.devices, **claims.devices})

    def with_node_resources(self, allocatable: Amounts) -> NodeView:
        """Add the Node's allocatable extended resources for which the kubelet reports no devices."""
        states = self.snapshot.device_states
        return replace(
            self, without_plugin={name: n for name, n in allocatable.items() if name not in states}
        )

    def without(self, pods: Collection[PodKey]) -> Snapshot:
        """Return the allocation state after these pods are deleted."""
        if not pods:
            return self.snapshot
        remaining = [pod for pod in self.pods if pod.key not in pods]
        snapshot = build_snapshot(
            topology=self.topology,
            allocatable=self.allocatable,
            pods=remaining,
            devices=self.devices,
            granted=self.granted,
            taken_at_seconds=self.snapshot.taken_at_seconds,
            # If no pod remains, bypass the cache. It would forget all pods, and would have to read them again
            # in the next call.
            cache=self._cache if remaining else None,
        )
        return with_first_touch(snapshot, kinds_of(self.located)) if self.nri else snapshot


def _joined_pods(listed: Iterable[PodUse], pinned: Iterable[PodUse]) -> Iterator[PodUse]:
    """Add pinned CPUs and memory to the listed pods. Unlisted pods and init containers are appended."""
    remaining: dict[PodKey, dict[str, ContainerUse]] = {}
    for pod in pinned:
        for container in pod.containers:
            if container.cpus or container.memory:
                holding = replace(container, devices=()) if container.devices else container
                remaining.setdefault(pod.key, {})[container.name] = holding
    for pod in listed:
        holdings = remaining.pop(pod.key, None)
        if holdings is None:
            yield pod
            continue
        containers = [
            ContainerUse(container.name, container.devices, held.cpus, held.memory, container.claims)
            if (held := holdings.pop(container.name, None))
            else container
            for container in pod.containers
        ]
        yield PodUse(pod.namespace, pod.name, (*containers, *holdings.values()))
    for key, holdings in remaining.items():
        yield PodUse(*key, tuple(holdings.values()))
