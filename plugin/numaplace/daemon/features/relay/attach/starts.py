"""Knows which plugins have just started, and when the kubelet has finished registering them.

To attach to a plugin (``attacher``), numaplace must register after the plugin. Usually the plugin's healthy
devices show that the plugin has registered. That is not enough for a socket in ``plugins_registry``. The
kubelet registers those sockets by itself, in *rounds* that are a second apart (``reconcile`` of its plugin
manager). It handles a replaced socket in two rounds: the first deregisters the old socket, and the second
registers the new one. So the devices can be healthy before the plugin's final registration in two cases:

- **A dead socket** is left by a reset of the machine, or by a plugin that dies before the kubelet has found
  it. The kubelet dials it for 10 seconds at a time. If the plugin replaces the socket meanwhile, that call
  reaches the plugin, but the kubelet attributes it to the old socket. For example, the devices first appear
  at 0.0 s, disappear in the round at 0.7 s, and return at 1.7 s. Devices that are healthy a whole round after
  they first appeared are therefore final: either they never disappeared, or they have returned.
- **A kubelet before 1.37 misses the exit** of an attached plugin (``core.attaching``). After a quick restart,
  it still has the devices of the old process, until two rounds have passed.

The third case concerns a plugin that registers by itself. It can die between its Register call and the
kubelet's connection. The kubelet then dials the plugin's socket path for 10 seconds (``client.Connect``), and
may reach the plugin's next process after both that process and numaplace have registered.

No API of the kubelet shows a pending round or connection. If the kubelet registers the plugin after numaplace
has attached, the kubelet stops calling numaplace. numaplace would notice that only after a pod has got its
devices directly from the plugin. So numaplace waits before attaching in these three cases, and in no other.
"""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.kubelet.constants import REGISTRY_DIRECTORY
from numaplace.adapters.kubelet.plugin_sockets import plugin_sockets
from numaplace.adapters.kubelet.sockets import SocketIdentity, socket_identity

ROUND_SECONDS = 1.0
LATENESS_SECONDS = 0.5
"""The rounds of a busy kubelet take longer."""
DIAL_SECONDS = 10.0
START_SECONDS = 14.0
"""How long a plugin counts as just started.

This covers the kubelet's call to a dead socket, two rounds, and the time to attach.
"""


@dataclass(slots=True)
class _Socket:
    identity: SocketIdentity
    seen_at: float
    attach_at: float | None = None


class PluginStarts:
    """Tracks the plugins' sockets, and starts over when the kubelet restarts.

    All times are those of the monotonic ``clock``.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._kubelet: SocketIdentity | None = None
        self._sockets: dict[Path, _Socket] = {}
        self._maybe_dead: dict[Path, SocketIdentity] = {}
        """The sockets that this kubelet may have dialled in vain.

        A socket's entry is removed once its plugin has healthy devices.
        """

    def scan(self, directory: Path, kubelet: SocketIdentity) -> list[Path]:
        """Return the other plugins' sockets, and note the new ones."""
        present = {path: found for path in plugin_sockets(directory) if (found := socket_identity(path))}
        if kubelet != self._kubelet:
            self._kubelet, self._sockets, self._maybe_dead = kubelet, {}, dict(present)
        for path, one in self._sockets.items():
            if one.attach_at is None and one.identity != present.get(path):
                self._maybe_dead[path] = one.identity
        self._maybe_dead = {
            path: identity
            for path, identity in self._maybe_dead.items()
            if path.parent.name == REGISTRY_DIRECTORY or self._seconds_of_dialling(identity) > 0
        }
        self._sockets = {
            path: one for path, one in self._sockets.items() if one.identity == present.get(path)
        }
        for path, identity in present.items():
            self._sockets.setdefault(path, _Socket(identity, self._clock()))
        return list(present)

    @property
    def recent(self) -> list[Path]:
        """The sockets whose plugin has just started.

        Just after the kubelet or the daemon has started, that includes every socket.
        """
        return [path for path, one in self._sockets.items() if self._clock() < one.seen_at + START_SECONDS]

    def seconds_to_wait(self, path: Path, *, may_have_missed_exit: bool) -> float:
        """Return how long the kubelet may still register a scanned socket whose devices are healthy now."""
        socket = self._sockets[path]
        if socket.attach_at is None:
            waits = [0.0]
            if path.parent.name == REGISTRY_DIRECTORY:
                if self._may_follow_dead_socket(path, socket.identity):
                    waits.append(ROUND_SECONDS + LATENESS_SECONDS)
                if may_have_missed_exit:
                    waits.append(2 * ROUND_SECONDS + LATENESS_SECONDS - socket.identity.age_seconds)
            elif (dead := self._maybe_dead.get(path, socket.identity)) != socket.identity:
                waits.append(self._seconds_of_dialling(dead))
            socket.attach_at = self._clock() + max(waits)
            self._maybe_dead.pop(path, None)
        return max(socket.attach_at - self._clock(), 0.0)

    def _seconds_of_dialling(self, dead: SocketIdentity) -> float:
        """Return how long the kubelet may still dial a socket whose plugin has registered by itself."""
        if self._kubelet is None or dead.modified_ns < self._kubelet.modified_ns:
            return 0.0
        return DIAL_SECONDS + LATENESS_SECONDS - dead.age_seconds

    def _may_follow_dead_socket(self, path: Path, identity: SocketIdentity) -> bool:
        if path not in self._maybe_dead:
            return False
        # A daemon that starts just after the plugin has not seen whether there was a dead socket.
        return identity != self._maybe_dead[path] or identity.age_seconds < START_SECONDS
