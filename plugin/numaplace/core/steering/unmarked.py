"""Finds the pods that need the marker to follow the strategy, and the pods that have it in vain.

The *marker* is a placeholder device, through which numaplace steers a pod that has none of its real devices
(``core.steering``). The kubelet puts any other pod on the lowest NUMA node that has room.

The rule here reads only the pod's spec and the node's capacity. It ignores where the pod runs, and whether it
was announced, so a daemon gives the same result after a restart. A pod that happens to be on the strategy's
NUMA node is still found, because its replacement would not be steered.
"""

from collections import Counter
from collections.abc import Collection, Iterator

from numaplace.core.managers.admission import Scope
from numaplace.core.managers.amounts import amounts_of
from numaplace.core.model.marker import has_opted_out, is_spared
from numaplace.core.model.names import (
    MARKER,
    MEMORY,
    Amounts,
    ResourceName,
    Strategy,
    is_extended_resource,
    is_memory,
)
from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.pod_request import managed_part
from numaplace.core.prediction.request import Request, is_compute
from numaplace.core.prediction.state import device_groups, located_resources
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.steering.init_containers import deciding_init_container
from numaplace.core.steering.preconditions import node_refusal, shares_refusal
from numaplace.core.steering.published_topology import is_marker_affordable
from numaplace.core.steering.turn import MAX_CONTAINERS, grants_of

LEAST_MEMORY_BYTES = 1 << 30
"""A pod with less pinned memory, and with neither exclusive CPUs nor devices, is not worth a marker."""

SKIPPED_NAMESPACE = "kube-system"
"""The binding gate never announces the pods of this namespace, so a marker would not steer them."""


class MarkerNeeds:
    """Judges the pods of one node. Of ``snapshot``, only the capacity matters."""

    def __init__(self, node: KubeletModel, snapshot: Snapshot, settings: PlacementSettings) -> None:
        self._node, self._snapshot, self._settings = node, snapshot, settings
        self._groups = device_groups(snapshot)
        self._located = located_resources(self._groups)

    def of(self, pod: Pod) -> frozenset[ResourceName]:
        """Return the resources for which the pod needs the marker; empty if it does not need it.

        For example, a Guaranteed pod with 3.5 CPUs and 8 GiB needs it for ``memory``, if the kubelet's memory
        manager is static. The pod's CPUs are shared, so the kubelet does not place them.
        """
        if bypasses_gate(pod):
            return frozenset()
        if pod.declines_marker or MARKER in pod.effective_limits:
            return frozenset()
        if grants_of(pod.in_order, self._node) or not self._could_be_steered(pod):
            return frozenset()
        amounts: Counter[ResourceName] = Counter()
        for container in self._steerable_containers(pod):
            amounts.update(self._aligned(pod, container))
        if all(map(is_memory, amounts)) and amounts.total() < LEAST_MEMORY_BYTES:
            return frozenset()
        return frozenset(amounts)

    def is_steered(self, pod: Pod) -> bool:
        """Return whether the pod has the marker or another steerable device, and nothing defeats that."""
        return bool(grants_of(pod.in_order, self._node)) and self._could_be_steered(pod)

    def is_in_vain(self, pod: Pod) -> bool:
        """Return whether the pod has the marker, but no resource that the kubelet takes from a NUMA node.

        For example, the admission policy marks a Guaranteed pod with whole CPUs. A service mesh's webhook
        runs later, and its sidecar makes the pod Burstable, so the pod gets no exclusive CPUs.
        """
        limits = {name for name, amount in pod.effective_limits.items() if amount}
        if MARKER not in limits or node_refusal(self._node):
            return False
        # While a plugin is down, nothing shows whether its devices have NUMA nodes.
        devices = filter(is_extended_resource, limits - {MARKER})
        are_known = all(any(one.healthy for one in self._groups.get(name, ())) for name in devices)
        return are_known and not self._aligned(pod, None)

    def _could_be_steered(self, pod: Pod) -> bool:
        """Return false if a turn would leave the whole pod to the kubelet, even with the marker."""
        node = self._node
        return not (
            node_refusal(node)
            or len(pod.in_order) > MAX_CONTAINERS
            or shares_refusal(node, amounts_of(pod, None), self._settings)
            or deciding_init_container(node, pod, devices=self._located)
        )

    def _steerable_containers(self, pod: Pod) -> Iterator[Container]:
        """Yield the app containers and sidecars whose NUMA node a marker could change."""
        lasting = (one for one in pod.in_order if one.kind is not ContainerKind.INIT)
        if self._node.scope is not Scope.POD:
            yield from (one for one in lasting if self._has_choice(pod, self._aligned(pod, one)))
        elif self._has_choice(pod, self._aligned(pod, None)):
            yield from lasting

    def _has_choice(self, pod: Pod, amounts: Amounts) -> bool:
        """Return whether the strategy scores these amounts, and can choose between NUMA nodes for them.

        The marker selects a single NUMA node. So at least two NUMA nodes with CPUs must each be large enough.
        """
        options = self._settings.options_for(pod, amounts.keys() & self._located)
        if options.strategy is Strategy.NONE or not any(map(options.weights.of, amounts)):
            return False
        avoided = self._node.topology.without_cpus
        large_enough = [one for one in self._snapshot.nodes_large_enough(amounts) if not avoided >> one & 1]
        if len(large_enough) < 2:
            return False
        all_others = self._node.topology.mask & ~(1 << large_enough[-1])
        return is_marker_affordable(self._node, all_others, other_resources=len(amounts))

    def _aligned(self, pod: Pod, container: Container | None) -> Amounts:
        """Return the amounts that the kubelet takes from a NUMA node; ``None`` stands for the whole pod."""
        managed = managed_part(Request.of(amounts_of(pod, container)), self._node).total
        return {name: amount for name, amount in managed.items() if is_compute(name) or name in self._located}


def bypasses_gate(pod: Pod) -> bool:
    return pod.belongs_to_node or pod.namespace == SKIPPED_NAMESPACE


def is_left_to_kubelet(pod: Pod, node: KubeletModel) -> bool:
    """Return whether the pod has opted out, and has no other device through which it is steered.

    No reason for not steering such a pod is worth an Event or a warning.
    """
    return has_opted_out(pod) and not grants_of(pod.in_order, node)


def is_injected(needs: Collection[ResourceName]) -> bool:
    """Return whether a labelled namespace adds the marker to a pod that needs it for these resources.

    It adds none for memory alone (``core.model.marker``), because each Guaranteed sidecar would get one.
    """
    return any(name != MEMORY for name in needs)


def lacks_it_for_its_data(pod: Pod, needs: Collection[ResourceName]) -> bool:
    """Return whether a labelled namespace spares a pod that needs the marker for these resources.

    A daemon does not know the chart's ``gate.markerIgnores``. So only the resources in ``needs`` count as
    devices.
    """
    return is_spared(pod, ignored=tuple(pod.effective_limits.keys() - needs))
