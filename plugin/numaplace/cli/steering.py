"""Steering in ``numaplace inspect``: restores withheld device topology, and renders the STEERING section."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from numaplace.api.steering import Steering
from numaplace.cli.table import BOLD, YELLOW, paint
from numaplace.doctor.text import counted
from numaplace.model.names import DeviceId, ResourceName
from numaplace.model.podresources import Allocatable, DeviceBlock, PodUse
from numaplace.model.ranges import ranges

Nodes = Mapping[DeviceId, tuple[int, ...]]
OFF = "off"


def own_nodes(steering: Steering | None) -> Mapping[ResourceName, Nodes]:
    """Return the NUMA nodes of the devices whose topology is withheld, by resource."""
    return {
        withheld.resource: {device.id: device.numa_nodes for device in withheld.devices}
        for withheld in (steering.withheld if steering else ())
    }


def placed_allocatable(allocatable: Allocatable, nodes: Mapping[ResourceName, Nodes]) -> Allocatable:
    """Return the allocatable devices; those without topology get their known nodes."""
    return replace(allocatable, devices=_placed(allocatable.devices, nodes))


def placed_pods(pods: Sequence[PodUse], nodes: Mapping[ResourceName, Nodes]) -> tuple[PodUse, ...]:
    """Return the pods, their devices likewise: a withheld device may have been allocated since."""
    if not nodes:
        return tuple(pods)
    return tuple(
        replace(
            pod,
            containers=tuple(replace(one, devices=_placed(one.devices, nodes)) for one in pod.containers),
        )
        for pod in pods
    )


def _placed(blocks: Iterable[DeviceBlock], nodes: Mapping[ResourceName, Nodes]) -> tuple[DeviceBlock, ...]:
    return tuple(part for block in blocks for part in _parts(block, nodes.get(block.resource, {})))


def _parts(block: DeviceBlock, nodes: Nodes) -> Iterator[DeviceBlock]:
    """Split the block by its devices' nodes; topology that the kubelet shows takes precedence."""
    if block.nodes or not nodes:
        yield block
        return
    groups: dict[tuple[int, ...], list[DeviceId]] = {}
    for id_ in block.ids:
        groups.setdefault(nodes.get(id_, ()), []).append(id_)
    for of_group, ids in groups.items():
        yield DeviceBlock(block.resource, tuple(ids), of_group)


def steering_section(steering: Steering, *, colour: bool = False) -> str:
    return "\n".join(
        (f"{paint('STEERING', BOLD, colour=colour)}  {_summary(steering)}", *_lines(steering, colour=colour))
    )


def _summary(steering: Steering) -> str:
    if steering.mode == OFF:
        return "off (steering.mode)"
    kubelet = steering.kubelet
    if not kubelet.policy:
        return f"mode {steering.mode}; the kubelet's configuration is not known"
    return (
        f"mode {steering.mode}; Topology Manager policy {kubelet.policy}, scope {kubelet.scope} "
        f"({kubelet.source})"
    )


def _lines(steering: Steering, *, colour: bool) -> Iterator[str]:
    if steering.breaker.open:
        text = f"circuit breaker open for {steering.breaker.seconds_left or 0:.0f} s more: a pod was refused"
        yield f"  {paint(text, YELLOW, colour=colour)}"
    for withheld in steering.withheld:
        devices = counted(len(withheld.devices), "free device")
        yield f"  {withheld.resource}: topology of {devices} withheld on NUMA {ranges(withheld.numa_nodes)}"
    if not steering.withheld and steering.mode != OFF:
        yield "  nothing withheld"
    for _, text in steering.reasons():
        yield f"  {text}"
    for request in steering.requests:
        yield f"  {steering.requests_source} {request.text}"
