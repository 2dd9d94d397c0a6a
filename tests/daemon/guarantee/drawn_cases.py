"""Draws a node and its pods from a seed, and writes the node's hardware into a fake host."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from random import Random

import servers
from doubles.host import FakeHost
from ground_truth import CPUS_PER_NODE, Container, Hardware, Pod, Pool
from stand_ins import COMPUTE_VFS, GPUS, SHARED_RDMA, STORAGE_VFS, StandIn

MEMORY_BYTES = 32 << 30
VFS_PER_PORT = 3

MACHINES = {
    "equal": ["(GN) (GNS)"] * 2,
    "shared-switches": ["(GGNNSS)"] * 2,
    "unequal": ["(GN) (GN) (GNS)", "(GN)"],
    "four-numa-nodes": ["(GNS)", "(GN)"] * 2,
    "flat": ["(GN) (GNS)"] * 2,
    "one-numa-node": ["(GN) (GNS) (GN) (GN)"],
    "bridged": ["(GN) G (GNS)", "G (GN) G"],
}
"""As in ``servers``. NVLink bridges join neighbours, so one of them crosses the NUMA nodes."""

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

    @property
    def numa_nodes(self) -> range:
        return range(len(MACHINES[self.machine]))


def draw_case(seed: int) -> Case:
    """The stand-ins and their ways take turns, and the most used stand-ins have several."""
    random = Random(seed)
    turns = ("nvidia", "time-slices") * 2 + tuple(GPUS)
    gpus = turns[seed % len(turns)]
    way = GPUS[gpus].ways[seed // 2 % len(GPUS[gpus].ways)]
    # Only NVIDIA's plugin knows bridges. numaplace's own source is compared with the kubelet's random choice.
    bridged = ["bridged"] * 4 if gpus == "nvidia" and way != "own" else []
    return Case(
        seed,
        machine=random.choice([name for name in MACHINES if name != "bridged"] + bridged),
        gpus=gpus,
        gpu_way=way,
        nic_way=random.choice((*COMPUTE_VFS.ways * 2, *SHARED_RDMA.ways)),
        misleading=random.random() < 0.5,
        strategy=random.choice(("most-allocated", "most-allocated", "least-allocated")),
        policy=random.choice(("none", *POLICIES)),
        pinned=random.choice(("", "", "cpus", "cpus", "cpus, memory")),
        marker=random.random() < 0.8,
        scope=random.choice(("container", "container", "pod")),
    )


def draw_pod(random: Random, name: str, *, shape: str, free: Mapping[str, int], free_cpus: int) -> Pod:
    """Return a pod that the scheduler would bind. ``free`` is in the order of ``install``."""
    gpus, compute, *storage = free
    takes_all = shape == "last-free"
    size = free[gpus] if takes_all else random.choice((1, 1, 1, 2, 2, 3))
    wanted = random.choice(
        [{gpus: size, compute: size}, {gpus: size, compute: size, **dict.fromkeys(storage, 1)}]
        + ([] if takes_all else [{gpus: size}, {gpus: size}, {gpus: 1}, {compute: size}])
    )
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
    """Write the machine, and return its resources: the GPUs, then the compute and storage NICs."""
    for numa in case.numa_nodes:
        cpus = f"{numa * CPUS_PER_NODE}-{(numa + 1) * CPUS_PER_NODE - 1}"
        distances = [10 if other == numa else 20 for other in case.numa_nodes]
        host.numa_node(numa, cpus=cpus, memory_bytes=MEMORY_BYTES, distances=distances)
    cards = {letter: [] for letter in "GNS"}
    for one in servers.functions(MACHINES[case.machine]):
        switch = None if case.machine == "flat" else one.path[1]
        if switch:
            host.put_below(one.path[-1], *one.path[:-1])
        cards[one.letter].append(Hardware(one.name, one.numa, one.path[-1], switch))

    def pool(plugin, way, devices, **facts):
        return plugin, Pool(plugin.names[-1 if case.misleading else 0], way, dict(devices), **facts)

    plugin = GPUS[case.gpus]
    gpus = pool(
        plugin,
        case.gpu_way,
        _install_gpus(host, plugin, cards["G"], bridged=case.machine == "bridged"),
        is_gpu=True,
        has_shares=plugin.has_shares,
        is_booked=plugin.is_booked,
        is_locatable=plugin.is_locatable,
        has_preference=plugin.choose is not None and case.gpu_way != "own",
    )
    if case.nic_way == "direct":
        return [gpus, pool(SHARED_RDMA, "direct", _install_nics(host, cards["N"], vfs=0), has_tickets=True)]
    return [
        gpus,
        pool(COMPUTE_VFS, case.nic_way, _install_nics(host, cards["N"], vfs=VFS_PER_PORT)),
        pool(STORAGE_VFS, case.nic_way, _install_nics(host, cards["S"], vfs=2)),
    ]


def _install_gpus(host, plugin, cards, *, bridged):
    tree = host.tree
    for number, card in enumerate(cards):
        uuid = host.gpu(plugin.driver, card.address, numa=card.numa, partitions=plugin.parts)
        for part in range(plugin.parts):
            id_ = plugin.ids.format(uuid=uuid, address=card.address, number=number, part=part)
            if plugin.lookup == "kfd" and part:
                id_ = f"amdgpu_xcp_{number * (plugin.parts - 1) + part - 1}"
            elif plugin.lookup == "mdev":
                tree.link(f"sys/bus/mdev/devices/{id_}", tree.directory(f"{tree.pci(card.address)}/{id_}"))
            elif plugin.lookup == "iommu":
                tree.link(f"sys/kernel/iommu_groups/{id_}/devices/{card.address}", tree.pci(card.address))
            yield id_, replace(card, bridge=number // 2 if bridged else None)


def _install_nics(host, ports, *, vfs):
    """Yield the VFs, or the ports themselves if they have none."""
    for port in ports:
        addresses = host.pf(port.address, f"ens{port.card}", numa=port.numa, vfs=vfs, vf_offset=0x80)
        for address in addresses or [port.address]:
            host.rdma(address)
            [rdma] = (host.roots.sysfs / "bus/pci/devices" / address / "infiniband").iterdir()
            yield address, replace(port, address=address, rdma_name=rdma.name)
