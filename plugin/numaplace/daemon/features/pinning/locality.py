"""Measures where containers have their memory, for their placement and for reports."""

import asyncio
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from numaplace.adapters.host.container_cgroup import cgroup_of, read_memory_by_node
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri.values import Container, Pod
from numaplace.api.nri import DegradedContainer
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.pod import PodUid
from numaplace.core.pinning.degraded import Degraded
from numaplace.core.pinning.late import LOCAL_PERCENT, BytesByNode, local_percent
from numaplace.daemon.features.pinning.report import PinnedContainer
from numaplace.daemon.features.pinning.specs import SHARES_PER_CPU
from numaplace.util.threads import in_thread

READ_SECONDS = 0.3
"""A pod whose memory is not read in this time is placed without regard to it."""

Names = tuple[str, str, str]
"""A container's namespace, pod and name."""
LocalPercents = Mapping[Names, int | None]


async def memory_of_unpinned(
    found: Iterable[tuple[Pod, Container]], *, sysfs: Path
) -> Mapping[PodUid, BytesByNode]:
    """Return each pod's memory in the containers that request whole CPUs, and do not run on as many."""
    wanted = []
    for pod, one in found:
        cpus, fraction = divmod(one.resources.cpu_shares, SHARES_PER_CPU)
        if one.cgroups_path and not fraction and cpus != len(parse_cpulist(one.resources.cpus)):
            wanted.append((PodUid(pod.uid), one.cgroups_path))
    memory: dict[PodUid, Counter[int]] = {}

    def read() -> None:
        for uid, path in wanted:
            memory[uid] = memory.get(uid, Counter()) + read_memory_by_node(sysfs, cgroup_of(path))

    if wanted:
        with suppress(TimeoutError):
            async with asyncio.timeout(READ_SECONDS):
                await in_thread(read, name="memory of containers")
    return memory.copy()


def read_local_percents(containers: Iterable[PinnedContainer], *, sysfs: Path) -> LocalPercents:
    """Return the share of each container's memory that is beside its CPUs. This blocks."""
    return {
        one.names: local_percent(read_memory_by_node(sysfs, cgroup_of(one.measured_in)), nodes_of(one.mask))
        for one in containers
    }


def late_containers(degraded: Iterable[DegradedContainer]) -> set[Names]:
    return {(one.namespace, one.pod, one.container) for one in degraded if one.reason == Degraded.LATE}


def still_degraded(
    degraded: Collection[DegradedContainer], percents: LocalPercents
) -> tuple[DegradedContainer, ...]:
    """Omit the late containers whose memory is local. Both ``/nri`` and the metric report the result."""
    found = []
    for one in degraded:
        percent = percents.get((one.namespace, one.pod, one.container))
        if one.reason != Degraded.LATE or percent is None:
            found.append(one)
        elif percent < LOCAL_PERCENT:
            found.append(replace(one, message=f"was pinned late, and only {percent}% of its memory is local"))
    return tuple(found)
