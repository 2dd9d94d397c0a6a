"""Predicts the node's possible states after the container under admission has all its resources.

The kubelet allocates devices first, then exclusive CPUs, then memory. Steering (``core.steering``) publishes
new device topology during an Allocate call, before these steps are complete. That topology applies to the
next admission, so it must be safe in the state after the last step.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from numaplace.core.managers.admission import Scope
from numaplace.core.model.names import ResourceName
from numaplace.core.model.pod import PodUid
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.request import AmountPairs, Request, is_compute
from numaplace.core.prediction.state import DeviceGroup, DeviceGroups, ManagersState
from numaplace.core.topology_manager.hint import Hint
from numaplace.util.errors import AllocationError

ADMITTED_UID = PodUid("numaplace.under-admission")


def next_states(
    node: KubeletModel,
    state: ManagersState,
    held: Mapping[ResourceName, int],
    *,
    mask: int,
    requests: Sequence[Request],
) -> tuple[ManagersState, ...]:
    """Return the possible states once the container under admission has all that it requests.

    ``held`` counts the devices that the container has so far, and ``mask`` has their NUMA nodes. ``state``
    already counts these devices as allocated. The container's full request is unknown, and ``requests`` are
    the guesses for it. Each guess with exactly the device counts of ``held`` gives one state. ``state``
    itself comes last, in case the admission fails. If no guess matches, the result is empty, because the
    container's further needs are unknown (``ManagersState.unsettled``).
    """
    if node.cpu is None or node.memory is None:
        return ()
    found: list[ManagersState] = []
    with_compute: dict[AmountPairs, ManagersState | None] = {}
    for unit in dict.fromkeys(unit for request in requests for unit in request.units(node.scope)):
        if node.scope is Scope.POD and len(unit.containers) > 1:
            if any(resource in unit.total for resource in held):
                return ()
            continue
        total = unit.total
        if any(total.get(resource, 0) != count for resource, count in held.items()):
            continue
        devices = _with_devices(state, unit, held=held, mask=mask)
        if devices is None:
            continue
        # Many requests differ only in their devices.
        compute = tuple(pair for pair in total.items() if is_compute(pair[0]))
        if compute not in with_compute:
            with_compute[compute] = _with_compute(node, state, Request((compute,)), mask=mask)
        if (after := with_compute[compute]) and (completed := replace(after, devices=devices)) not in found:
            found.append(completed)
    if found and state not in found:
        found.append(state)
    return tuple(found)


def _with_devices(
    state: ManagersState, unit: Request, *, held: Mapping[ResourceName, int], mask: int
) -> Mapping[ResourceName, DeviceGroups] | None:
    devices = dict(state.devices)
    for resource, size in unit.total.items():
        if is_compute(resource) or resource in held or resource not in devices:
            continue
        groups = _with_allocated(devices[resource], size, mask=mask)
        if groups is None:
            return None
        devices[resource] = groups
    return devices


def _with_compute(
    node: KubeletModel, state: ManagersState, unit: Request, *, mask: int
) -> ManagersState | None:
    assert node.cpu is not None  # noqa: S101 - checked by the caller
    assert node.memory is not None  # noqa: S101
    pod = replace(unit.pod(), uid=ADMITTED_UID)
    affinity = Hint(mask, preferred=True)
    try:
        return replace(
            state,
            cpu=node.cpu.allocate(state.cpu, pod, pod.containers[0], affinity),
            memory=node.memory.allocate(state.memory, pod, pod.containers[0], affinity),
        )
    except AllocationError:
        return None


def _with_allocated(groups: DeviceGroups, size: int, *, mask: int) -> DeviceGroups | None:
    left = size
    changed: list[DeviceGroup] = []
    for group in groups:
        taken = min(left, group.free) if group.mask & mask else 0
        left -= taken
        changed.append(group._replace(allocated=group.allocated + taken) if taken else group)
    return None if left else tuple(changed)
