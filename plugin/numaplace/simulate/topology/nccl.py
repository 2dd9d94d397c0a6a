"""Reads NCCL's XML: a cloud provider's ``NCCL_TOPO_FILE``, or the output of ``NCCL_TOPO_DUMP_FILE``.

In a virtual machine that hides the PCI tree, the daemon reads such a file as its ``host.topologyFile``. This
module gives the devices the same PCI paths as the daemon does.
"""

from xml.etree.ElementTree import Element

from numaplace.adapters.host.places import kind_of_class
from numaplace.adapters.host.topology_file import devices_below
from numaplace.config.yamlfile.kinds import integer, matching
from numaplace.config.yamlfile.names import PCI_ADDRESS
from numaplace.core.model.mask import MAX_NODE
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.text import listed
from numaplace.simulate.scenario.node import MAX_LINKS
from numaplace.simulate.scenario.records import NumaNode
from numaplace.simulate.topology.attributes import MASK, attribute
from numaplace.simulate.topology.hardware import AMD, Hardware, PciDevice, TopologyError
from numaplace.simulate.topology.switch_ports import manages_switches

_NUMA_ID = integer(-1, MAX_NODE)
"""NCCL writes -1 where the kernel knows no NUMA node."""
_LINKS = integer(0, MAX_LINKS)
_CLASS = matching(r"((0[xX])?[0-9a-fA-F]{2,6})?", "a PCI class such as 0x030200")


def read_nccl(system: Element, *, source: str) -> Hardware:
    """Return the machine of a ``system`` element. Raises ``TopologyError``."""
    notes = []
    # If NVLink connects several hosts, NCCL's dump describes all of these hosts.
    hosts = list(dict.fromkeys(cpu.get("host_hash") for cpu in system.findall("cpu")))
    if len(hosts) > 1:
        notes.append(f"The file describes {len(hosts)} hosts: using the first.")
    cpus: dict[int, frozenset[int]] = {}
    devices, classless = [], []
    links: dict[frozenset[str], int] = {}
    for cpu in system.findall("cpu"):
        if cpu.get("host_hash") != hosts[0]:
            continue
        numa = attribute(cpu, "numaid", _NUMA_ID, source=source)
        affinity = attribute(cpu, "affinity", MASK, source=source)
        cpus[numa] = affinity.union(cpus.get(numa, ()))
        for element, path in devices_below(cpu, (f"cpu{numa}",)):
            address = attribute(element, "busid", PCI_ADDRESS, source=source)
            kind = _kind(element, source)
            if kind is None:
                classless.append(address)
            elif kind is not DeviceKind.OTHER:
                # A scenario's pciPath allows no blanks.
                parts = tuple(part.replace(" ", "-") for part in path)
                node, manages = numa if numa >= 0 else None, _manages_switches(element)
                devices.append(PciDevice(kind, parts, node, _vendor(element), manages_switches=manages))
                for link in (*element.findall("gpu/nvlink"), *element.findall("gpu/xgmi")):
                    pair = frozenset((address, link.get("target", "").lower()))
                    links[pair] = attribute(link, "count", _LINKS, source=source) if link.get("count") else 1
    if not any(device.kind is DeviceKind.GPU for device in devices):
        problem = (
            f'{source}: names no GPU: expected a <pci> with class="0x03..." or a <gpu>, below a <cpu>. NCCL '
            "completes such a file on the machine: use its NCCL_TOPO_DUMP_FILE, or lstopo --of xml"
        )
        raise TopologyError((problem,))
    if classless:
        notes.append(f"Ignoring devices without a class: {listed(classless)}.")
    nodes = tuple(NumaNode(numa, cpus[numa], {}) for numa in sorted(cpus) if numa >= 0)
    notes.append(
        "On a virtual machine, numaplace needs this file as host.topologyFile to see these PCI paths."
    )
    return Hardware(nodes or (NumaNode(0, cpus[-1], {}),), tuple(devices), tuple(notes), links=links)


def _kind(pci: Element, source: str) -> DeviceKind | None:
    if pci.find("gpu") is not None:
        return DeviceKind.GPU
    if pci.find("nic") is not None:
        return DeviceKind.NIC
    pci_class = attribute(pci, "class", _CLASS, source=source).lower().removeprefix("0x")
    return kind_of_class(pci_class, _vendor(pci)) if pci_class else None


def _manages_switches(pci: Element) -> bool:
    names = ("vendor", "device", "subsystem_vendor", "subsystem_device")
    ids = [pci.get(name, "").lower().removeprefix("0x") for name in names]
    return manages_switches(ids, has_two_lanes=pci.get("link_width") == "2")


def _vendor(pci: Element) -> str:
    # RCCL, AMD's port of NCCL, writes the attribute ``gcn`` (the GPU's architecture), so a GPU with that
    # attribute is AMD's.
    implied = "" if pci.find("gpu[@gcn]") is None else AMD
    return pci.get("vendor", implied).strip().lower().removeprefix("0x")
