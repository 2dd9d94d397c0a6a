"""Reads the state files of the kubelet's CPU and memory managers, and checks them as a starting kubelet does.

This follows kubelet v1.37.2: ``restoreState`` of both managers, and ``validateState`` of their static
policies. The only checksum that is verified is ``dataChecksum``, because the older checksums depend on each
release's Go types.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import msgspec

from numaplace.adapters.host.files import exists
from numaplace.config.yamlfile.files import read_regular
from numaplace.config.yamlfile.names import parse_cpu_list
from numaplace.core.managers.cpu.policy import CpuPolicy
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.memory.machine import MachineMemory
from numaplace.core.model.names import ResourceName
from numaplace.core.model.ranges import ranges

CPU_FILE, MEMORY_FILE = "cpu_manager_state", "memory_manager_state"
_MAX_BYTES = 4 << 20


@dataclass(frozen=True, slots=True)
class StateFiles:
    """The content of the state files in the kubelet's root directory, by file name.

    If the files are not visible from here, ``hidden`` says why.
    """

    directory: Path
    contents: Mapping[str, bytes]
    hidden: str = ""


class _Envelope(msgspec.Struct, rename="camel"):
    data: str = ""
    data_checksum: int = 0


class _State(msgspec.Struct, rename="camel"):
    policy_name: str = ""


class _PodCpus(msgspec.Struct, rename="camel"):
    cpu_set: str = ""


class _CpuState(_State, rename="camel"):
    default_cpu_set: str = ""
    entries: dict[str, dict[str, str]] | None = None
    pod_entries: dict[str, _PodCpus] | None = None


class _Table(msgspec.Struct, rename="camel"):
    total: int = 0
    system_reserved: int = 0
    allocatable: int = 0
    free: int = 0


class _Node(msgspec.Struct, rename="camel"):
    number_of_assignments: int = 0
    memory_map: dict[ResourceName, _Table] = {}
    cells: list[int] = []


class _Block(msgspec.Struct, rename="camel"):
    numa_affinity: tuple[int, ...]
    type: ResourceName
    size: int = 0


class _MemoryState(_State, rename="camel"):
    machine_state: dict[int, _Node] | None = None
    entries: dict[str, dict[str, list[_Block]]] | None = None
    pod_entries: dict[str, object] | None = None


def read_state_files(directory: Path, *, host_root: Path) -> StateFiles:
    """Read the state files in ``directory``, or else at the same path below ``host_root``."""
    hidden = f"{directory} is not the kubelet's root directory, or is not mounted"
    for base in (directory, host_root / directory.relative_to(directory.anchor)):
        contents = {}
        for name in (CPU_FILE, MEMORY_FILE):
            try:
                contents[name] = read_regular(base / name, max_bytes=_MAX_BYTES)
            except FileNotFoundError:
                continue
            except OSError as error:
                if base == directory:
                    return StateFiles(directory, {}, f"{base / name} cannot be read: {error.strerror}")
        # If there are no state files, the subdirectory ``pods`` shows whether this is the kubelet's real root
        # directory. A container sees only the subdirectories that are mounted into it, and ``pods`` is never
        # among them.
        if contents or exists(base / "pods"):
            return StateFiles(directory, contents)
    return StateFiles(directory, {}, hidden)


def cpu_state_problem(content: bytes, name: str, policy: CpuPolicy | None) -> str:
    """Return why the kubelet rejects the CPU manager's state file, or an empty string.

    ``name`` is the configured policy's name. If ``policy`` is ``None``, the CPUs in the file are not checked.
    """
    try:
        state = _decode(content, _CpuState, policy=name)
        shared = _cpus(state.default_cpu_set)
        held = [_cpus(text) for pod in (state.entries or {}).values() for text in pod.values()]
        of_pods = [_cpus(pod.cpu_set) for pod in (state.pod_entries or {}).values()]
    except ValueError as error:
        return str(error)
    if not isinstance(policy, StaticCpuPolicy):
        return ""
    if not shared:
        return "it has exclusive CPUs but no shared ones" if state.entries else ""
    if policy.options.strict_reservation and policy.reserved & shared:
        return f"it shares CPUs {ranges(policy.reserved & shared)}, which strict-cpu-reservation reserves"
    if not policy.options.strict_reservation and policy.reserved - shared:
        return f"the reserved CPUs {ranges(policy.reserved - shared)} are not among its shared CPUs"
    if twice := shared & frozenset[int]().union(*held):
        return f"it has CPUs {ranges(twice)} both as shared and as exclusive"
    stored, available = shared.union(*held, *of_pods), policy.initial_state().default
    if stored != available:
        return f"it has CPUs {ranges(stored)}, but {ranges(available)} are available now"
    return ""


def memory_state_problem(content: bytes, name: str, machine: MachineMemory | None) -> str:
    """Return why the kubelet rejects the memory manager's state file, or an empty string.

    ``name`` is the configured policy's name. If ``machine`` is ``None``, the amounts in the file are not
    checked.
    """
    try:
        state = _decode(content, _MemoryState, policy=name)
    except ValueError as error:
        return str(error)
    if machine is None:
        return ""
    if not state.machine_state:
        return "it has assignments but no NUMA nodes" if state.entries else ""
    problem = next(_hardware_mismatches(state.machine_state, machine), "")
    if problem or state.pod_entries:  # Pod-level assignments are not modelled.
        return problem
    blocks = (block for pod in (state.entries or {}).values() for held in pod.values() for block in held)
    return next(_assignment_mismatches(state.machine_state, machine, blocks), "")


def _hardware_mismatches(stored: Mapping[int, _Node], machine: MachineMemory) -> Iterator[str]:
    if stored.keys() != machine.nodes.keys():
        yield f"it has NUMA nodes {ranges(stored)}, but the machine has {ranges(machine.nodes)}"
        return
    for id_, node in sorted(stored.items()):
        tables = machine.nodes[id_].tables
        if node.memory_map.keys() != tables.keys():
            other = ", ".join(sorted(node.memory_map.keys() ^ tables.keys()))
            yield f"its memory types of NUMA node {id_} differ from the machine's: {other}"
            continue
        # Sort by name, so that hugepages come before memory. A change of hugepages also changes the
        # allocatable memory, and the cause should be reported first.
        for type_, table in sorted(tables.items()):
            was = node.memory_map[type_]
            for what, before, now in (
                ("total", was.total, table.total),
                ("reserved", was.system_reserved, table.system_reserved),
                ("allocatable", was.allocatable, table.allocatable),
            ):
                if before != now:
                    yield f"{what} {type_} of NUMA node {id_} is {before} bytes in it, but {now} now"


def _assignment_mismatches(
    stored: Mapping[int, _Node], machine: MachineMemory, blocks: Iterable[_Block]
) -> Iterator[str]:
    for block in blocks:
        if any(id_ not in stored or block.type not in stored[id_].memory_map for id_ in block.numa_affinity):
            yield f"it assigns {block.type} of NUMA nodes {ranges(block.numa_affinity)}, which does not exist"
            return
        machine = machine.assign(block.numa_affinity, block.type, size_bytes=block.size)
    for id_, node in sorted(stored.items()):
        expected = machine.nodes[id_]
        same = (node.number_of_assignments, sorted(node.cells)) == (
            expected.assignments,
            sorted(expected.cells),
        )
        if not same or any(
            sum(stored[cell].memory_map.get(type_, _Table()).free for cell in node.cells)
            != sum(machine.nodes[cell].table(type_).free for cell in node.cells)
            for type_ in node.memory_map
        ):
            yield f"its assignments do not add up to its totals of NUMA node {id_}"


def _decode[S: _State](content: bytes, type_: type[S], *, policy: str) -> S:
    """Return the state; raise ``ValueError`` if it is corrupt or was written under another policy."""
    try:
        envelope = msgspec.json.decode(content, type=_Envelope)
        state = msgspec.json.decode(envelope.data or content, type=type_)
    except (ValueError, msgspec.MsgspecError, RecursionError) as error:
        raise ValueError(f"it is corrupt: {error}" if content.strip() else "it is empty") from error
    if envelope.data and envelope.data_checksum != _checksum(envelope.data):
        raise ValueError("it is corrupt or was edited: dataChecksum does not match")
    if state.policy_name != policy:
        raise ValueError(
            f'it was written under policy "{state.policy_name}", and the policy is "{policy}" now'
        )
    return state


def _checksum(text: str) -> int:
    """Return ``checksum.New`` of a Go string: FNV-1a over its type and value."""
    value = 0x811C9DC5
    for byte in f"(string){text}".encode():
        value = (value ^ byte) * 0x01000193 & 0xFFFFFFFF
    return value


def _cpus(text: str) -> frozenset[int]:
    try:
        return parse_cpu_list(text)
    except ValueError:
        raise ValueError(f"it is corrupt: {text!r} is not a list of CPUs") from None
