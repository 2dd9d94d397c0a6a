"""The part of a pod's request that the fit labels describe.

The *fit labels* of a Node say which requests it can still align (``keys``).
"""

from collections.abc import Iterable
from dataclasses import dataclass

from numaplace.core.managers.amounts import amounts_of
from numaplace.core.managers.memory.requests import pod_requests
from numaplace.core.model.exclusive_label import under_nri
from numaplace.core.model.kinds import usual_kind
from numaplace.core.model.names import CPU, MARKER, MEMORY, Amounts, ResourceName
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.pod import Pod
from numaplace.core.scheduling.keys import (
    COMPUTE,
    MAX_DEVICES,
    MIB,
    UNLIMITED,
    WITHOUT_HARDWARE,
    has_hardware,
    has_labels,
)

MAX_POD_RESOURCES = 5
"""The most device resources that a ``Request`` counts. It is enough for GPUs and four NIC resources.

The node affinity that is added to a pod (``affinity``) grows with the square of this number.
"""

KINDS_BY_IMPORTANCE = (DeviceKind.GPU, DeviceKind.NIC, DeviceKind.OTHER)


@dataclass(frozen=True, slots=True)
class Request:
    """The largest amount of each resource that a pod needs at any one time, in the units of the labels.

    ``devices`` begins with the *leading* resource, usually the GPUs. ``compute`` has the CPUs, memory and
    hugepages that a node's static managers would pin. ``uncounted`` names the parts of the pod's request that
    the labels cannot describe. If there are such parts, no node is known to fit the pod.

    ``has_marker`` is true if the pod requests numaplace's placeholder resource (``names.MARKER``). A pod
    without devices gets a node affinity for its CPUs and memory only if it requests that resource.
    """

    devices: Amounts
    compute: Amounts
    has_marker: bool = False
    uncounted: tuple[str, ...] = ()

    @property
    def can_be_packed(self) -> bool:
        """Whether a node affinity can prefer the fullest nodes on which the pod fits."""
        return bool(self.devices) and not self.uncounted


def request_of(
    pod: Pod, claimed: Amounts | None = None, *, ignored: tuple[str, ...] = WITHOUT_HARDWARE
) -> Request:
    """Return the pod's request.

    ``claimed`` counts the devices of the pod's DRA claims, by the resource name of their DeviceClass. The pod
    has no node yet, so its ``EXCLUSIVE_LABEL`` is taken to mean that it is for the nodes that follow it.
    """
    pod = under_nri(pod)
    amounts = amounts_of(pod, None)
    if MEMORY in amounts:
        # Also count the sizes of hugepages that only init containers request.
        amounts |= {name: size for name, size in pod_requests(pod, since_1_38=True).items() if size}
    for name, count in (claimed or {}).items():
        amounts[name] = amounts.get(name, 0) + count
    names = by_importance(name for name in amounts if has_labels(name, ignored))[:MAX_POD_RESOURCES]
    devices = {name: min(amounts[name], MAX_DEVICES) for name in names}
    compute = {name: _in_label_units(name, amounts[name]) for name in COMPUTE if name in amounts}
    uncounted = (
        name
        for name, amount in amounts.items()
        if name not in compute and devices.get(name) != amount and has_hardware(name, ignored)
    )
    return Request(devices, compute, MARKER in amounts, tuple(sorted(uncounted)))


def by_importance(resources: Iterable[ResourceName]) -> list[ResourceName]:
    """Sort the resources so that GPUs come first, then NICs, and then other devices.

    The kind is guessed from the resource's name, because only names are known when a pod's affinity is built.
    """
    return sorted(resources, key=lambda name: (KINDS_BY_IMPORTANCE.index(usual_kind(name)), name))


def _in_label_units(resource: ResourceName, amount: int) -> int:
    return min(amount if resource == CPU else -(-amount // MIB), UNLIMITED)
