"""Draws a node and its pods from a seed, and writes the node's hardware into a fake host."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from math import ceil
from random import Random

import servers
from doubles.host import FakeHost
from ground_truth import CPUS_PER_NODE, Container, Hardware, Pod, Pool
from stand_ins import COMPUTE_VFS, GPUS, SHARED_RDMA, STORAGE_VFS, StandIn

MEMORY_BYTES = 32 << 30
VFS_PER_PORT = 3
RAIL = "example.com/rail"


@dataclass(frozen=True)
class Machine:
    """``numa_nodes`` are as in ``servers``; ``M`` is a port that manages NVSwitches.

    ``linked`` is the number of neighbours on each NVLink bridge or in each XGMI hive.
    """

    numa_nodes: list[str]
    per_socket: int = 1
    linked: int = 0


_FOUR_AND_FOUR = ["(GN) (GN) (GN) (GNS)"] * 2
_FOUR_TIMES_TWO = ["(GN) (GNS)"] * 4

SMALL_MACHINES = {
    "equal": Machine(["(GN) (GNS)"] * 2),
    "shared-switches": Machine(["(GGNNSS)"] * 2),
    "unequal": Machine(["(GN) (GN) (GNS)", "(GN)"]),
    "four-numa-nodes": Machine(["(GNS)", "(GN)"] * 2),
    "flat": Machine(["(GN) (GNS)"] * 2),
    "one-numa-node": Machine(["(GN) (GNS) (GN) (GN)"]),
    "1+1+1+1": Machine(["(GNS)", "(GN)"] * 2, per_socket=2),
}
NVIDIA_SERVERS = {
    "2+2+2+2": Machine(_FOUR_TIMES_TWO, per_socket=2),
    "4+4": Machine(_FOUR_AND_FOUR),
    "3+1+3+1": Machine(["(GN) (GN) (GNS)", "(GN)"] * 2, per_socket=2),
    "bridged": Machine(["(GN) G (GNS)", "G (GN) G"], linked=2),
    "bridged-sockets": Machine(["(GN) (GNS)", "(GN)", "(GN)", "(GN) (GNS)"], per_socket=2, linked=2),
}
"""On both bridged machines, the second bridge joins the sockets."""
AMD_SERVERS = {
    "one-hive": Machine(_FOUR_AND_FOUR, linked=8),
    "hives-of-two": Machine(_FOUR_AND_FOUR, linked=2),
    "hives-of-four": Machine(_FOUR_TIMES_TWO, per_socket=2, linked=4),
}
MACHINES = SMALL_MACHINES | NVIDIA_SERVERS | AMD_SERVERS | {"b200": Machine(["(GN) (GN)", "(GMm) (GNM)"])}

POLICIES = ("none", "best-effort", "restricted", "single-numa-node")
SHAPES = ("plain", "init", "smaller-init", "sidecar", "two-containers", "last-free")


@dataclass(frozen=True)
class Case:
    """``gpus`` is a key of ``stand_ins.GPUS``. ``pinned`` says which of the kubelet's managers are static."""

    seed: int
    machine: str
    gpus: str
    gpu_way: str
    nic_way: str
    misleading: bool
    strategy: str
    policy: str
    pinned: str
    marker: bool
    scope: str
    rails: bool = False
    vfs_per_port: int = VFS_PER_PORT
    exclusive: bool = False
    """Whether ``nri.mode`` is ``exclusive``."""

    @property
    def packs(self) -> bool:
        return self.strategy == "most-allocated"

    @property
    def hardware(self) -> Machine:
        """A script that reproduces a fault may add its machine as a plain list of NUMA nodes."""
        found = MACHINES[self.machine]
        return found if isinstance(found, Machine) else Machine(found)

    @property
    def numa_nodes(self) -> range:
        return range(len(self.hardware.numa_nodes))


def seeds_for_each_value() -> int:
    """Return the number of seeds that draw each machine and each stand-in (see ``draw_case``)."""
    servers_seeds = 4 * (len(AMD_SERVERS) + len(NVIDIA_SERVERS) + 1)
    return max(servers_seeds, 4 * ceil(len(GPUS) / 2))


