"""Finds containers' current resources when CRI-O reports outdated ones.

After its restart, CRI-O reports the resources that each container was created with, without later updates.
The current values are then read from the containers' cgroups.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path

from numaplace.adapters.host.container_cgroup import Limits, cgroup_of, read_limits
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri.values import NO_QUOTA, Container, Pod, Resources, Runtime
from numaplace.core.model.ranges import ranges
from numaplace.core.pinning.annotation import ANNOTATION, from_annotation
from numaplace.daemon.features.pinning.specs import MOST_SHARES, SHARES_PER_CPU, limit_quota
from numaplace.util.threads import in_thread

_CREATED = "io.kubernetes.cri-o.Created"
_OWN_QUOTA = "cpu-quota.crio.io"
"""With this annotation, CRI-O itself removes the CFS quota, also for a container with shared CPUs."""
_WORKLOAD = "target.workload.openshift.io/"


@dataclass(frozen=True, slots=True)
class ReportedContainers:
    """The runtime's containers, divided by how current their resources are.

    The containers in ``now`` have their current resources. For the containers in ``old``, only the resources
    that they were created with are known.
    """

    now: Sequence[Container]
    old: Sequence[Container] = ()


async def as_they_run(
    runtime: Runtime, containers: Sequence[Container], *, sysfs: Path
) -> ReportedContainers:
    """Return the containers with their current resources, from the cgroups if the runtime forgets updates."""
    if not runtime.forgets_updates:
        return ReportedContainers(containers)
    return await in_thread(partial(_read_cgroups, sysfs, containers), name="cgroups of containers")


def _read_cgroups(sysfs: Path, containers: Sequence[Container]) -> ReportedContainers:
    now, old = [], []
    for one in containers:
        limits = read_limits(sysfs, cgroup_of(one.cgroups_path))
        if limits is None:
            old.append(one)
        else:
            now.append(replace(one, resources=_with_cgroup_limits(one, limits)))
    return ReportedContainers(now, old)


def _with_cgroup_limits(container: Container, now: Limits) -> Resources:
    """Return a container's resources, updated from its cgroup.

    The kernel does not store the CPU shares exactly, so they are derived from the CPU limit. That is done
    only if the CPU request equalled the limit when the container was created. The two are then still equal,
    because a resize cannot change a pod's QoS class. If the CFS quota was removed because the container has
    exclusive CPUs, the limit is the number of those CPUs.
    """
    created = container.resources
    shares, quota, period = created.cpu_shares, now.cpu_quota, now.cpu_period
    if (limit := limit_quota(created)) and shares == _shares(limit, created.cpu_period):
        if quota:
            shares = _shares(quota, period)
        elif period and now.cpus and _OWN_QUOTA not in container.annotations:
            quota, period = NO_QUOTA, created.cpu_period
            shares = _shares(len(parse_cpulist(now.cpus)), 1)
    return replace(
        created, cpu_shares=shares, cpu_quota=quota, cpu_period=period, cpus=now.cpus, mems=now.mems
    )


def _shares(quota: int, period: int) -> int:
    return min(quota * SHARES_PER_CPU // (period or 1), MOST_SHARES)


def is_partitioned(pod: Pod) -> bool:
    """Return whether the pod requests CRI-O's workload partitioning, which puts it on reserved CPUs."""
    return any(name.startswith(_WORKLOAD) for name in pod.annotations)


def since_creation(reported: ReportedContainers) -> list[Container]:
    """Return all containers, with a guess of the exclusive CPUs wherever the cgroup is unreadable.

    If a container's cgroup is unreadable, only the CPUs that it was created with are known. It may have
    released some of them since, and newer containers may have got them. So the guess omits each CPU that
    another container is known to have now, and each CPU that a newer container was created with.
    """
    found = list(reported.now)
    taken = frozenset[int]().union(
        *(parse_cpulist(one.resources.cpus) for one in found if _had_exclusive_cpus(one))
    )
    for one in sorted(reported.old, key=_created_at, reverse=True):
        if not _had_exclusive_cpus(one):
            found.append(one)
            continue
        remaining = parse_cpulist(one.resources.cpus) - taken
        taken |= remaining
        # A container without any CPUs left loses numaplace's annotation of its CPUs, so that it is placed
        # again.
        annotations = one.annotations if remaining else {}
        found.append(
            replace(one, resources=replace(one.resources, cpus=ranges(remaining)), annotations=annotations)
        )
    return found


def _had_exclusive_cpus(container: Container) -> bool:
    """Return whether the container was created with exclusive CPUs."""
    holding = from_annotation(container.annotations.get(ANNOTATION, ""))
    return holding is not None and holding.cpu_bits != 0


def _created_at(container: Container) -> float:
    """Return the Unix time at which CRI-O created the container, or 0 if it is not annotated."""
    with suppress(ValueError):
        return datetime.fromisoformat(container.annotations.get(_CREATED, "")).timestamp()
    return 0.0
