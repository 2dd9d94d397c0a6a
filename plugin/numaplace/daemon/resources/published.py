"""The device list that ListAndWatch sends for a resource.

Steering (``core.steering``) may *withhold* a NUMA node: its free devices are then listed without topology, so
that the kubelet's Topology Manager prefers another NUMA node.
"""

from collections import Counter
from collections.abc import Callable, Mapping

from numaplace.adapters.kubelet.plugin.devicelist import DeviceList, DeviceListBroadcaster
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.podresources import Allocatable
from numaplace.core.steering.hidden_devices import HiddenDevices
from numaplace.core.steering.published_topology import is_reported, published_devices


class PublishedTopology:
    """Keeps a resource's devices twice: with their real NUMA nodes, and as they are sent to the kubelet."""

    def __init__(self, resource: ResourceName, *, clock: Callable[[], float]) -> None:
        self._resource = resource
        self._clock = clock
        self.broadcaster = DeviceListBroadcaster()
        self.hidden = HiddenDevices()
        self.real_devices: tuple[Device, ...] = ()
        """The devices with their real NUMA nodes, even if those NUMA nodes are withheld."""

    def devices(self) -> DeviceList:
        return self.broadcaster.current

    def replace(self, devices: tuple[Device, ...]) -> None:
        self.real_devices = devices
        self.publish(0, in_use=frozenset())

    def publish(self, withheld: int, *, in_use: frozenset[DeviceId]) -> bool:
        """Publish the devices, and return whether the list has changed.

        ``withheld`` is a bit mask of NUMA nodes. A device on any of them is published without topology,
        unless it is in use.
        """
        before = self.broadcaster.current
        devices = self.real_devices
        if withheld:
            devices = published_devices(devices, in_use=in_use, withheld=withheld)
        self.broadcaster.publish(before.replaced_by(devices))
        self.hidden.published(self.real_devices, devices, withheld=withheld, now_seconds=self._clock())
        return self.broadcaster.current is not before

    async def delivered(self, timeout_seconds: float) -> bool:
        return await self.broadcaster.delivered(timeout_seconds)

    def shown_by(self, allocatable: Allocatable) -> bool:
        """Return whether the kubelet's allocatable devices match the published list.

        The result is also true if the kubelet has no ListAndWatch stream open.
        """
        return not self.broadcaster.followed or is_reported(
            self._resource, self.broadcaster.current.devices, allocatable
        )

    def withheld_per_node(self) -> Mapping[int, int]:
        return Counter(node for nodes in self.hidden.now.values() for node in nodes)
