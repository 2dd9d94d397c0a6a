"""``POST /turn``: the binding gate announces a pod before the pod is bound to the daemon's node.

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


class Verdict(StrEnum):
    """The daemon's answer. Treat an unknown value as ``allow``."""

    ALLOW = "allow"
    """The pod fits, or the daemon cannot tell."""
    REJECT = "reject"
    """The kubelet, or a strict ``placement.policy``, is certain to reject the pod."""
    BUSY = "busy"
    """No turn could start in time, or too many pods wait. The pod gets true topology, unchecked."""
    UNAVAILABLE = "unavailable"
    """The daemon serves a resource of the pod, and that resource is not registered with the kubelet yet."""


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


class TurnResponse(Record, frozen=True):
    """``reason`` is a stable code for ``cause``, a sentence that names no other pod.

    For ``reject``, the reason is the kubelet's, such as ``TopologyAffinityError``. For ``allow``, it says why
    the pod is not ``steered``. ``numa_nodes`` is where the pod is expected; it is empty if that is unknown.
    ``resources`` are all resources that the daemon serves: while it is away, the kubelet rejects their pods.
    """

    verdict: str = Verdict.ALLOW.value
    steered: bool = False
    reason: str = ""
    cause: str = ""
    numa_nodes: tuple[int, ...] = ()
    resources: tuple[str, ...] = ()
