"""The mock host on which all six plugins find their devices.

``FakeHost`` has the files that numaplace reads. The vendors' plugins read more of sysfs: the PCI identity in
``modalias``, DRM devices by class and by number, and KFD's links. They also need real device nodes.
"""

import os
import stat
from collections.abc import Collection, Mapping
from pathlib import Path

import yaml
from doubles.host import FakeHost
from harness.hardware import Hardware
from harness.topology import SimulatedTopology
from vendors.plugins import AMD, GADGET, INTEL, NVIDIA, SRIOV, UPLINKS, VFS_PER_UPLINK, WIDGET, Installed

GPUS_PER_NODE = 2
DRM_MAJOR = 226
KFD_MAJOR = 241

_NODES = {
    "null": (1, 3),
    "zero": (1, 5),
    "full": (1, 7),
    "random": (1, 8),
    "urandom": (1, 9),
    "tty": (5, 0),
    WIDGET: (10, 250),
    GADGET: (10, 251),
}
_FOLDERS = (
    "sys/bus/auxiliary/devices",
    "sys/bus/vdpa/devices",
    "sys/devices/virtual",
    "sys/fs/cgroup",
    "sys/kernel/mm/hugepages",
    "dev/pts",
    "dev/shm",
)
_KFD_NODES = "sys/class/kfd/kfd/topology/nodes"
_XGMI, _PCIE = 11, 2
"""KFD's numbers of the link types between GPUs: in one hive, and otherwise."""


def nvidia_gpus(installed: Installed) -> dict[str, str]:
    """Return UUID -> PCI address (lower case) of the GPUs that the mock of NVIDIA's driver reports."""
    document = yaml.safe_load(installed.gpus_file.read_text())
    return {gpu["uuid"]: str(gpu["pci"]["bus_id"]).lower() for gpu in document["devices"]}


def install(
    root: Path, topology: SimulatedTopology, *, installed: Installed, amd_numa: bool = True
) -> Hardware:
    """Put the cards of all vendors under ``root``: on two NUMA nodes, equally many on each.

    Without ``amd_numa``, AMD's cards report the NUMA node -1, as they do if the firmware does not know it.
    """
    host = FakeHost(root)
    devices: dict[str, dict[str, int]] = {}
    devices[SRIOV.resource], port_of = _vfs(host)
    devices[NVIDIA.resource] = _nvidia(host, installed)
    devices[AMD.resource] = _amd(host, numa_known=amd_numa)
    devices[INTEL.resource] = _intel(host, first_card=len(devices[AMD.resource]))
    complete(host, topology)
    _link_kfd(host)
    return Hardware(root, devices, port_of)


def complete(host: FakeHost, topology: SimulatedTopology) -> None:
    """Add the files that only the vendors' plugins read, for the cards that the host has."""
    for address in os.listdir(host.tree.path("sys/bus/pci/devices")):
        _describe(host, address, topology)
        _link_drm(host, address)
    for name, (major, minor) in _NODES.items():
        _node(host.tree.path(f"dev/{name}"), major, minor)
    for name in _FOLDERS:
        host.tree.directory(name)


def _vfs(host: FakeHost) -> tuple[dict[str, int], dict[str, str]]:
    nodes: dict[str, int] = {}
    ports: dict[str, str] = {}
    for name in UPLINKS:
        node, port = int(name[3]), int(name[5])
        vfs = host.pf(
            f"0000:{0x18 + 0x20 * node:02x}:00.{port}",
            name,
            numa=node,
            vfs=VFS_PER_UPLINK,
            vf_driver="vfio-pci" if port else "iavf",
            vf_offset=0x80,
            vf_stride=2,
        )
        nodes |= dict.fromkeys(vfs, node)
        ports |= dict.fromkeys(vfs, name)
    return nodes, ports


