"""Reads hwloc's XML, as ``lstopo --of xml`` writes it in versions 1 to 3.

The file is a tree of ``object`` elements. Objects with CPUs have the masks ``cpuset`` and ``nodeset``. A PCI
host bridge is a child of the nearest such object, for example a CPU package. Further bridges and the devices
are nested below the host bridge, as in sysfs.
"""

import re
from collections.abc import Iterator
from itertools import product
from xml.etree.ElementTree import Element

from numaplace.adapters.host.places import kind_of_class
from numaplace.config.yamlfile.kinds import integer, matching
from numaplace.config.yamlfile.names import PCI_ADDRESS
from numaplace.core.model.mask import MAX_NODE
from numaplace.core.model.names import MEMORY, ResourceName
from numaplace.core.model.pci import DeviceKind, PciPath
from numaplace.core.model.quantity import binary_text
from numaplace.core.model.ranges import ranges
from numaplace.simulate.scenario.records import CpuGroups, NumaNode
from numaplace.simulate.topology.attributes import MASK, attribute
from numaplace.simulate.topology.hardware import Hardware, PciDevice, TopologyError, invalid
from numaplace.simulate.topology.switch_ports import manages_switches

_NUMBER = integer(0, 2**63 - 1)
_PCI_TYPE = matching(
    r"[0-9a-fA-F]{4} \[[0-9a-fA-F]{4}:.*", "a class and ids, such as 0302 [10de:2330] [10de:16c1] a1"
)
_BUSES = matching(r"[0-9a-fA-F]{4,8}:\[[0-9a-fA-F]{2}-[0-9a-fA-F]{2}\]", "buses such as 0000:[10-1f]")
_INFINIBAND_CLASSES = ("0207", "0c06")
_OPENFABRICS_TYPE, _OPENFABRICS_BIT = 3, 1 << 5
"""The ``osdev_type`` of an RDMA device. It is a number in hwloc 1 and 2, and one bit of a mask in hwloc 3."""
_MAX_BASE_PAGE_BYTES = 64 << 10
_TWO_LANES = "3.9"
"""A PCIe 4 link with two lanes has a ``pci_link_speed`` (in GB/s) that starts with these characters.

The file does not state the number of lanes, so it is inferred from the speed.
"""


def read_lstopo(topology: Element, *, source: str) -> Hardware:
    """Return the machine of a ``topology`` element. Raises ``TopologyError``."""
    return _Reader(topology, source).hardware()


