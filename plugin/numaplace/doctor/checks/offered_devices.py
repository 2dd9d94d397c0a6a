"""Compares the devices that each entry of ``resources`` selects with the other entries' and the kubelet's."""

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence

from numaplace.adapters.host.hardware_ids import by_hardware, cards_of_shares
from numaplace.adapters.kubelet.sockets import socket_prefix
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.podresources import ids_by_resource
from numaplace.core.model.text import counted, listed
from numaplace.doctor.facts import Facts
from numaplace.doctor.findings import Finding

_ONE_NAME = "stop the other plugin on this node, or remove this entry from resources and keep that plugin"

_Ids = Mapping[ResourceName, set[DeviceId]]


def offered_devices(facts: Facts) -> Iterator[Finding]:
    """Report the selected devices that the kubelet lacks or has twice, or that several entries select.

    ``other_plugins`` reports the opposite difference: the kubelet has devices that the entry does not select.
    """
    entries: dict[DeviceId, list[ResourceName]] = {}
    own: dict[ResourceName, list[DeviceId]] = {resource: [] for resource in facts.scans}
    for resource, fact in facts.scans.items():
        for device in fact.scan.devices:
            # A device belongs to the first entry that selects it.
            if device.healthy and device.id not in entries:
                own[resource].append(device.id)
            entries.setdefault(device.id, []).append(resource)
    if facts.pod_resources.capacity is not None:
        allocatable = _KubeletDevices(allocatable_ids(facts), scanned=facts.scans)
        held = _KubeletDevices(held_ids(facts), scanned=facts.scans)
        for resource, ids in own.items():
            yield from _compared(facts, resource, own=ids, allocatable=allocatable, held=held)
    yield from _overlaps(entries)


def allocatable_ids(facts: Facts) -> _Ids:
    """Return the ids that the kubelet reports as allocatable; empty if it does not respond."""
    capacity = facts.pod_resources.capacity
    return ids_by_resource(() if capacity is None else capacity.devices)


def held_ids(facts: Facts) -> _Ids:
    """Return the ids that pods hold."""
    pods = facts.pod_resources.pods or ()
    blocks = (block for pod in pods for container in pod.containers for block in container.devices)
    return ids_by_resource(blocks)


class _KubeletDevices:
    """Some of the kubelet's devices: their ``ids`` by resource, and the hardware behind them."""

    def __init__(self, ids: _Ids, *, scanned: Container[ResourceName]) -> None:
        self.ids = ids
        self._hardware = {name: by_hardware(dict.fromkeys(ids[name], name), scanned=scanned) for name in ids}

    def other_resources(self, own: Sequence[DeviceId], *, but: ResourceName) -> dict[DeviceId, ResourceName]:
        """Return the other resource of each scanned device in ``own`` that has one."""
        others = (hardware for name, hardware in self._hardware.items() if name != but)
        return {id_: hardware[id_] for hardware in others for id_ in own if id_ in hardware}


def _overlaps(entries: Mapping[DeviceId, Sequence[ResourceName]]) -> Iterator[Finding]:
    shared = {id_: tuple(names) for id_, names in entries.items() if len(names) > 1}
    for names, ids in _grouped(shared, shared).items():
        yield Finding.warning(
            "selectors-overlap",
            f"{counted(len(ids), 'device')} matched by {' and '.join(names)}: {names[0]} keeps "
            f"{'it' if len(ids) == 1 else 'them'}",
            listed(ids),
            "make the selectors of these resources exclude each other",
        )


def _compared(
    facts: Facts,
    resource: ResourceName,
    *,
    own: Sequence[DeviceId],
    allocatable: _KubeletDevices,
    held: _KubeletDevices,
) -> Iterator[Finding]:
    known = allocatable.ids.get(resource, set())
    offered_as = allocatable.other_resources(own, but=resource)
    held_as = held.other_resources(own, but=resource)

    present = [id_ for id_ in own if id_ in known]
    for other, ids in _grouped(present, offered_as).items():
        yield Finding.warning(
            "devices-offered-twice",
            f"{resource}: the kubelet also has {counted(len(ids), 'device')} as {other}, so two pods can get "
            "the same hardware",
            listed(ids),
            _ONE_NAME,
        )

    # A device rightly stays with another entry while a pod holds it. For example, Kata Containers binds its
    # pod's VF to vfio-pci, which the entry for that driver then selects.
    offered_as = {
        id_: other for id_, other in offered_as.items() if not (other in facts.scans and id_ in held_as)
    }
    missing = [id_ for id_ in own if id_ not in known]
    for other, ids in _grouped(missing, offered_as).items():
        yield _under_another_name(facts, resource, ids, other=other)

    missing = [id_ for id_ in missing if id_ not in offered_as]
    for card in cards_of_shares(held.ids.get(resource, ())).values():
        held_as[card] = resource
    for other, ids in _grouped(missing, held_as).items():
        form = "in shares, such as time slices" if other == resource else f"as {other}"
        yield Finding.warning(
            "devices-not-allocatable",
            f"{resource}: the kubelet lacks {counted(len(ids), 'device')} that pods hold {form}",
            listed(ids),
            "numaplace offers each device once its pods have terminated",
        )

    # Other checks report a daemon that is not running, and another plugin that serves the resource.
    unpublished = [id_ for id_ in missing if id_ not in held_as]
    if unpublished and facts.directory.listeners(socket_prefix(resource)):
        yield Finding.warning(
            "devices-not-allocatable",
            f"{resource}: the host has {counted(len(unpublished), 'device')} that the kubelet does not count "
            "as allocatable",
            listed(unpublished),
            "numaplace publishes a change when several scans agree: run doctor again in a minute; if it "
            'persists, search for "devices changed" and "device scan" in the log of the daemon',
        )


def _under_another_name(
    facts: Facts, resource: ResourceName, ids: Sequence[DeviceId], *, other: ResourceName
) -> Finding:
    summary = f"{resource}: the kubelet has {counted(len(ids), 'device')} of this entry only as {other}"
    if other not in facts.scans:
        return Finding.problem(
            "devices-not-allocatable", f"{summary}, from another plugin", listed(ids), _ONE_NAME
        )
    return Finding.problem(
        "devices-not-allocatable",
        f"{summary}, an entry that selected the hardware earlier",
        listed(ids),
        "numaplace moves a device a few scans after its pod has terminated: then run doctor again; if it "
        "persists, the daemon runs with another configuration",
    )


def _grouped[Key](ids: Iterable[DeviceId], key_of: Mapping[DeviceId, Key]) -> dict[Key, list[DeviceId]]:
    """Group the ids by their key, and omit those that have none."""
    groups: dict[Key, list[DeviceId]] = {}
    for id_ in ids:
        if id_ in key_of:
            groups.setdefault(key_of[id_], []).append(id_)
    return groups
