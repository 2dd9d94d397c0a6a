"""The right variables on a server with one port below each GPU's switch, read from its files alone."""

from collections.abc import Collection, Mapping
from pathlib import Path

import servers
from doubles.host import FakeHost
from numaplace.adapters.host.host import parse_cpulist
from numaplace.core.model.ranges import ranges

PREFIX = "NUMAPLACE_GPU_"


def install_with_rdma(host: FakeHost, layout: list[str], *, vfs: int) -> dict[str, servers.Function]:
    """Call ``servers.install``, and add RDMA devices that are numbered in reverse order of address."""
    found = servers.install(host, layout, vfs=vfs)
    for address in sorted([*ports_of(layout), *(id_ for id_ in found if found[id_].letter != "G")])[::-1]:
        host.rdma(address)
    return found


def ports_of(layout: list[str]) -> list[str]:
    return [one.path[-1] for one in servers.functions(layout) if one.letter != "G"]


def ours(env: Mapping[str, str]) -> dict[str, str]:
    """Return numaplace's variables, without the prefix of their names."""
    return {name.removeprefix(PREFIX): value for name, value in env.items() if name.startswith(PREFIX)}


def expected(root: Path, gpus: Collection[str], nics: Collection[str] = ()) -> dict[str, str]:
    """Return ``ours`` for a container with these GPU UUIDs, and NICs of these addresses."""
    bus, rows = root / "sys/bus/pci/devices", []
    for file in sorted(root.glob("proc/driver/nvidia/gpus/*/information")):
        for uuid in (uuid for uuid in gpus if uuid in file.read_text()):
            gpu = (bus / file.parent.name).resolve()
            node = (gpu / "numa_node").read_text().strip()
            cpus = ranges(parse_cpulist((root / f"sys/devices/system/node/node{node}/cpulist").read_text()))
            rows.append({"IDS": uuid, "PCI": gpu.name, "NUMA": node, "CPUS": cpus})
            if nics:
                [nic] = (nic for nic in nics if (bus / nic).resolve().parents[1] == gpu.parents[1])
                [rdma] = (bus / nic / "infiniband").iterdir()
                rows[-1] |= {"NIC_PCI": nic, "NIC_RDMA": rdma.name}
    assert len(rows) == len(gpus)
    return {name: " ".join(row[name] for row in rows) for name in rows[0]}