def _nvidia(host: FakeHost, installed: Installed) -> dict[str, int]:
    gpus = nvidia_gpus(installed) if installed.gpus_file.exists() else {}
    nodes = {uuid: 2 * index // len(gpus) for index, uuid in enumerate(gpus)}
    for uuid, address in gpus.items():
        host.gpu("nvidia", address, numa=nodes[uuid], uuid=uuid)
    return nodes


def _amd(host: FakeHost, *, numa_known: bool) -> dict[str, int]:
    nodes = {
        f"0000:{0xA1 + 0x10 * node + card:02x}:00.0": node for node in (0, 1) for card in range(GPUS_PER_NODE)
    }
    for address, node in nodes.items():
        host.gpu("amd", address, numa=node if numa_known else -1)
        host.xgmi_hive(address, 1)
        host.tree.link(f"sys/module/amdgpu/drivers/pci:amdgpu/{address}", host.tree.pci(address))
    return nodes


def _intel(host: FakeHost, *, first_card: int) -> dict[str, int]:
    addresses = {
        f"0000:{0xD1 + 0x10 * node + card:02x}:00.0": node for node in (0, 1) for card in range(GPUS_PER_NODE)
    }
    for address, node in addresses.items():
        host.gpu("intel", address, numa=node)
    # The plugin names a GPU by its DRM card and the number of the share.
    return {f"card{first_card + index}-0": node for index, node in enumerate(addresses.values())}


def _describe(host: FakeHost, address: str, topology: SimulatedTopology) -> None:
    base = host.tree.pci(address)

    def read(name: str) -> str:
        return host.tree.path(f"{base}/{name}").read_text().strip()

    vendor, device, pci_class = (
        read(name).removeprefix("0x").upper() for name in ("vendor", "device", "class")
    )
    kind = f"bc{pci_class[:2]}sc{pci_class[2:4]}i{pci_class[4:]}"
    host.tree.file(f"{base}/modalias", f"pci:v0000{vendor}d0000{device}sv00000000sd00000000{kind}")
    host.tree.file(f"{base}/revision", "0x00")
    host.tree.file(f"{base}/irq", "0")
    cpus = {node.id: node.cpus for node in topology.nodes}.get(int(read("numa_node")))
    shown = cpus if cpus is not None else tuple(topology.node_of_cpu())
    host.tree.file(f"{base}/local_cpulist", ",".join(map(str, sorted(shown))))
    interfaces = host.tree.path(f"{base}/net")
    for name in os.listdir(interfaces) if interfaces.is_dir() else ():
        host.tree.file(f"{base}/net/{name}/operstate", "up")
        host.tree.link(f"sys/class/net/{name}", f"{base}/net/{name}")


def _link_drm(host: FakeHost, address: str) -> None:
    base = host.tree.pci(address)
    folder = host.tree.path(f"{base}/drm")
    for name in os.listdir(folder) if folder.is_dir() else ():
        minor = int(name.removeprefix("card").removeprefix("renderD"))
        host.tree.link(f"{base}/drm/{name}/device", base)
        host.tree.link(f"sys/class/drm/{name}", f"{base}/drm/{name}")
        host.tree.link(f"sys/dev/char/{DRM_MAJOR}:{minor}", f"{base}/drm/{name}")
        _node(host.tree.path(f"dev/dri/{name}"), DRM_MAJOR, minor)


def _link_kfd(host: FakeHost) -> None:
    tree = host.tree
    nodes = sorted(os.listdir(tree.path(_KFD_NODES)), key=int)
    for node in nodes:
        properties = tree.path(f"{_KFD_NODES}/{node}/properties")
        properties.write_text(
            f"{properties.read_text().rstrip()}\nsimd_count 440\ngfx_target_version 90402\n"
        )
        for number, other in enumerate(one for one in nodes if one != node):
            text = _lines({"type": _XGMI, "node_from": node, "node_to": other, "weight": 15})
            tree.file(f"{_KFD_NODES}/{node}/io_links/{number}/properties", text)
    _node(tree.path("dev/kfd"), KFD_MAJOR, 0)


def set_amd_links(root: Path, *, xgmi: Collection[tuple[int, int]]) -> None:
    """Link only these pairs of AMD's GPUs, numbered from 0, by XGMI. All other links become PCIe."""
    gpus = sorted(os.listdir(root / _KFD_NODES), key=int)[-2 * GPUS_PER_NODE :]
    linked = [{gpus[one], gpus[other]} for one, other in xgmi]
    for file in (root / _KFD_NODES).glob("*/io_links/*/properties"):
        values = dict(line.split() for line in file.read_text().splitlines())
        if {values["node_from"], values["node_to"]} not in linked:
            file.write_text(_lines(values | {"type": _PCIE}))
    hive_of = {gpu: hive for hive, pair in enumerate(xgmi, start=1) for gpu in pair}
    for gpu, file in enumerate(sorted(root.glob("sys/bus/pci/devices/*/xgmi_hive_info/xgmi_hive_id"))):
        if gpu in hive_of:
            file.write_text(str(hive_of[gpu]))
        else:
            file.unlink()


def _lines(values: Mapping[str, object]) -> str:
    return "\n".join(f"{key} {value}" for key, value in values.items())


def _node(path: Path, major: int, minor: int) -> None:
    """Create a character device, replacing any file at that path."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    os.mknod(path, 0o666 | stat.S_IFCHR, os.makedev(major, minor))
