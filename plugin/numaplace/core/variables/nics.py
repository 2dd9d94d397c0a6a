"""Divides a container's NICs among its GPUs, separately for each network (``networks``).

``core.placement.matching`` chooses the container's devices as sets, and does not say which NIC serves which
GPU. As in ``core.state.gpu_nics``, a NIC is *near* a GPU if no other NIC of its network is nearer. All NICs
that can use GPUDirect RDMA with the GPU count as near. A GPU gets only near NICs. If there are too few near
ports (``core.model.located.Port``), two GPUs share a port, so that neither loses GPUDirect RDMA.

For example, two GPUs and four ports are below one switch. Each GPU first takes a port of its own, and then
one of the two that are left. With a single port below that switch, both GPUs get that port.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from numaplace.core.model.pci import GPUDIRECT, Level, PciPath, level_between
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.gpu_nics import remoteness
from numaplace.core.variables.function import Function, pci_order
from numaplace.core.variables.networks import Network

_Near = Mapping[Function, Mapping[Function, Level]]
"""The near NICs of each GPU, sorted by address, each with its PCI distance from the GPU."""


def one_per_port(nics: Iterable[Function]) -> list[Function]:
    """Return one NIC for each port: the NIC with the lowest PCI address, which is the PF if present."""
    by_port: dict[PciPath, Function] = {}
    for nic in sorted(nics, key=pci_order):
        by_port.setdefault(nic.path, nic)
    return list(by_port.values())


def nics_of_gpus(
    topology: NumaTopology, gpus: Sequence[Function], networks: Sequence[Network]
) -> list[list[Function]]:
    """Return the NICs of each GPU, network by network. If any NIC has RDMA, only RDMA NICs are used.

    Some programs use only a GPU's first NIC. So the networks are in the same order for all GPUs. The nearest
    network comes first, and among equally near networks the one with more NICs comes first.
    """
    nics = [*network for network in networks]
    if not all(nic.path for nic in nics):
        # A NIC without a PCI path might be the nearest, so no result would be certain.
        return [[] for _ in gpus]
    usable = {nic for nic in nics if nic.has_rdma} or set(nics)
    divisions = [
        _within_network(topology, gpus, sorted(own, key=pci_order))
        for network in networks
        if (own := usable.intersection(network))
    ]

    def rank(division: Mapping[Function, Sequence[Function]]) -> tuple[int, int]:
        levels = (level_between(gpu.site, own[0].site) for gpu, own in division.items() if own)
        return sum(levels), -len({*own for own in division.values()})

    divisions.sort(key=rank)
    return [[*division[gpu] for division in divisions] for gpu in gpus]


def _within_network(
    topology: NumaTopology, gpus: Sequence[Function], nics: Sequence[Function]
) -> dict[Function, list[Function]]:
    """Return each GPU's NICs of one network, in the order of their addresses."""
    near = {gpu: _near(topology, gpu, nics) for gpu in gpus if gpu.path}
    divided = _divide({gpu: levels for gpu, levels in near.items() if _is_position_known(gpu, levels)})
    return {gpu: sorted(divided.get(gpu, near.get(gpu, ())), key=pci_order) for gpu in gpus}


def _is_position_known(gpu: Function, levels: Mapping[Function, Level]) -> bool:
    """Return false if the flat PCI bus of a virtual machine may hide the GPU's switch.

    Any choice among the GPU's near NICs would then be a guess.
    """
    return gpu.has_real_root_port or min(levels.values()) <= GPUDIRECT


def _near(topology: NumaTopology, gpu: Function, nics: Sequence[Function]) -> dict[Function, Level]:
    site = gpu.site
    levels = {nic: level_between(site, nic.site) for nic in nics}
    ranks = {nic: remoteness(topology, level, gpu.mask, nic.mask) for nic, level in levels.items()}
    lowest = min(ranks.values())
    return {nic: level for nic, level in levels.items() if ranks[nic] == lowest}


def _divide(near: _Near) -> dict[Function, list[Function]]:
    """Give each GPU a first NIC, and then distribute the remaining NICs.

    A remaining NIC can go to a GPU only if it is at least as near to that GPU as the GPU's first NIC.
    """
    first = _first_nics(near)
    given = {gpu: [first[gpu]] for gpu in near}
    remaining = {*levels for levels in near.values()}.difference(first.values())
    for nic in sorted(remaining, key=pci_order):
        # Further VFs of a port go preferably to a GPU that already uses that port.
        ranks = {
            gpu: (levels[nic], all(own.path != nic.path for own in given[gpu]), len(given[gpu]))
            for gpu, levels in near.items()
            if nic in levels and levels[nic] <= levels[first[gpu]]
        }
        if ranks:
            given[min(ranks, key=ranks.__getitem__)].append(nic)
    return given


def _first_nics(near: _Near) -> dict[Function, Function]:
    """Give each GPU the nearest NIC on a least used port.

    The GPUs with the fewest near NICs choose first. This order uses as many different ports as possible,
    because any two subtrees of a PCI tree are either nested or disjoint.
    """
    port_users: Counter[PciPath] = Counter()
    nic_users: Counter[Function] = Counter()
    first = {}
    for gpu in sorted(near, key=lambda gpu: (len(near[gpu]), min(near[gpu].values()))):
        ranks = {nic: (port_users[nic.path], level, nic_users[nic]) for nic, level in near[gpu].items()}
        nic = first[gpu] = min(ranks, key=ranks.__getitem__)
        port_users[nic.path] += 1
        nic_users[nic] += 1
    return first
