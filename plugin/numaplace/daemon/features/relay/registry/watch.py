"""The plugin watcher: finds vendor plugins by their sockets, calls GetInfo, and confirms the registration.

It follows the kubelet's ``pluginmanager`` (``pluginwatcher``, ``operationexecutor``), with one main
difference. If numaplace cannot use a plugin, for example because it is not a device plugin, numaplace sends
it no registration status at all. The plugin keeps waiting, as it would without a kubelet. A negative status
would stop the SR-IOV plugin's server permanently.
"""

import asyncio
import math
import os
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.kubelet.api import pluginregistration_pb2 as pb
from numaplace.adapters.kubelet.directories import DirectoryWatch
from numaplace.adapters.kubelet.peers import make_private, shown
from numaplace.core.model.names import ResourceName
from numaplace.daemon.features.relay.registry.connection import REPLACED, connected, is_trusted_socket
from numaplace.daemon.features.relay.registry.found import PluginSocket, scan_directory
from numaplace.daemon.features.relay.registry.info import RegisteredPlugin, brief, endpoint_name, refusal
from numaplace.daemon.features.relay.registry.problem_reporter import ProblemReporter
from numaplace.util.errors import PeerError
from numaplace.util.pacing import Backoff, TokenBucket
from numaplace.util.waiting import until_set

MAX_SOCKETS = 64
ATTEMPTS_AT_ONCE = MAX_SOCKETS
ATTEMPTS_PER_SECOND = 20.0
"""The rate limit on registration attempts, for all plugins together.

It bounds the cost of a plugin that keeps creating sockets.
"""
SCAN_PAUSE_SECONDS = 0.05
"""The shortest pause between two scans of the directory, however often it changes."""
POLL_SECONDS = 1.0
DEADLINE_SECONDS = 5.0
FIRST_PAUSE_SECONDS = 0.1
"""The first retry is early, because a socket file appears a moment before its plugin listens."""
LONGEST_PAUSE_SECONDS = 30.0
_NO_SERVICE = "UNIMPLEMENTED"
_NO_RESPONSE = "no response at this socket"
_QUIET_FAILURES: Mapping[str, float] = {REPLACED: math.inf, "UNAVAILABLE": 3}
"""For each of these error codes, how many failures it takes until a warning is logged.

Other codes are logged at once. A replaced socket is never logged, because the next scan finds the new one.
"""


@dataclass(slots=True)
class _TrackedSocket:
    """A socket, and the task that registers its plugin. ``settled`` is true when no attempt will follow."""

    socket: PluginSocket
    task: asyncio.Task[None] | None = None
    plugin: RegisteredPlugin | None = None
    settled: bool = False
    trouble: str = ""