def draw_case(seed: int) -> Case:
    """Of four seeds, one has the README's setup, one a server, and two any stand-in on a small machine."""
    turn, position = divmod(seed, 4)
    if position == 0:
        return _readme_setup(seed, turn)
    if position == 1:
        return _server(seed, turn)
    turn = 2 * turn + position - 2
    return _any_setup(seed, gpus=_in_turn(GPUS, turn), machine=_in_turn(SMALL_MACHINES, turn))


def draw_life(seed: int) -> Case:
    """One port has enough VFs for a whole node's GPUs. Every other group of four seeds has NRI."""
    case = replace(draw_case(seed), vfs_per_port=8)
    if seed // 4 % 2:
        return case
    return replace(case, exclusive=True, policy="none", pinned="", marker=False)


def _in_turn(values, turn: int):
    return list(values)[turn % len(values)]


def _readme_setup(seed: int, turn: int) -> Case:
    """``goal: pack`` beside the plugins of NVIDIA and SR-IOV, on a kubelet with its defaults."""
    return Case(
        seed,
        machine=_in_turn(NVIDIA_SERVERS, turn),
        gpus="nvidia",
        gpu_way="attached",
        nic_way="attached",
        misleading=False,
        strategy="most-allocated",
        policy="none",
        pinned="",
        marker=True,
        scope="container",
    )


def _server(seed: int, turn: int) -> Case:
    machine = _in_turn((*AMD_SERVERS, "b200", *NVIDIA_SERVERS), turn)
    case = _any_setup(seed, gpus="amd" if machine in AMD_SERVERS else "nvidia", machine=machine)
    if machine == "b200":
        return replace(case, nic_way="direct")
    if machine in AMD_SERVERS and turn % 2 == 0:
        return replace(case, gpu_way="attached", nic_way="attached", policy="none", rails=True)
    if MACHINES[machine].linked and case.gpu_way == "own":
        # Only the vendors' plugins put links first. numaplace's own source is compared with a random choice.
        return replace(case, gpu_way="attached")
    return case


def _any_setup(seed: int, *, gpus: str, machine: str) -> Case:
    """The random values do not depend on the stand-in, so a further one cannot displace any of them."""
    random = Random(seed)
    return Case(
        seed,
        machine=machine,
        gpus=gpus,
        gpu_way=_in_turn(GPUS[gpus].ways, seed),
        nic_way=random.choice((*COMPUTE_VFS.ways * 2, *SHARED_RDMA.ways)),
        misleading=random.random() < 0.5,
        strategy=random.choice(("most-allocated", "most-allocated", "least-allocated")),
        policy=_in_turn(("none", *POLICIES), seed),
        pinned=random.choice(("", "", "cpus", "cpus", "cpus, memory")),
        marker=random.random() < 0.8,
        scope=random.choice(("container", "container", "pod")),
    )


