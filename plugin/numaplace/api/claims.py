"""``/claims``: the node's DRA devices and the pods that hold them, for ``inspect`` and ``doctor``."""

from collections.abc import Iterable, Mapping
from typing import ClassVar

from numaplace.api.codec import Endpoint, Record
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.podresources import DeviceBlock, PodUse
from numaplace.core.state.claims import Claims, PodClaims


class DraDevice(Record, frozen=True):
    """A device of a DRA driver.

    ``resource`` is the device's extended resource if it has one, and otherwise the name of its driver.
    """

    resource: ResourceName
    id: DeviceId
    numa_nodes: tuple[int, ...] = ()
    healthy: bool = True


class ClaimedDevices(Record, frozen=True):
    """A container's devices of one resource on the same NUMA node."""

    container: str
    resource: ResourceName
    ids: tuple[DeviceId, ...]
    numa_nodes: tuple[int, ...] = ()


class ClaimingPod(Record, frozen=True):
    """A pod with DRA claims. If some of its devices cannot be located, ``problem`` says why."""

    namespace: str
    name: str
    devices: tuple[ClaimedDevices, ...] = ()
    problem: str = ""


class ClaimsStatus(Endpoint, frozen=True):
    """The response of ``/claims``.

    ``codes`` maps each API resource that the daemon reads to the result of the last request for that
    resource. A result is a code such as ``OK`` or ``403``.
    """

    PATH: ClassVar[str] = "/claims"

    drivers: tuple[str, ...]
    codes: dict[str, str] = {}  # noqa: RUF012 - msgspec copies it
    devices: tuple[DraDevice, ...] = ()
    pods: tuple[ClaimingPod, ...] = ()

    @classmethod
    def of(
        cls, claims: Claims, listed: Iterable[PodUse], *, drivers: tuple[str, ...], codes: Mapping[str, str]
    ) -> ClaimsStatus:
        devices = (
            DraDevice(resource, device.id, device.nodes, device.healthy)
            for resource, known in sorted(claims.devices.items())
            for device in known.values()
        )
        pods = {key: PodClaims(problem=why) for key, why in claims.unknown(listed).items()} | dict(
            claims.pods
        )
        claiming = (ClaimingPod(*key, _claimed(pod), pod.problem) for key, pod in sorted(pods.items()))
        return cls(drivers, dict(codes), tuple(devices), tuple(claiming))

    def claims(self) -> Claims:
        devices: dict[ResourceName, dict[DeviceId, Device]] = {}
        for found in self.devices:
            device = Device(found.id, found.numa_nodes, healthy=found.healthy)
            devices.setdefault(found.resource, {})[found.id] = device
        pods = {}
        for pod in self.pods:
            containers: dict[str, tuple[DeviceBlock, ...]] = {}
            for held in pod.devices:
                block = DeviceBlock(held.resource, held.ids, held.numa_nodes)
                containers[held.container] = (*containers.get(held.container, ()), block)
            pods[pod.namespace, pod.name] = PodClaims(containers=containers, problem=pod.problem)
        return Claims(devices, pods)


def _claimed(pod: PodClaims) -> tuple[ClaimedDevices, ...]:
    return tuple(
        ClaimedDevices(name, block.resource, block.ids, block.nodes)
        for name, blocks in pod.containers.items()
        for block in blocks
    )