class _Reader:
    def __init__(self, topology: Element, source: str) -> None:
        self._topology = topology
        self._source = source

    def hardware(self) -> Hardware:
        every = list(self._numa_nodes())
        nodes = tuple(node for node in every if node.cpus and node.id <= MAX_NODE)
        if not nodes:
            problem = f'{self._source}: has no CPUs: expected an <object type="NUMANode"> with a cpuset'
            raise TopologyError((problem,))
        ids = frozenset(node.id for node in nodes)
        notes = []
        if ignored := ranges(node.id for node in every if node.id not in ids):
            notes.append(f"Ignoring NUMA nodes without CPUs or with an id above {MAX_NODE}: {ignored}.")
        return Hardware(
            nodes,
            tuple(self._devices(self._topology, (), local=ids)),
            tuple(notes),
            self._distances(),
            self._cpu_groups(frozenset(cpu for node in nodes for cpu in node.cpus)),
        )

    def _objects(self, *types: str) -> list[Element]:
        return [element for element in self._topology.iter("object") if element.get("type") in types]

    def _number(self, element: Element, name: str) -> int:
        return attribute(element, name, _NUMBER, source=self._source, default="0")

    def _cpus(self, element: Element) -> frozenset[int]:
        return attribute(element, "cpuset", MASK, source=self._source)

    def _numa_nodes(self) -> Iterator[NumaNode]:
        """Yield the NUMA nodes by id.

        For a NUMA node that has only HBM, CXL or GPU memory, hwloc lists the CPUs that are near it. Linux has
        each CPU on one node only, and gives the nodes with CPUs the lowest ids. So each CPU is assigned to
        the first node that lists it.
        """
        # On a machine with a single NUMA node, hwloc 1 writes no NUMANode object.
        elements = self._objects("NUMANode") or self._objects("Machine")
        taken: frozenset[int] = frozenset()
        for element in sorted(elements, key=lambda element: self._number(element, "os_index")):
            cpus = self._cpus(element) - taken
            taken |= cpus
            yield NumaNode(self._number(element, "os_index"), cpus, dict(self._sizes(element)))

    def _sizes(self, node: Element) -> Iterator[tuple[ResourceName, int]]:
        if memory_bytes := self._number(node, "local_memory"):
            yield MEMORY, memory_bytes
            for pages in node.findall("page_type"):
                page_bytes, count = self._number(pages, "size"), self._number(pages, "count")
                if count and page_bytes > _MAX_BASE_PAGE_BYTES:
                    yield ResourceName(f"hugepages-{binary_text(page_bytes)}"), count * page_bytes

    def _cpu_groups(self, cpus: frozenset[int]) -> CpuGroups:
        def groups(*types: str) -> list[frozenset[int]]:
            return [own for element in self._objects(*types) if (own := self._cpus(element) & cpus)]

        sockets = groups("Package", "Socket")
        return CpuGroups(
            sockets=dict(enumerate(sockets)) if sum(map(len, sockets)) == len(cpus) else {},
            uncore_caches=dict(enumerate(groups("L3Cache"))),
            cores=tuple(siblings for siblings in groups("Core") if len(siblings) > 1),
        )

    def _distances(self) -> dict[tuple[int, int], int]:
        """Return the kernel's NUMA distances, from the matrix ``NUMALatency``. Other matrices are ignored."""
        for matrix in self._topology.findall("distances2[@type='NUMANode'][@indexing='os']"):
            if matrix.get("name", "NUMALatency") != "NUMALatency":
                continue
            ids, values = self._numbers(matrix, "indexes"), self._numbers(matrix, "u64values")
            if len(values) != len(ids) ** 2:
                problem = f"{self._source}: <distances2>: has {len(values)} values: expected {len(ids) ** 2}"
                raise TopologyError((problem,))
            return dict(zip(product(ids, ids), values, strict=True))
        return {}

    def _numbers(self, matrix: Element, tag: str) -> list[int]:
        words = [*(element.text or "").split() for element in matrix.findall(tag)]
        for word in words:
            if not re.fullmatch("[0-9]{1,20}", word):
                raise invalid(f"{self._source}: <distances2>: <{tag}>", word, expected="a whole number")
        return list(map(int, words))

    def _devices(self, parent: Element, above: PciPath, *, local: frozenset[int]) -> Iterator[PciDevice]:
        """Yield the GPUs and NICs below ``parent``.

        ``above`` is the parent's PCI path, and ``local`` has the NUMA nodes that are local to it.
        """
        if "nodeset" in parent.attrib:
            nodes = attribute(parent, "nodeset", MASK, source=self._source)
            local &= nodes
        for element in parent.findall("object"):
            path = (*above, *self._pci_name(element))
            if element.get("type") != "PCIDev":
                yield from self._devices(element, path, local=local)
                continue
            pci_type = attribute(element, "pci_type", _PCI_TYPE, source=self._source)
            pci_class, vendor, *other_ids = re.findall("[0-9a-f]{4}", pci_type.lower())
            if (kind := kind_of_class(pci_class, vendor)) is not DeviceKind.OTHER:
                rdma = pci_class in _INFINIBAND_CLASSES or any(map(self._is_rdma, element.findall("object")))
                has_two_lanes = element.get("pci_link_speed", "").startswith(_TWO_LANES)
                manages = manages_switches((vendor, *other_ids), has_two_lanes=has_two_lanes)
                yield PciDevice(kind, path, min(local) if len(local) == 1 else None, vendor, rdma, manages)

    def _pci_name(self, element: Element) -> PciPath:
        """Return the object's part of a PCI path as sysfs names it; nothing for other objects."""
        if "pci_busid" in element.attrib or element.get("type") == "PCIDev":
            return (attribute(element, "pci_busid", PCI_ADDRESS, source=self._source).lower(),)
        if "bridge_pci" in element.attrib:
            buses = attribute(element, "bridge_pci", _BUSES, source=self._source).lower()
            return ("pci" + buses.replace("[", "").partition("-")[0],)
        return ()

    def _is_rdma(self, os_device: Element) -> bool:
        os_type = self._number(os_device, "osdev_type")
        if self._topology.get("version", "1").startswith(("1", "2")):
            return os_type == _OPENFABRICS_TYPE
        return bool(os_type & _OPENFABRICS_BIT)
