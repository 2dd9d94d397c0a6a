"""Finds out, before the daemon exits, whether its DaemonSet is replacing its deleted pod.

A DaemonSet with ``maxSurge`` creates the replacement as soon as the old pod has a deletion timestamp. The
replacement's daemon starts too late for a handover, but the watch shows its pod within milliseconds.
"""

import asyncio
from collections.abc import Mapping

from numaplace.adapters.apiserver.objects import Termination
from numaplace.core.model.names import PodKey
from numaplace.core.model.pod import Pod
from numaplace.daemon.apiserver.cluster import Cluster
from numaplace.util.waiting import until_set

REPLACEMENT_SECONDS = 1.0
"""How long to wait for the replacement. Every exit without one, such as a removal, takes this much longer."""


async def is_replaced(cluster: Cluster, own_pod: str) -> bool:
    """Return whether the pod of this name has a replacement on this node, or soon gets one."""
    found = asyncio.Event()

    def check() -> None:
        if _has_replacement(own_pod, cluster.specs.pods, cluster.store.terminating or {}):
            found.set()

    cluster.on_pods.add(check)
    check()
    await until_set(found, REPLACEMENT_SECONDS)
    return found.is_set()


def _has_replacement(name: str, pods: Mapping[PodKey, Pod], deleted: Mapping[PodKey, Termination]) -> bool:
    return any(
        _replaces(new, pods[old], deleted_seconds=end.until_seconds - end.grace_seconds)
        for old, end in deleted.items()
        if old[1] == name and old in pods
        for key, new in pods.items()
        if key not in deleted
    )


def _replaces(new: Pod, old: Pod, *, deleted_seconds: int) -> bool:
    # A pod that predates the deletion, or has another template, belongs to a rollout, which may be stuck.
    return (
        bool(old.controller)
        and (new.namespace, new.controller, new.revision) == (old.namespace, old.controller, old.revision)
        and new.created_seconds >= deleted_seconds
    )
