"""Takes the kubelet's version from the Node only once the running kubelet has written the Node's status.

A kubelet creates its device plugin socket first. It then registers, and writes its status even if nothing has
changed (``Kubelet.Run``, ``tryUpdateNodeStatus``). In between, the Node has the previous kubelet's version.
A daemon that took 1.37 for a kubelet 1.34 would attach in a way that loses all devices at its next exit.

Each status has a *heartbeat*: the ``lastHeartbeatTime`` of the condition ``Ready``, in whole seconds. It
comes from the node's own clock, as the socket's time does. For a socket that was created at 10.7 s:

- A heartbeat of 11 or later is the running kubelet's. Its age does not matter: a settled node writes its
  status only every five minutes.
- A heartbeat of 9 or earlier is the previous kubelet's, so the daemon waits for up to ``PATIENCE_SECONDS``.
- A heartbeat of 10 can be either's. After a restart, it counts once the socket is ``SETTLE_SECONDS`` old. So
  does a status without a heartbeat, and any status while one of the two times is in the future, because the
  clock was set back.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING

from numaplace.adapters.kubelet.sockets import SocketIdentity, socket_identity
from numaplace.util.errors import PeerError

if TYPE_CHECKING:
    from numaplace.adapters.apiserver.configz import ReportedVersion

POLL_SECONDS = 0.25
SETTLE_SECONDS = 2.0
"""A kubelet that reaches its API server has written its status by then."""
PATIENCE_SECONDS = 30.0
"""After an outage of the API server, the kubelet retries within 10 seconds. So this time counts from the
first response with an old status, and not from the kubelet's start.
"""


class NodeVersion:
    """``fetch`` reads the Node, or raises ``PeerError``. ``clock`` is monotonic, in seconds.

    ``is_outdated`` is true if the last version was that of an old status, for lack of a better one.
    """

    def __init__(
        self, fetch: Callable[[], Awaitable[ReportedVersion]], socket: Path, clock: Callable[[], float]
    ) -> None:
        self._fetch = fetch
        self._path = socket
        self._clock = clock
        self._socket = socket_identity(socket)
        self._restarted_at = -math.inf
        self._old_since = math.inf
        self.is_outdated = False

    async def read(self) -> str:
        """Return the running kubelet's version. ``PeerError`` if the caller should try again later."""
        while True:
            socket = self._follow_socket()
            # The status must be requested after the pause, not merely arrive after it.
            is_settled = self._clock() >= self._restarted_at + SETTLE_SECONDS
            reported = await self._fetch()
            lead_seconds = _lead_seconds(reported, socket)
            self.is_outdated = lead_seconds < 0
            if lead_seconds > 0 or (lead_seconds == 0 and is_settled):
                return reported.version
            if self.is_outdated:
                self._old_since = min(self._old_since, self._clock())
                waited_seconds = self._clock() - self._old_since
                if waited_seconds >= PATIENCE_SECONDS:
                    return reported.version
                if waited_seconds >= SETTLE_SECONDS:
                    raise PeerError(
                        "the kubelet has not updated its Node since its start", code="UNAVAILABLE"
                    )
            await asyncio.sleep(POLL_SECONDS)

    def _follow_socket(self) -> SocketIdentity | None:
        socket = socket_identity(self._path)
        if socket is not None and socket != self._socket:
            self._socket, self._old_since = socket, math.inf
            self._restarted_at = self._clock() - socket.age_seconds
        return socket


def _lead_seconds(reported: ReportedVersion, socket: SocketIdentity | None) -> int:
    """Return the whole seconds from the socket's creation to the heartbeat; 0 if they cannot be compared."""
    if socket is None or reported.heartbeat_seconds is None:
        return 0
    created_seconds = socket.modified_ns // 10**9
    if max(created_seconds, reported.heartbeat_seconds) > time.time():
        return 0
    return reported.heartbeat_seconds - created_seconds
