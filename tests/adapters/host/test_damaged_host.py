"""Whatever a file of the host has in it: a scan ends, and only the device that it belongs to may go."""

import random
import re
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path

from doubles.host import FakeHost
from effort import in_chunks
from host_model import HostModel
from in_memory import short_folder
from numaplace.adapters.host.cpu_topology import read_cpu_topology
from numaplace.adapters.host.files import MAX_FILE_BYTES
from numaplace.adapters.host.host import read_topology
from numaplace.adapters.host.host_routes import default_route_carriers
from numaplace.adapters.host.machine import read_machine
from numaplace.adapters.host.memory import read_memory
from numaplace.adapters.host.places import PciPlaces
from numaplace.adapters.host.source import make_source
from numaplace.adapters.host.spec import GpuSpec, NumaFromSpec, SourceSpec, SriovSpec
from numaplace.adapters.host.sriov.spec import SriovSelectors
from numaplace.adapters.host.vendor_numa import HOST_RULES, make_numa_lookup
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName

NODES = (0, 1)
SPECS: Mapping[str, SourceSpec] = {
    "sriov": SriovSpec((SriovSelectors(),)),
    "rdma": SriovSpec((SriovSelectors(rdma=True),)),
    "nvidia": GpuSpec("nvidia"),
    "amd": GpuSpec("amd"),
    "intel": GpuSpec("intel"),
}
_ADDRESS = re.compile(r"[0-9a-f]{4}:[0-9a-f]{2}:[01][0-9a-f]\.[0-7]")


def usual() -> HostModel:
    with short_folder() as root:
        host = FakeHost(root)
        for node in NODES:
            host.numa_node(node, cpus=f"{node * 4}-{node * 4 + 3}", memory_bytes=8 << 30, distances=(10, 21))
            host.pf(f"0000:{node + 1}b:00.0", f"ens{node}", numa=node, vfs=2, rdma=True)
            host.pf(f"0000:{node + 2}d:00.0", f"dpdk{node}", numa=node, vfs=1, vf_driver="vfio-pci")
            for slot, vendor in enumerate(("nvidia", "amd", "intel")):
                host.gpu(vendor, f"0000:{node + 5}{slot}:00.0", numa=node, partitions=2)
        host.default_route("bond0", over=["eno1"])
        return HostModel.of(host)


HOST = usual()
PATHS = sorted(HOST.paths())


def write(text: str | bytes) -> Callable[[Path], None]:
    return lambda path: void(path.write_bytes(text.encode() if isinstance(text, str) else text))


def void(_: object) -> None:
    """Return nothing."""


DAMAGE: Mapping[str, Callable[[Path], None]] = {
    "missing": lambda _: None,
    "a folder": lambda path: path.mkdir(),
    "a folder of odd names": lambda path: void([(path / name).mkdir(parents=True) for name in ODD_NAMES]),
    "a loop": lambda path: path.symlink_to(path.name),
    "without an end": lambda path: path.symlink_to("/dev/zero"),
    "a link to nowhere": lambda path: path.symlink_to("../../../nowhere/0000:99:00.0"),
    "empty": write(""),
    "binary": write(bytes(range(256))),
    "huge": write(b"7" * (MAX_FILE_BYTES + 1)),
    "long": write("0-3,7\n" * 20_000),
    "a long number": write("9" * 5000),
    "a large number": write("18446744073709551616"),
    "all ids": write("0-65535"),
    "negative": write("-1"),
    "other digits": write("\u0661_2"),
    "hexadecimal": write("0xffffffffffffffffffff"),
    "words": write("node0 MemTotal: " + "9" * 5000 + " kB\nGPU UUID: GPU-x\nphysical id : 99"),
    "spaces": write(" \t\n\x0b\x0c"),
}
ODD_NAMES = ("node99999999999999999999", "node-1", "cpu\u0661", "a b", "\n", "uio", "virtfn" + "9" * 200)


def devices_of(host: FakeHost) -> dict[tuple[str, DeviceId], Device]:
    """Scan with all sources. What they offer has to be fit for the kubelet."""
    found = {}
    for kind, spec in SPECS.items():
        scan = make_source(spec, resource=ResourceName("a.com/x"), roots=host.roots).scan()
        for device in scan.devices:
            assert set(device.nodes) <= {*range(64)}
            found[kind, device.id] = device
    return found


def read_the_rest(host: FakeHost) -> None:
    """Read what else is read of a host."""
    sysfs = host.roots.sysfs
    topology = read_topology(sysfs)
    assert set(topology.nodes) <= {*range(64)}
    read_cpu_topology(sysfs, procfs=host.roots.procfs)
    for amounts in read_memory(sysfs, topology.nodes).values():
        assert max(amounts.values()) < 1 << 100
    read_machine(sysfs, sysfs.parent / "proc", memory=True)
    default_route_carriers(host.roots)
    places = PciPlaces(host.roots)
    addresses = sorted(set(_ADDRESS.findall(" ".join(PATHS))))
    for address in addresses:
        places.place_of(address)
    for rule in HOST_RULES:
        ids = [DeviceId(one) for one in (*addresses, "GPU-1", "card0-0", "0")]
        make_numa_lookup(NumaFromSpec(rule), host.roots).nodes_of(ids)


@in_chunks(300, size=50)
def test_damage(seeds: range, root: Path) -> None:
    host = HOST.linked_at(root / "host")
    whole = devices_of(host)
    assert len(whole) == 18
    for seed in seeds:
        chance = random.Random(seed)
        name = chance.choice(PATHS)
        kind = chance.choice(sorted(DAMAGE))
        path, kept = host.tree.root / name, root / "kept"
        path.rename(kept)
        try:
            DAMAGE[kind](path)
            found = devices_of(host)
            read_the_rest(host)
            if owner := _ADDRESS.findall(name):
                others = {key: one for key, one in whole.items() if not {*owner} & {key[1], one.group}}
                assert others.items() <= found.items(), (name, kind)
        finally:
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            else:
                path.unlink(missing_ok=True)
            kept.rename(path)
    assert devices_of(host) == whole
