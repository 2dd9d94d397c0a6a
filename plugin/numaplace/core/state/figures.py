"""Computes the figures by which operators compare a cluster before and after installing numaplace.

The figures count GPUs with a near NIC, empty GPU nodes, and split containers, which use more NUMA nodes
than they need. A NIC is near a GPU if the machine has no nearer NIC. A team is the containers of a pod
that use their GPUs and NICs together. ``core.state.gpu_nics`` has the exact rules.

The figures follow from the allocation state alone, so a daemon can compute them even if it places no devices.
``report`` and ``assess`` add them up over the nodes. The dashboard computes them from metrics
(``hack.dashboard.gain``).
"""

from collections.abc import Iterator
from dataclasses import dataclass

from numaplace.core.model.located import NOT_LOCATED, LocatedResources, kind_of, kinds_of
from numaplace.core.model.names import ResourceName, Unit
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.podresources import ids_by_resource
from numaplace.core.state.gpu_nics import Team, gpu_nics, teams_of
from numaplace.core.state.misaligned import misaligned_in
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.state.unlocated import without_numa_node, without_pci_path


@dataclass(frozen=True, slots=True)
class Figure:
    """A ratio such as "6 of 8 GPUs have a near NIC", where ``count`` is 6 and ``total`` is 8.

    ``unknown`` counts the items that could not be judged. They are not part of ``total``.
    """

    count: int = 0
    total: int = 0
    unknown: int = 0

    def __add__(self, other: Figure) -> Figure:
        return Figure(self.count + other.count, self.total + other.total, self.unknown + other.unknown)


@dataclass(frozen=True, slots=True)
class GpuRoom:
    """The unused GPU capacity of one or more nodes.

    ``empty_nodes`` counts the GPU nodes on which no GPU is in use. ``free`` counts the healthy free GPUs of
    the other nodes.

    The daemon does not know whether its node is cordoned, so a drained node counts as empty. As in the
    scheduler, each time slice or MIG instance counts as one GPU. ``free_shares`` says how many of the
    ``free`` GPUs are such shares.
    """

    empty_nodes: Figure = Figure()
    free: int = 0
    free_shares: int = 0

    def __add__(self, other: GpuRoom) -> GpuRoom:
        return GpuRoom(
            self.empty_nodes + other.empty_nodes, self.free + other.free, self.free_shares + other.free_shares
        )


def near_gpus(snapshot: Snapshot, located: LocatedResources, *, flat_bus: bool) -> Figure:
    """Count the GPUs with a near NIC, among the GPUs of containers that have NICs (``gpu_nics``).

    ``flat_bus`` means that the PCI tree hides the real switches, as in many virtual machines. All these GPUs
    then count as unknown.
    """
    judged = gpu_nics(snapshot, located)
    total = sum(team.gpus for team in judged)
    unknown = 0
    if unlocated := without_pci_path(located):
        teams = (team for pod in snapshot.pods for team in teams_of(pod, kinds_of(located)))
        judged_teams = {one.team for one in judged}
        left_out = (team for team in teams if team not in judged_teams)
        unknown = sum(_unlocated_pairs(team, located, unlocated=unlocated) for team in left_out)
    if flat_bus:
        return Figure(unknown=total + unknown)
    return Figure(total - sum(team.far for team in judged), total, unknown)


def _unlocated_pairs(team: Team, located: LocatedResources, *, unlocated: list[ResourceName]) -> int:
    """Return how many of the team's GPUs count as unknown because PCI paths are missing.

    ``unlocated`` names the resources without PCI paths. If the team has none of their devices, the result is
    0. Otherwise it is the number of the team's GPUs or of its NICs, whichever is smaller.
    """
    held = ids_by_resource(block for container in team for block in container.devices)
    if held.keys().isdisjoint(unlocated):
        return 0
    kinds = kinds_of(located)
    return min(
        sum(len(ids) for name, ids in held.items() if kind_of(name, kinds) is kind)
        for kind in (DeviceKind.GPU, DeviceKind.NIC)
    )


def gpu_room(snapshot: Snapshot, located: LocatedResources) -> GpuRoom:
    """Return the figures of one node. A node does not count if none of its GPUs is healthy or in use."""
    kinds = kinds_of(located)
    free = {
        name: sum(device.healthy and not device.allocated for device in snapshot.devices(name).values())
        for name in snapshot.device_states
        if kind_of(name, kinds) is DeviceKind.GPU
    }
    if not any(map(snapshot.in_use, free)):
        return GpuRoom(Figure(1, 1)) if any(free.values()) else GpuRoom()
    sharing = {name: located.get(name, NOT_LOCATED).sharing for name in free}
    shares = sum(free[name] for name, one in sharing.items() if one.shared or one.unit is Unit.INSTANCE)
    return GpuRoom(Figure(0, 1), sum(free.values()), shares)


def split_containers(snapshot: Snapshot, located: LocatedResources) -> Figure:
    """Count the split containers, among those with devices, exclusive CPUs or memory of a NUMA node.

    A container that does not seem to be split counts as unknown if one of its GPUs or NICs has no NUMA node.
    """
    return sum(_judge_containers(snapshot, located), Figure())


def _judge_containers(snapshot: Snapshot, located: LocatedResources) -> Iterator[Figure]:
    kinds, unlocated = kinds_of(located), without_numa_node(located, snapshot.topology)
    for pod in snapshot.pods:
        split = {found.container.name for found in misaligned_in(pod, snapshot, kinds=kinds)}
        for container in pod.containers:
            if container.name in split:
                yield Figure(1, 1)
            elif unlocated and any(
                name in unlocated and not mask for name, mask, _ in snapshot.held(container)
            ):
                yield Figure(unknown=1)
            elif snapshot.container_mask(container):
                yield Figure(0, 1)
