"""Compares the devices that each entry of ``resources`` selects with those that the kubelet has."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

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
    """Report the selected devices that the kubelet lacks, or also has under another name.

    ``other_plugins`` reports the opposite difference: the kubelet has devices that the entry does not select.
    """
    if facts.pod_resources.capacity is None:
        return
    selected_earlier: set[DeviceId] = set()
    for resource, fact in facts.scans.items():
        devices = fact.scan.devices
        own = [device.id for device in devices if device.healthy and device.id not in selected_earlier]
        selected_earlier.update(device.id for device in devices)
        yield from _compared(facts, resource, own)


def allocatable_ids(facts: Facts) -> _Ids:
    """Return the ids that the kubelet reports as allocatable; empty if it does not respond."""
    capacity = facts.pod_resources.capacity
    return ids_by_resource(() if capacity is None else capacity.devices)


def held_ids(facts: Facts) -> _Ids:
    """Return the ids that pods hold."""
    pods = facts.pod_resources.pods or ()
    blocks = (block for pod in pods for container in pod.containers for block in container.devices)
    return ids_by_resource(blocks)


def _compared(facts: Facts, resource: ResourceName, own: Sequence[DeviceId]) -> Iterator[Finding]:
    allocatable, held = allocatable_ids(facts), held_ids(facts)
    known = allocatable.get(resource, set())
    offered_as = _other_resources(facts, allocatable, but=resource)
    held_as = _other_resources(facts, held, but=resource)

    present = [id_ for id_ in own if id_ in known]
    for other, ids in _grouped(present, offered_as).items():
        yield Finding.warning(
            "devices-offered-twice",
            f"{resource}: the kubelet also has {counted(len(ids), 'device')} as {other}, so two pods can get "
            "the same hardware",
            listed(ids),
            _ONE_NAME,
        )

    missing = [id_ for id_ in own if id_ not in known]
    for other, ids in _grouped(missing, offered_as).items():
        yield _under_another_name(facts, resource, ids, other=other, held_as=held_as)

    missing = [id_ for id_ in missing if id_ not in offered_as]
    for card in cards_of_shares(held.get(resource, ())).values():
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
    facts: Facts,
    resource: ResourceName,
    ids: Sequence[DeviceId],
    *,
    other: ResourceName,
    held_as: Mapping[DeviceId, ResourceName],
) -> Finding:
    summary = f"{resource}: the kubelet has {counted(len(ids), 'device')} of this entry only as {other}"
    if other not in facts.scans:
        return Finding.problem(
            "devices-not-allocatable", f"{summary}, from another plugin", listed(ids), _ONE_NAME
        )
    in_use = [id_ for id_ in ids if id_ in held_as]
    return Finding.problem(
        "devices-not-allocatable",
        f"{summary}, an entry that selected the hardware earlier",
        f"{listed(ids)}; pods hold {listed(in_use) if in_use else 'none'}",
        "numaplace moves a device a few scans after its pod has terminated: then run doctor again; if it "
        "persists, the daemon runs with another configuration",
    )


def _other_resources(facts: Facts, ids: _Ids, *, but: ResourceName) -> dict[DeviceId, ResourceName]:
    resource_of = {id_: resource for resource in ids if resource != but for id_ in ids[resource]}
    return by_hardware(resource_of, scanned=facts.scans)


def _grouped(
    ids: Sequence[DeviceId], resource_of: Mapping[DeviceId, ResourceName]
) -> dict[ResourceName, list[DeviceId]]:
    """Group the ids by their resource, and omit those that have none."""
    groups: dict[ResourceName, list[DeviceId]] = {}
    for id_ in ids:
        if id_ in resource_of:
            groups.setdefault(resource_of[id_], []).append(id_)
    return groups
