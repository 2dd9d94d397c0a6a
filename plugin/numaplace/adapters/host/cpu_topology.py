"""Reads the sockets, cores and last-level caches of the host's CPUs, as the kubelet gets them from cAdvisor.

This reimplements cAdvisor's ``utils/sysinfo`` (``GetNodesInfo``, ``getCoresInfo``, ``addCacheInfo``) and
``machine`` (``GetSockets``), and the kubelet's ``cpumanager/topology`` (``Discover``). This module copies
their quirks. To predict the kubelet's decisions, numaplace needs the kubelet's view of the machine, even
where that view is wrong.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from numaplace.adapters.host.files import exists, names_in, read_int, read_text
from numaplace.adapters.host.host import parse_cpulist
from numaplace.core.managers.cpu.topology import CpuDetail, CpuTopology
from numaplace.util.errors import InputError

_NODE = re.compile(r"node(\d+)", re.ASCII)
_CPU = re.compile(r"cpu(\d+)", re.ASCII)
_PHYSICAL_ID = re.compile(r"^physical id\s*:\s*([0-9]+)$", re.ASCII | re.MULTILINE)
_SIZE = re.compile(r"\d+K", re.ASCII)
_SHARED_LEVEL = 3


class _InvalidSysfsError(Exception):
    """A sysfs file has content that makes cAdvisor fail. A kubelet does not start on such a machine."""


@dataclass(slots=True)
class _Core:
    socket: int
    threads: list[int] = field(default_factory=list)
    uncore_cache: int | None = None


@dataclass(frozen=True, slots=True)
class _Cache:
    id: int
    level: int
    cpus: int


def read_cpu_topology(sysfs: Path, *, procfs: Path | None = None) -> CpuTopology | None:
    """Return the topology of the online CPUs; ``None`` if a kubelet would find none. Never raises.

    If ``sysfs`` has no NUMA nodes, each socket counts as a NUMA node, as it does for the kubelet. The number
    of sockets comes from ``cpuinfo`` in ``procfs`` if that file has socket ids, and otherwise from ``sysfs``.
    """
    system = sysfs / "devices/system"
    cpuinfo = "" if procfs is None else read_text(procfs / "cpuinfo")
    try:
        nodes = _cores_by_node(system)
        details = {
            cpu: CpuDetail(
                numa=node,
                socket=core.socket,
                core=min(core.threads),
                uncore_cache=core.socket if core.uncore_cache is None else core.uncore_cache,
            )
            for node, cores in nodes.items()
            for core in cores
            for cpu in core.threads
        }
        return CpuTopology.of(
            details,
            num_cpus=_count_cpus(system, nodes),
            num_cores=sum(map(len, nodes.values())),
            num_sockets=len(set(_PHYSICAL_ID.findall(cpuinfo))) or _count_sockets(system / "cpu"),
        )
    except _InvalidSysfsError, InputError, ValueError:  # ValueError: a NUMA node id is too high for a mask
        return None


def _count_cpus(system: Path, nodes: Mapping[int, Sequence[_Core]]) -> int:
    """Return the number of CPUs. If the kernel shows no NUMA nodes, offline CPUs are counted too."""
    if any(_numbered(_NODE, system / "node")):
        return sum(len(core.threads) for cores in nodes.values() for core in cores)
    return sum(1 for _ in _numbered(_CPU, system / "cpu"))


def _cores_by_node(system: Path) -> dict[int, list[_Core]]:
    """Return the cores of each NUMA node, or of each socket where the kernel shows no NUMA nodes."""
    cpus_by_node = {node: list(_numbered(_CPU, path)) for node, path in _numbered(_NODE, system / "node")}
    if not cpus_by_node:
        for cpu, path in _numbered(_CPU, system / "cpu"):
            socket = _topology(path, "physical_package_id")
            if socket is not None:
                cpus_by_node.setdefault(socket, []).append((cpu, path))
    is_online = _Online(system / "cpu")
    nodes = {}
    for node, cpus in cpus_by_node.items():
        nodes[node] = _cores((cpu, path) for cpu, path in cpus if is_online(cpu))
        _add_caches(system / "cpu", nodes[node])
    return nodes


def _cores(cpus: Iterable[tuple[int, Path]]) -> list[_Core]:
    """Group the CPUs of one NUMA node into cores. A core's threads share their core id and socket id."""
    cores: dict[tuple[int, int], _Core] = {}
    for cpu, path in cpus:
        core_id = _topology(path, "core_id")
        socket = None if core_id is None else _topology(path, "physical_package_id")
        if core_id is not None and socket is not None:
            cores.setdefault((core_id, socket), _Core(socket)).threads.append(cpu)
    return list(cores.values())


def _topology(cpu: Path, name: str) -> int | None:
    path = cpu / "topology" / name
    if not exists(path):
        return None
    number = read_int(path)
    if number is None:
        raise _InvalidSysfsError(path)
    return number


def _add_caches(cpus: Path, cores: list[_Core]) -> None:
    """Set each core's uncore cache, which is an L3 or higher cache that only part of the NUMA node shares.

    A cache of the whole NUMA node does not count. If a core's caches cannot be read, that core and all later
    ones get no uncore cache.
    """
    for core in cores:
        caches = _caches(cpus / f"cpu{core.threads[0]}/cache")
        if caches is None:
            return
        threads_of_node = len(cores) * len(core.threads)
        shared = (one.id for one in caches if one.level >= _SHARED_LEVEL and one.cpus != threads_of_node)
        core.uncore_cache = next(shared, None)


def _caches(directory: Path) -> list[_Cache] | None:
    if not exists(directory):
        return None
    caches = []
    for name in (name for name in names_in(directory) if name.startswith("index")):
        id_, level = read_int(directory / name / "id"), read_int(directory / name / "level")
        masks = read_text(directory / name / "shared_cpu_map").split(",")
        if id_ is None or level is None or not _SIZE.match(read_text(directory / name / "size")):
            return None
        try:
            cpus = sum(int(mask, 16).bit_count() for mask in masks)
        except ValueError:
            return None
        caches.append(_Cache(id_, level, cpus))
    return caches


def _count_sockets(cpus: Path) -> int:
    """Return how many different socket ids the online CPUs have. A missing id counts as socket 0."""
    is_online = _Online(cpus)
    return len(
        {
            read_text(path / "topology/physical_package_id") or "0"
            for cpu, path in _numbered(_CPU, cpus)
            if is_online(cpu)
        }
    )


class _Online:
    """Tests whether a CPU is online. On a kernel without CPU hotplug, all CPUs are."""

    def __init__(self, cpus: Path) -> None:
        self._all = not exists(cpus / "online")
        self._online = parse_cpulist(read_text(cpus / "online"))

    def __call__(self, cpu: int) -> bool:
        return self._all or cpu in self._online


def _numbered(pattern: re.Pattern[str], directory: Path) -> Iterator[tuple[int, Path]]:
    """Yield the number and path of each matching entry, sorted by name, as cAdvisor reads them."""
    for name in names_in(directory):
        match = pattern.fullmatch(name)
        if match:
            yield int(match[1]), directory / name
