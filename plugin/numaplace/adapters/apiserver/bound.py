"""Keeps the facts about each pod of this node that are needed to compute the pod fingerprint.

The *pod fingerprint* is a hash of the node's pods, and is published in the node's NodeResourceTopology object
(``core.state.pods_fingerprint``). A scheduler computes the same hash, to check which pods the object accounts
for. The scheduler counts every pod that has begun to run and still exists, even if the pod has terminated.
"""

from dataclasses import dataclass

from numaplace.adapters.apiserver.objects import KnownPod
from numaplace.core.model.pod import PodUid
from numaplace.core.state.pods_fingerprint import UNREADABLE, ExclusiveRequests, exclusive_requests


@dataclass(frozen=True, slots=True)
class BoundPod:
    """A pod that is bound to the node, with its requests for exclusive CPUs, memory and devices.

    ``pending`` is true while the pod is in the phase Pending.
    """

    uid: PodUid
    pending: bool
    exclusive: ExclusiveRequests


def bound_pod(known: KnownPod, before: BoundPod | None) -> BoundPod:
    """Convert a pod to a ``BoundPod``.

    If ``before`` is an earlier version of the same pod, its requests are reused, and the spec is not parsed
    again.
    """
    if before is not None and before.uid == known.uid:
        return BoundPod(known.uid, known.pending, before.exclusive)
    pod = known.read()
    exclusive = UNREADABLE if pod is None else exclusive_requests(pod, guaranteed=known.guaranteed)
    return BoundPod(known.uid, known.pending, exclusive)
