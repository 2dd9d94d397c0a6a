"""``POST /turn``: the binding gate announces a pod before the pod is bound to the daemon's node.

If the daemon allows the pod, the pod's *turn* begins: until the kubelet has admitted it, the daemon publishes
the device topology that steers it.

The response has status 200 for every verdict. Other statuses: 400 for a malformed request, 403 for a client
that is not the gate, 404 if the endpoint is off, 413 above ``MAX_REQUEST_BYTES``. The gate allows the binding
in all of these cases. If the connection drops before the response, the daemon ends the turn.
"""

from __future__ import annotations

from enum import StrEnum
from typing import ClassVar, Final

import msgspec

from numaplace.api.codec import Record

MAX_REQUEST_BYTES: Final = 1 << 20
MAX_WAIT_SECONDS: Final = 8.0
"""A longer ``wait_seconds`` counts as this."""

NO_WAIT_SECONDS: Final = 0.001
"""The ``wait_seconds`` of a pod that is announced although it cannot wait for a turn."""

WAIT_LABEL: Final = "numaplace.io/wait-for-alignment"
"""On a pod or a namespace: how long a pod would rather stay Pending than be split."""


class Verdict(StrEnum):
    """The daemon's answer. Treat an unknown value as ``allow``."""

    ALLOW = "allow"
    """The pod fits, or the daemon cannot tell."""
    REJECT = "reject"
    """The kubelet, or a strict ``placement.policy``, is certain to reject the pod."""
    SPLIT = "split"
    """Only with ``AlignmentWait.hold``: the node would split the pod now. No turn has begun."""
    BUSY = "busy"
    """No turn could start in time, or too many pods wait. The pod is neither steered nor checked."""
    UNAVAILABLE = "unavailable"
    """A resource of the pod is not registered with the kubelet yet, or a waiting pod cannot be judged."""


class Alignment(StrEnum):
    """When the node can align a pod."""

    NOW = "now"
    LATER = "later"
    NEVER = "never"


class AlignmentWait(Record, frozen=True):
    """Says that ``WAIT_LABEL`` is in use. At most one field is set, and none once the pod's wait is over.

    With ``hold``, the gate denies a pod that would be split. ``exempt`` says why it binds such a pod all the
    same, and ``invalid`` describes a wrong value; the daemon reports both. Daemons before 0.6.0 ignore it.
    """

    hold: bool = False
    exempt: str = ""
    invalid: str = ""


class TurnRequest(Record, frozen=True):
    """``pod`` is the v1 Pod as JSON. The daemon responds within ``wait_seconds`` of the connection.

    With ``check``, the daemon returns the verdict at once, starts no turn and publishes nothing.
    ``may_deny`` has no effect: gates before 0.3.0 send it, and deny the binding after ``busy``.
    """

    PATH: ClassVar[str] = "/turn"

    pod: msgspec.Raw
    wait_seconds: float = 2.0
    check: bool = False
    may_deny: bool = False
    alignment_wait: AlignmentWait | None = None


class TurnResponse(Record, frozen=True):
    """``reason`` is a stable code for ``cause``, a sentence that names no other pod.

    For ``reject``, the reason is the kubelet's, such as ``TopologyAffinityError``. For ``allow``, it says why
    the pod is not ``steered``. ``numa_nodes`` is where the pod is expected; it is empty if that is unknown.
    ``resources`` are the resources whose pods the kubelet rejects while the daemon is down. ``alignment`` is
    an ``Alignment``, or empty if the pod was not judged for an ``AlignmentWait``.
    """

    verdict: str = Verdict.ALLOW.value
    steered: bool = False
    reason: str = ""
    cause: str = ""
    numa_nodes: tuple[int, ...] = ()
    resources: tuple[str, ...] = ()
    alignment: str = ""