def draw_pod(random: Random, name: str, *, shape: str, free: Mapping[str, int], free_cpus: int) -> Pod:
    """Return a pod that the scheduler would bind. ``free`` is in the order of ``install``."""
    gpus, compute, *storage = free
    takes_all = shape == "last-free"
    size = free[gpus] if takes_all else random.choice((1, 1, 2, 2, 3, 4))
    wanted = random.choice(
        [{gpus: size, compute: size}, {gpus: size, compute: size, **dict.fromkeys(storage, 1)}]
        + ([] if takes_all else [{gpus: size}, {gpus: size}, {gpus: 1}, {compute: size}])
    )
    if compute.startswith(RAIL) and compute in wanted:
        rails = [compute, *storage]
        first_rail = len(rails) - size if takes_all else random.randint(0, len(rails) - size)
        wanted = {gpus: size, **dict.fromkeys(rails[first_rail : first_rail + size], 1)}
    if shape == "one-gpu":
        wanted = {gpus: 1}
    devices = {name: min(amount, free[name]) for name, amount in wanted.items() if free[name]}
    cpus = min(random.choice((0, 1, 2, 3)), free_cpus // 2)
    main = Container("main", devices, cpus)
    one_more = {name: 1 for name, amount in devices.items() if amount < free[name]}
    first = {
        "init": replace(main, name="first", role="init"),
        "smaller-init": Container("first", dict.fromkeys(list(devices)[:1], 1), min(cpus, 1), "init"),
        "sidecar": Container("first", one_more, min(cpus, 1), "sidecar"),
        "two-containers": Container("first", one_more, cpus),
    }.get(random.choice(("plain", "init")) if takes_all else shape)
    return Pod(name, (first, main) if first else (main,))


def install(case: Case, host: FakeHost) -> list[tuple[StandIn, Pool]]:
    """Write the machine, and return its resources: the GPUs, then compute and storage NICs, or rails."""
    machine = case.hardware
    for numa in case.numa_nodes:
        cpus = f"{numa * CPUS_PER_NODE}-{(numa + 1) * CPUS_PER_NODE - 1}"
        distances = servers.distances_from(numa, case.numa_nodes, per_socket=machine.per_socket)
        host.numa_node(numa, cpus=cpus, memory_bytes=MEMORY_BYTES, distances=distances)
    cards = {letter: [] for letter in "GNSM"}
    for one in servers.functions(machine.numa_nodes):
        switch = None if case.machine == "flat" else one.path[1]
        if switch:
            host.put_below(one.path[-1], *one.path[:-1])
        cards[one.letter].append(
            Hardware(one.name, one.numa, one.numa // machine.per_socket, one.path[-1], switch)
        )

    def pool(plugin, way, devices, **facts):
        return plugin, Pool(plugin.names[-1 if case.misleading else 0], way, dict(devices), **facts)

    plugin = GPUS[case.gpus]
    gpus = pool(
        plugin,
        case.gpu_way,
        _install_gpus(host, plugin, cards["G"], linked=machine.linked),
        is_gpu=True,
        has_shares=plugin.has_shares,
        is_booked=plugin.is_booked,
        is_locatable=plugin.is_locatable,
        choose=None if case.gpu_way == "own" else plugin.choose,
        has_hives=case.machine in AMD_SERVERS,
    )
    if case.nic_way == "direct":
        switch_ports = tuple(port for _, port in _install_nics(host, cards["M"], vfs=0))
        for port in switch_ports:
            host.connectx(port.address, manages_switches=port.address.endswith(".0"))
        nics = _install_nics(host, cards["N"], vfs=0)
        return [gpus, pool(SHARED_RDMA, "direct", nics, has_tickets=True, switch_ports=switch_ports)]
    if case.rails:
        rails = (
            Pool(f"{RAIL}{number}", case.nic_way, dict(_install_nics(host, [port], vfs=2)), is_rail=True)
            for number, port in enumerate(cards["N"])
        )
        return [gpus, *((COMPUTE_VFS, rail) for rail in rails)]
    return [
        gpus,
        pool(COMPUTE_VFS, case.nic_way, _install_nics(host, cards["N"], vfs=case.vfs_per_port)),
        pool(STORAGE_VFS, case.nic_way, _install_nics(host, cards["S"], vfs=2)),
    ]


def _install_gpus(host, plugin, cards, *, linked):
    tree = host.tree
    for number, card in enumerate(cards):
        uuid = host.gpu(plugin.driver, card.address, numa=card.numa, partitions=plugin.parts)
        bridge = number // linked if linked else None
        if linked and plugin.driver == "amd":
            host.xgmi_hive(card.address, 100 + bridge)
        for part in range(plugin.parts):
            id_ = plugin.ids.format(uuid=uuid, address=card.address, number=number, part=part)
            if plugin.lookup == "kfd" and part:
                id_ = f"amdgpu_xcp_{number * (plugin.parts - 1) + part - 1}"
            elif plugin.lookup == "mdev":
                tree.link(f"sys/bus/mdev/devices/{id_}", tree.directory(f"{tree.pci(card.address)}/{id_}"))
            elif plugin.lookup == "iommu":
                tree.link(f"sys/kernel/iommu_groups/{id_}/devices/{card.address}", tree.pci(card.address))
            yield id_, replace(card, bridge=bridge)


def _install_nics(host, ports, *, vfs):
    """Yield the VFs, or the ports themselves if they have none."""
    for port in ports:
        addresses = host.pf(port.address, f"ens{port.card}", numa=port.numa, vfs=vfs, vf_offset=0x80)
        for address in addresses or [port.address]:
            host.rdma(address)
            [rdma] = (host.roots.sysfs / "bus/pci/devices" / address / "infiniband").iterdir()
            yield address, replace(port, address=address, rdma_name=rdma.name)
