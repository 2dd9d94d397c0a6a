"""Finds the terminating pods beside which a new connection to the container runtime would stall the node.

containerd synchronizes a new NRI plugin only when no CRI call is in progress, and admits no further call
meanwhile (``BlockPluginSync``, since 1.7.26 and 2.0.3). StopContainer lasts until the container has exited.
So if numaplace connects while a database needs 80 seconds to stop, no other container of the node starts or
stops for 80 seconds.

The remedy is to delay the handover, because the old daemon then keeps its connection. To delay only the new
connection would leave new containers on other pods' exclusive CPUs. CRI-O 1.34 has no such lock, but a daemon
learns the runtime's name only by connecting.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping

from numaplace.adapters.apiserver.objects import Termination
from numaplace.adapters.nri.values import Pod
from numaplace.core.model.names import PodKey
from numaplace.core.state.attribution import Specs
from numaplace.daemon.features.pinning.specs import is_static, known_spec

SHORT_GRACE_SECONDS = 30
"""Kubernetes' default grace period. On a busy node, some pod with that period is always terminating."""


def slow_stops(terminating: Mapping[PodKey, Termination], *, now_seconds: float) -> str:
    """Describe the pods that terminate with a long grace period; return an empty string if there are none.

    ``now_seconds`` is Unix time. The whole grace period counts, not its remainder, so that a pod causes no
    stall in its last 30 seconds. After its deadline, a pod no longer counts: the runtime has killed its
    containers, but a volume or finalizer can keep the pod for any time.
    """
    slow = [
        (one.until_seconds, key)
        for key, one in terminating.items()
        if one.grace_seconds > SHORT_GRACE_SECONDS and one.until_seconds > now_seconds
    ]
    if not slow:
        return ""
    until_seconds, (namespace, name) = max(slow)
    pods = f"pod {namespace}/{name} " + (f"and {len(slow) - 1} more are" if len(slow) > 1 else "is")
    return f"{pods} terminating, for at most {math.ceil(until_seconds - now_seconds)} more seconds"


def has_vanished_pod(running: Iterable[Pod], announced: Specs) -> bool:
    """Return whether a pod with a running container is not among the API server's active pods.

    A pod that is deleted with ``--force`` vanishes at once, while its containers may be stopping for their
    whole grace period. A static pod need not have a mirror pod.
    """
    return any(known_spec(pod, announced) is None and not is_static(pod) for pod in running)
