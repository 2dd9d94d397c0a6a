"""Counts how well the NICs of running pods match their GPUs, for reports, metrics and simulations.

Kubernetes gives a container GPUs and NICs, but does not pair them: NCCL lets each GPU use the nearest NICs.
This module estimates those pairs, and counts only faults that another placement could have avoided. Judging
by the absolute PCI distance would instead blame every pod on a machine whose NICs are all far from its GPUs,
or that has fewer NICs than GPUs.

- A team is a pod's containers whose GPUs and NICs work together. It is usually a single container.
- A NIC is near a GPU if the machine has no nearer NIC among the resources that the team requested.
- A rail is a resource with a single card, such as ``rail0``. That card has no competitor in its own
  resource, so it would always count as near. It is therefore compared with the cards of all rails.

For example, one switch has the GPUs ``a b`` and the ports ``p q``, and another has ``c`` and ``r``:

    pod   GPU   VF of   counts as
    1     a     p       sharing: b uses p too, although no GPU uses q
    2     b     p       sharing
    3     c     q       far, because only r is near c. Its VF is a far NIC
"""

from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from functools import cache

from numaplace.core.model.located import Kinds, LocatedResources, Port, kind_of, kinds_of
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.pci import GPUDIRECT, DeviceKind, Level, level_between
from numaplace.core.model.podresources import ContainerUse, PodUse, ids_by_resource
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.snapshot import Snapshot

Team = tuple[ContainerUse, ...]
_PAIR = frozenset({DeviceKind.GPU, DeviceKind.NIC})


@dataclass(frozen=True, slots=True)
class GpuNics:
    """The counts of one team."""

    pod: PodUse
    team: Team
    gpus: int
    """The number of the team's GPUs, but at most the number of its NICs."""
    far: int
    """How many of those GPUs have no near NIC."""
    sharing: int
    """How many of those GPUs share a port with another GPU, although a near port is unused."""
    far_nics: int
    """The number of the team's NICs that are near none of its GPUs.

    ``far`` does not reveal such NICs if each GPU also has a near NIC.
    """


def remoteness(topology: NumaTopology, level: Level, gpu_mask: int, nic_mask: int) -> tuple[Level, int]:
    """Rank a NIC by its distance from a GPU. The NICs of the lowest rank are near.

    ``level`` is the PCI distance between the two. All NICs within reach of GPUDirect RDMA rank alike. NICs on
    other NUMA nodes rank by ``NumaTopology.gap``.
    """
    return max(level, GPUDIRECT), topology.least_gap(gpu_mask, nic_mask) if level is Level.SYS else 0


def teams_of(pod: PodUse, kinds: Kinds) -> list[Team]:
    """Return the pod's teams. Each container with both GPUs and NICs is a team by itself.

    If some containers have only GPUs and others have only NICs, all those containers form one more team.
    """
    has = [(one, _PAIR & {kind_of(block.resource, kinds) for block in one.devices}) for one in pod.containers]
    teams: list[Team] = [(one,) for one, found in has if found == _PAIR]
    if len({found for _, found in has if len(found) == 1}) > 1:
        teams.append(tuple(one for one, found in has if len(found) == 1))
    return teams


def gpu_nics(snapshot: Snapshot, located: LocatedResources) -> list[GpuNics]:
    """Return the counts of each team. Devices without a PCI path are left out."""
    machine, kinds = _Machine(snapshot.topology, located), kinds_of(located)
    teams = [_TeamDevices(pod, team, machine) for pod in snapshot.pods for team in teams_of(pod, kinds)]
    judged = [team for team in teams if team.gpus]
    # A port's users can belong to several pods, so all teams are paired before any is counted.
    users: dict[Port, set[Port]] = defaultdict(set)
    pairs = [list(_assign_ports(dict(team.usable), team.gpus, users)) for team in judged]
    busy = {*ports for team in judged for ports in team.usable.values()}
    return [
        GpuNics(
            held.pod,
            held.team,
            held.gpus,
            far=held.gpus - len(paired),
            sharing=sum(len(users[port]) > 1 and bool(held.near[gpu] - busy) for gpu, port in paired),
            far_nics=held.far_nics,
        )
        for held, paired in zip(judged, pairs, strict=True)
    ]


