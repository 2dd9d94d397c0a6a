"""Reads the kubelet's version from the Node's status, after the running kubelet has written that status.

A kubelet creates its device plugin socket first. It then registers with the API server, and writes the Node's
status even if nothing has changed (``Kubelet.Run``, ``tryUpdateNodeStatus``). In between, the Node has the
previous kubelet's version. The version decides how numaplace *attaches* to another device plugin, that is,
registers as a newer endpoint of its resource (``core.attaching``). If the daemon mistook a kubelet 1.34 for
1.37, the node would lose all of the plugin's devices when the daemon next exits.

Each status has a *heartbeat*: the ``lastHeartbeatTime`` of the condition ``Ready``, in whole seconds. The
heartbeat and the socket's creation time both come from the node's clock, so they can be compared. For
example, assume that the socket was created at second 10.7:

- A heartbeat of 11 or later was written by the running kubelet. The heartbeat's age does not matter, because
  a node without changes writes its status only every five minutes.
- A heartbeat of 9 or earlier was written by the previous kubelet, so the daemon waits for a newer status for
  up to ``PATIENCE_SECONDS``.
- A heartbeat of 10 may come from either kubelet. If the daemon has seen the kubelet restart, it accepts such
  a status only once the socket is ``SETTLE_SECONDS`` old. The same rule applies if the status has no
  heartbeat, or if the heartbeat or the socket's time is in the future because the clock was set back.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

from numaplace.adapters.kubelet.sockets import SocketIdentity, socket_identity
from numaplace.util.errors import PeerError
lazy from numaplace.adapters.apiserver.configz import ReportedVersion

POLL_SECONDS = 0.25
SETTLE_SECONDS = 2.0
"""A kubelet that can reach its API server writes its status within this time after its start."""
PATIENCE_SECONDS = 30.0
"""How long to wait for the running kubelet's status, before the version in an old status is used.

The time counts from the first response with an old status, and not from the kubelet's start. The API server
may have been unavailable until then, and the kubelet retries within 10 seconds after such an outage.
"""


class NodeVersion:
    """Reads the version of the running kubelet from the Node.

    ``fetch`` reads the Node, or raises ``PeerError``. ``clock`` is monotonic, in seconds. ``is_outdated`` is
    true if the last status that was read had been written by the previous kubelet.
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
