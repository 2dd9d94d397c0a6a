"""The device manager for planning a pod, and the types that describe the node's devices to that manager.

A *plan* chooses the CPUs, memory and devices of a pod's containers together (``plan``).
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import cached_property

from numaplace.core.managers.admission import Hints
from numaplace.core.managers.device_hints import HintRequest, device_hints
from numaplace.core.managers.device_manager import ContainerRequest, DeviceManager
from numaplace.core.managers.devices import PreferredCall
from numaplace.core.managers.kubelet import DeviceProvider
from numaplace.core.model.device import Device
from numaplace.core.model.mask import mask_of, nodes_of
from numaplace.core.model.names import NO_IDS, Amounts, DeviceId, Ids, IdsByResource, ResourceName, Strategy
from numaplace.core.model.pairs import leading_resources
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.pod import Container, ContainerKind, Pod, PodUid
from numaplace.core.model.topology import NumaTopology
from numaplace.core.placement.index import DeviceIndex, index_devices
from numaplace.core.placement.pick import pick_devices
from numaplace.core.state.doubts import Doubts
from numaplace.core.topology_manager.hint import Hint

HOLDER = PodUid("numaplace.others")
"""A placeholder UID that holds the devices of all other pods."""


@dataclass(frozen=True, slots=True)
class ResourceDevices:
    """All published devices of a resource, healthy or not.

    - ``in_use`` are the devices that any container holds.
    - ``freed_at`` has the time at which each device was last released, in seconds, for ``pick_devices``.
    - ``index`` is an existing index of ``devices``, which saves building one.
    - ``fixed`` is true if another plugin or DRA has already chosen the pod's devices. The topology hints then
      come from the chosen devices, and not from the requests in the pod's spec.
    - ``doubtful`` is the resource's entry in ``Doubts.ranked``.
    """

    devices: Mapping[DeviceId, Device]
    in_use: Ids = NO_IDS
    freed_at: Mapping[DeviceId, float] = frozendict()
    index: DeviceIndex | None = None
    fixed: bool = False
    kind: DeviceKind = DeviceKind.OTHER
    doubtful: tuple[tuple[DeviceId, int], ...] = ()

    def indexed(self) -> DeviceIndex:
        return index_devices(self.devices.values()) if self.index is None else self.index


Devices = Mapping[ResourceName, ResourceDevices]

HeldDevices = Mapping[str, IdsByResource]
"""The devices that a pod holds, by container name.

