"""Between messages and values. Messages of pods and containers are made by the fake runtime only."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from numaplace.nri.api import nri_pb2 as pb
from numaplace.nri.values import Adjustment, Container, Created, Pod, Resources, Update


def pod_of(message: pb.PodSandbox) -> Pod:
    return Pod(
        id=message.id,
        namespace=message.namespace,
        name=message.name,
        uid=message.uid,
        annotations=dict(message.annotations),
        cgroup_parent=message.linux.cgroup_parent,
        cpu_shares=message.linux.pod_resources.cpu.shares.value,
    )


def container_of(message: pb.Container) -> Container:
    return Container(
        id=message.id,
        pod_id=message.pod_sandbox_id,
        name=message.name,
        state=message.state,
        annotations=dict(message.annotations),
        resources=resources_of(message.linux.resources),
        cgroups_path=message.linux.cgroups_path,
    )


def resources_of(message: pb.LinuxResources) -> Resources:
    cpu = message.cpu
    return Resources(
        cpu_shares=cpu.shares.value,
        cpu_quota=cpu.quota.value,
        cpu_period=cpu.period.value,
        memory_limit_bytes=message.memory.limit.value,
        cpus=cpu.cpus,
        mems=cpu.mems,
        hugepages={pages.page_size: pages.limit for pages in message.hugepage_limits if pages.limit},
    )


def created_message(created: Created) -> pb.CreateContainerResponse:
    adjustment = created.adjustment
    message = pb.CreateContainerResponse()
    _add_updates(message, created.updates)
    if adjustment.cpus or adjustment.mems or adjustment.cpu_quota:
        message.adjust.linux.resources.cpu.CopyFrom(_cpu_message(adjustment))
    if adjustment.annotations:
        message.adjust.annotations.update(adjustment.annotations)
    return message


def update_messages(updates: Iterable[Update]) -> Sequence[pb.ContainerUpdate]:
    message = pb.UpdatesResponse()
    _add_updates(message, updates)
    return message.update


def _add_updates(message: pb.CreateContainerResponse | pb.UpdatesResponse, updates: Iterable[Update]) -> None:
    """Hundreds of containers get the same pool, so each distinct change is encoded once."""
    encoded: dict[tuple[str, str, int], bytes] = {}
    add = message.update.add
    for update in updates:
        change = (update.cpus, update.mems, update.cpu_quota)
        if change not in encoded:
            linux = pb.LinuxContainerUpdate(resources=pb.LinuxResources(cpu=_cpu_message(update)))
            encoded[change] = pb.ContainerUpdate(linux=linux, ignore_failure=True).SerializeToString()
        added = add()
        added.MergeFromString(encoded[change])
        added.container_id = update.container_id


def _cpu_message(change: Adjustment | Update) -> pb.LinuxCPU:
    quota = pb.OptionalInt64(value=change.cpu_quota) if change.cpu_quota else None
    return pb.LinuxCPU(cpus=change.cpus, mems=change.mems, quota=quota)


def pod_message(pod: Pod) -> pb.PodSandbox:
    return pb.PodSandbox(
        id=pod.id,
        name=pod.name,
        uid=pod.uid,
        namespace=pod.namespace,
        annotations=pod.annotations,
        linux=pb.LinuxPodSandbox(
            cgroup_parent=pod.cgroup_parent,
            pod_resources=resources_message(Resources(pod.cpu_shares)) if pod.cpu_shares else None,
        ),
    )


def container_message(container: Container) -> pb.Container:
    return pb.Container(
        id=container.id,
        pod_sandbox_id=container.pod_id,
        name=container.name,
        state=container.state,
        annotations=container.annotations,
        linux=pb.LinuxContainer(
            resources=resources_message(container.resources), cgroups_path=container.cgroups_path
        ),
    )


def resources_message(resources: Resources) -> pb.LinuxResources:
    return pb.LinuxResources(
        memory=pb.LinuxMemory(limit=pb.OptionalInt64(value=resources.memory_limit_bytes)),
        cpu=pb.LinuxCPU(
            shares=pb.OptionalUInt64(value=resources.cpu_shares),
            quota=pb.OptionalInt64(value=resources.cpu_quota),
            period=pb.OptionalUInt64(value=resources.cpu_period),
            cpus=resources.cpus,
            mems=resources.mems,
        ),
        hugepage_limits=[
            pb.HugepageLimit(page_size=size, limit=limit) for size, limit in resources.hugepages.items()
        ],
    )


def adjustment_of(message: pb.ContainerAdjustment) -> Adjustment:
    cpu = message.linux.resources.cpu
    return Adjustment(cpu.cpus, cpu.mems, dict(message.annotations), cpu.quota.value)


def updates_of(messages: Iterable[pb.ContainerUpdate]) -> tuple[Update, ...]:
    changes = ((message.container_id, message.linux.resources.cpu) for message in messages)
    return tuple(Update(id_, cpu.cpus, cpu.mems, cpu.quota.value) for id_, cpu in changes)