class RegistryWatch:
    """Registers the plugins whose sockets appear in the directory, while ``run`` runs.

    A missing directory is created, with access for its owner only. It is never removed, because plugins have
    mounted it.

    - ``on_plugin`` is called once for each new socket, before the plugin is told that it is registered.
    - ``on_problem`` is called once for each problem, with the socket's relative name or the directory's path,
      and a message.
    - Only sockets of ``trusted_users`` are called. The default is root and the daemon's own user.
    - ``clock`` is monotonic, in seconds.
    """

    def __init__(
        self,
        directory: Path,
        directories: DirectoryWatch,
        *,
        on_plugin: Callable[[RegisteredPlugin], None],
        on_problem: Callable[[str, str], None],
        clock: Callable[[], float],
        trusted_users: Collection[int] | None = None,
        deadline_seconds: float = DEADLINE_SECONDS,
        poll_seconds: float = POLL_SECONDS,
    ) -> None:
        self._directory = directory
        self._directories = directories
        self._on_plugin = on_plugin
        self._problems = ProblemReporter(on_problem)
        self._unused_endpoints = ProblemReporter(on_problem)
        self._clock = clock
        self._trusted_users = frozenset({0, os.geteuid()} if trusted_users is None else trusted_users)
        self._deadline_seconds = deadline_seconds
        self._poll_seconds = poll_seconds
        self._pace = TokenBucket(
            rate_per_second=ATTEMPTS_PER_SECOND, burst=ATTEMPTS_AT_ONCE, now_seconds=clock()
        )
        self._tracked: dict[Path, _TrackedSocket] = {}
        self._followed: frozenset[Path] = frozenset()
        self._ignored: Mapping[str, str] = {}
        self._changed = asyncio.Event()

    @property
    def troubles(self) -> dict[str, str]:
        """The current problems: a message for each socket that is not registered, and for the directory."""
        sockets = {
            tracked.socket.name: tracked.trouble for tracked in self._tracked.values() if tracked.trouble
        }
        if self._ignored:
            sockets[str(self._directory)] = "; ".join(self._ignored.values())
        return sockets

    async def run(self) -> None:
        """Watch until cancelled. Plugins whose sockets already exist are registered again."""
        try:
            async with asyncio.TaskGroup() as tasks:
                while True:
                    self._scan(tasks)
                    await asyncio.sleep(SCAN_PAUSE_SECONDS)
                    await until_set(self._changed, self._poll_seconds)
                    self._changed.clear()
        finally:
            self._follow(())
            self._tracked.clear()

    def _scan(self, tasks: asyncio.TaskGroup) -> None:
        try:
            make_private(self._directory)
            found = scan_directory(self._directory)
        except OSError as error:
            self._report_ignored({"directory": error.strerror or str(error)})
            return
        self._follow(found.directories)
        chosen = {socket.path: socket for socket in self._sockets_to_track(found.sockets)}
        if ignored_count := len(found.sockets) - len(chosen):
            found.troubles["sockets"] = f"more than {MAX_SOCKETS} sockets: {ignored_count} are ignored"
        self._report_ignored(found.troubles)
        for path, tracked in tuple(self._tracked.items()):
            if path not in chosen or chosen[path].identity != tracked.socket.identity:
                del self._tracked[path]
                if tracked.task is not None:
                    tracked.task.cancel()
        for path, socket in chosen.items():
            if path not in self._tracked:
                tracked = self._tracked[path] = _TrackedSocket(socket)
                tracked.task = tasks.create_task(
                    self._register_with_retries(tracked), name=f"plugin {socket.name}"
                )

    def _sockets_to_track(self, sockets: Collection[PluginSocket]) -> Collection[PluginSocket]:
        """Return at most ``MAX_SOCKETS`` sockets to handle.

        The sockets that need no further registration attempt come first, and then the newest sockets.

        An old socket is the least likely to work, because a killed plugin leaves its socket behind.
        """

        def order(socket: PluginSocket) -> tuple[bool, int]:
            tracked = self._tracked.get(socket.path)
            settled = tracked is not None and tracked.settled and tracked.socket.identity == socket.identity
            return not settled, -socket.identity.modified_ns

        return sorted(sockets, key=order)[:MAX_SOCKETS]

    def _follow(self, directories: Collection[Path]) -> None:
        """Watch exactly these directories. Each watch is renewed, in case its directory was replaced."""
        for directory in self._followed.difference(directories):
            self._directories.unfollow(directory, self._on_change)
        for directory in directories:
            self._directories.follow(directory, self._on_change)
        self._followed = frozenset(directories)

    def _on_change(self, name: str) -> None:
        if not name.startswith("."):
            self._changed.set()

    async def _register_with_retries(self, tracked: _TrackedSocket) -> None:
        """Retry the registration until it succeeds, or the plugin turns out to be unusable."""
        backoff = Backoff(first_seconds=FIRST_PAUSE_SECONDS, longest_seconds=LONGEST_PAUSE_SECONDS)
        failures = 0
        while not tracked.settled:
            while pause_seconds := self._pace.take(self._clock()):  # noqa: ASYNC110 - waits for time
                await asyncio.sleep(pause_seconds)
            try:
                await self._attempt(tracked)
            except PeerError as error:
                failures += 1
                if failures >= _QUIET_FAILURES.get(error.code, 1):
                    reason = _NO_RESPONSE if error.code == "UNAVAILABLE" else brief(str(error))
                    self._report_problem(tracked, reason, kind=error.code)
                tracked.settled = error.code == _NO_SERVICE
                if not tracked.settled:
                    await asyncio.sleep(backoff.pause())

    async def _attempt(self, tracked: _TrackedSocket) -> None:
        async with connected(
            tracked.socket, trusted_users=self._trusted_users, deadline_seconds=self._deadline_seconds
        ) as connection:
            if tracked.plugin is None:
                info = await connection.info()
                if refused := refusal(info):
                    self._report_problem(tracked, refused, kind=refused)
                    tracked.settled = True
                    return
                tracked.plugin = self._plugin(tracked, info)
                self._on_plugin(tracked.plugin)
            await connection.notify_registered()
        tracked.settled = True
        tracked.trouble = ""
        self._problems.forget(tracked.socket.name)

    def _plugin(self, tracked: _TrackedSocket, info: pb.PluginInfo) -> RegisteredPlugin:
        """Return the plugin with the endpoint at which it will be called.

        If the endpoint that the plugin names is missing, its registration socket is used instead. The same
        applies if that endpoint already belongs to another registered plugin, because some vendor plugins
        serve only one client.
        """
        path = tracked.socket.path
        endpoint = path.with_name(endpoint_name(info, tracked.socket))
        others = {other.plugin.endpoint for other in self._tracked.values() if other.plugin is not None}
        if endpoint != path and (endpoint in others or not is_trusted_socket(endpoint, self._trusted_users)):
            unused = f"its endpoint {shown(info.endpoint)} is not used"
            self._unused_endpoints.report(tracked.socket.name, unused, kind="")
            endpoint = path
        return RegisteredPlugin(ResourceName(info.name), endpoint, path, tracked.socket.identity)

    def _report_ignored(self, troubles: Mapping[str, str]) -> None:
        self._ignored = troubles
        for kind, reason in troubles.items():
            self._problems.report(str(self._directory), reason, kind=kind)

    def _report_problem(self, tracked: _TrackedSocket, reason: str, *, kind: str) -> None:
        tracked.trouble = reason
        self._problems.report(tracked.socket.name, reason, kind=kind)