class _TeamDevices:
    """A team's devices.

    ``near`` maps each of the team's GPUs to the machine's ports that are near it. ``usable`` keeps only the
    ports on which the team has a NIC. ``gpus`` is the number of GPUs that can have a NIC of their own. For
    example, it is 2 for a pod with 8 GPUs and 2 VFs.
    """

    def __init__(self, pod: PodUse, team: Team, machine: _Machine) -> None:
        self.pod, self.team = pod, team
        held = ids_by_resource(block for container in team for block in container.devices)
        own = {*machine.ports_of(name, ids) for name, ids in held.items()}
        nics = frozenset(held.keys() & machine.nics)
        self.near = {gpu: machine.near(gpu, nics) for gpu in own & machine.gpus}
        self.usable = {gpu: ports & own for gpu, ports in self.near.items() if ports & own}
        # All rails form one network. Any other resource is a network by itself, such as one for storage.
        on_rails = sum(len(held[name]) for name in nics & machine.rails)
        on_largest_network = max([on_rails, *(len(held[name]) for name in nics)])
        self.gpus = min(len(self.near), on_largest_network)
        self.far_nics = sum(machine.far_nics(name, held[name], gpus=self.near.keys()) for name in nics)


def _assign_ports(
    left: dict[Port, set[Port]], count: int, users: dict[Port, set[Port]]
) -> Iterator[tuple[Port, Port]]:
    """Assign a port to at most ``count`` GPUs, and yield the pairs. Each GPU gets its least used port.

    ``left`` has the usable ports of each unassigned GPU, and ``users`` the GPUs of each port. Both are
    updated. Among equally used ports, the GPU with the fewest choices goes first, so that no other GPU takes
    its only port.
    """
    for _ in range(min(count, len(left))):
        *_, gpu, port = min((len(users[p] - {g}), len(left[g]), g, p) for g in left for p in left[g])
        users[port].add(gpu)
        del left[gpu]
        yield gpu, port


class _Machine:
    """The GPUs and NIC ports that have a PCI path.

    ``rails`` is chosen from the NIC resources that have a single card. Such a resource is a rail if its card
    is the nearest of those cards to at least one GPU.
    """

    def __init__(self, topology: NumaTopology, located: LocatedResources) -> None:
        ports = {
            name: {p for p in resource.ports if p.site[Level.CARD]} for name, resource in located.items()
        }
        self._topology, self._nearest = topology, cache(self._find_nearest)
        self._located = located
        self.gpus = {*ports[name] for name in ports if located[name].kind is DeviceKind.GPU}
        self.nics = {name: at for name, at in ports.items() if at and located[name].kind is DeviceKind.NIC}
        cards = frozenset(name for name, at in self.nics.items() if len({port.site for port in at}) == 1)
        self.rails = {name for name in cards if any(self._nearest(g, cards) & ports[name] for g in self.gpus)}

    def ports_of(self, resource: ResourceName, ids: Collection[DeviceId]) -> Collection[Port]:
        return self._located[resource].by_port(frozenset(ids)) if resource in self._located else ()

    def near(self, gpu: Port, resources: frozenset[ResourceName]) -> set[Port]:
        """Return the near ports of the resources. A rail is compared with all rails."""
        nearest = self._nearest(gpu, resources | self.rails if resources & self.rails else resources)
        return {port for name in resources for port in self.nics[name] & nearest}

    def far_nics(self, resource: ResourceName, held: set[DeviceId], *, gpus: Collection[Port]) -> int:
        """Count the ``held`` NICs that are near none of the GPUs, and that a near NIC could have replaced.

        For example, a GPU has four NICs under its switch. If its container has one of them and three other
        NICs, three are far. If it has all four and three others, none is far.
        """
        located = self._located[resource]
        ports = {*self.near(gpu, frozenset({resource})) for gpu in gpus}
        near = {*located.ports[port] for port in ports}
        return min(len(held & located.sites.keys()), len(near)) - len(held & near)

    def _find_nearest(self, gpu: Port, resources: frozenset[ResourceName]) -> set[Port]:
        far = {
            port: remoteness(self._topology, level_between(gpu.site, port.site), gpu.mask, port.mask)
            for name in resources
            for port in self.nics[name]
        }
        least = min(far.values(), default=None)
        return {port for port in far if far[port] == least}