The key ``UNATTRIBUTED`` holds devices whose container is not known. Those devices, and the devices of any
container that the plan does not cover, are treated like the devices of a finished init container. So later
containers may reuse them.
"""

UNATTRIBUTED = ""


class PlannedDevices(DeviceProvider):
    """The kubelet's device manager for one plan. It picks devices itself instead of calling a plugin.

    Only the resources that the pod requests are loaded. A container's *leading* devices are those that its
    CPUs follow: its GPUs, or all its devices if it has no GPU.
    """

    def __init__(
        self,
        pod: Pod,
        devices: Devices,
        held: HeldDevices,
        *,
        topology: NumaTopology,
        strategy_of: Callable[[ResourceName], Strategy],
    ) -> None:
        super().__init__(DeviceManager(), numa_nodes=topology.nodes, answer=self._choose)
        self.active |= {HOLDER, pod.uid}
        self._requested = {
            name: devices[name]
            for container in pod.in_order
            for name in container.limits
            if name in devices and not devices[name].fixed
        }
        self._fixed = {name: known for name, known in devices.items() if known.fixed}
        self._by_container = held
        self._strategy_of = strategy_of
        self._affinity = 0
        self._doubts = Doubts({name: one.doubtful for name, one in self._requested.items() if one.doubtful})
        self._last_request: Amounts = {}
        self._held: dict[ResourceName, Ids] = {}
        planned = held.keys() & {container.name for container in pod.in_order}
        for resource, known in sorted(self._requested.items()):
            self.manager.publish(resource, known.devices)
            own = self._held[resource] = NO_IDS.union(*(ids.get(resource, NO_IDS) for ids in held.values()))
            by_container = {name: held[name].get(resource, NO_IDS) for name in planned}
            by_container[UNATTRIBUTED] = own.difference(*by_container.values())
            for name, ids in by_container.items():
                if ids:
                    self.manager.adopt(pod.uid, name, resource=resource, nodes=_nodes(known, ids))
            if others := known.in_use - own:
                self.manager.adopt(HOLDER, "", resource=resource, nodes=dict.fromkeys(others, ()))
        # Allocate an init container without requests. That makes no call, and marks the unattributed devices
        # as reusable by the next containers.
        leftover = ContainerRequest(pod.uid, UNATTRIBUTED, (), ContainerKind.INIT)
        next(self.manager.allocate(leftover, active=self.active), None)

    @cached_property
    def contested(self) -> int:
        """The mask of the NUMA nodes that have devices of the pod's leading resources.

        Later pods that get those devices will need the CPUs of these NUMA nodes.
        """
        known = {**self._requested, **self._fixed}
        devices = (one for name in self.leading(known) for one in known[name].devices.values())
        return mask_of({*one.nodes for one in devices})

    def leading(self, names: Collection[ResourceName]) -> Collection[ResourceName]:
        """Return the leading resources among these of the pod."""
        known = {**self._requested, **self._fixed}
        return leading_resources(names, {name: known[name].kind for name in names})

    def leaders(self, container: Container) -> Counter[int]:
        """Count the container's leading devices by NUMA node.

        A device that is on several NUMA nodes counts for the first of them.
        """
        known = {**self._requested, **self._fixed}
        counts = {
            name: Counter(nodes[0] for nodes in _nodes(known[name], ids).values() if nodes)
            for name, ids in self._by_container.get(container.name, {}).items()
            if name in known
        }
        names = self.leading([name for name in counts if counts[name]])
        return sum((counts[name] for name in names), Counter())

    def has_located(self, container: Container) -> bool:
        """Return whether the container has devices on NUMA nodes, or requests a resource that has some."""
        requested = (known for name, known in self._requested.items() if container.limits.get(name))
        return any(one.nodes for known in requested for one in known.devices.values()) or bool(
            self.leaders(container)
        )

    def doubt(self, mask: int) -> tuple[float, ...]:
        """Return the ``Doubts.cost`` of this mask for the request of the latest hints."""

        def free(name: ResourceName) -> int:
            devices = self._requested[name].devices
            return sum(devices[id_].mask & mask != 0 for id_ in self.manager.free(name))

        return self._doubts.cost(mask, self._last_request, free=free)

    def _note_request(self, amounts: Amounts) -> None:
        self._last_request = {name: n for name, n in amounts.items() if not self._held.get(name)}

    def container_hints(self, pod: Pod, container: Container) -> Hints:
        self._note_request(container.limits)
        return {**super().container_hints(pod, container), **self._fixed_hints([container])}

    def _fixed_hints(self, containers: Collection[Container]) -> Hints:
        hints = {}
        for resource, known in sorted(self._fixed.items()):
            held = (self._by_container.get(container.name, {}).get(resource, ()) for container in containers)
            if ids := {id_ for id_, nodes in _nodes(known, NO_IDS.union(*held)).items() if nodes}:
                request = HintRequest(len(ids), ids, in_use=known.in_use)
                hints[resource] = device_hints(request, known.devices, numa_nodes=self._numa_nodes)
        return hints

    def pod_hints(self, pod: Pod) -> Hints:
        """Return the pod's hints. Unlike in the kubelet, the pod may hold just a part of its request."""
        self._note_request(pod.effective_limits)
        hints = dict(super().pod_hints(pod))
        for resource, held in self._held.items():
            if held and hints.get(resource) == []:
                free, size = self.manager.free(resource), max(pod.effective_limits[resource], len(held))
                request = HintRequest(size, free, held, self.manager.in_use(resource))
                hints[resource] = device_hints(
                    request, self._requested[resource].devices, numa_nodes=self._numa_nodes
                )
        return {**hints, **self._fixed_hints(pod.in_order)}

    def allocate(self, pod: Pod, container: Container, affinity: Hint) -> None:
        self._affinity = affinity.mask or 0
        super().allocate(pod, container, affinity)

    def _choose(self, call: PreferredCall, _pod: Pod, _container: Container) -> tuple[DeviceId, ...]:
        """Choose devices, preferring the NUMA nodes of the container's affinity.

        Among those, the NUMA node with the fewest free devices is used up first, so that the remaining
        devices stay together.
        """
        known = self._requested[call.resource]
        index, free = known.indexed(), frozenset(call.available).difference(call.must_include)
        picked = pick_devices(
            free,
            call.size - len(call.must_include),
            index=index,
            strategy=self._strategy_of(call.resource),
            nodes=sorted(
                nodes_of(self._affinity),
                key=lambda node: (len(free & index.on_node.get(node, NO_IDS)), node),
            ),
            taken=call.must_include,
            freed_at=known.freed_at,
        )
        return (*call.must_include, *picked.ids)


def _nodes(known: ResourceDevices, ids: Collection[DeviceId]) -> dict[DeviceId, tuple[int, ...]]:
    return {id_: known.devices[id_].nodes if id_ in known.devices else () for id_ in ids}


def leading_masks(devices: Devices, held: IdsByResource) -> list[int]:
    """Return the NUMA mask of each of a container's GPUs, or of all its devices if it has no GPU."""
    masks = {
        name: list(map(mask_of, _nodes(devices[name], ids).values()))
        for name, ids in held.items()
        if name in devices
    }
    located = [name for name in masks if any(masks[name])]
    leading = leading_resources(located, {name: devices[name].kind for name in located})
    return [*masks[name] for name in leading]
