"""Keeps the gRPC server of one resource registered with the kubelet.

The kubelet's side is in its package ``cm/devicemanager/plugin/v1beta1``. numaplace runs this loop:

    wait for kubelet.sock -> serve on a fresh socket -> Register -> stop the former server -> watch
          ^                                               |                                    |
          +------------------- back-off <--- failed ------+                                    |
          +--- kubelet.sock replaced, our socket gone, stream ended, or options changed -------+

The reasons for these steps:

- The kubelet connects to the plugin before it responds to Register, so the server must already run.
- The kubelet identifies a registration by its socket path, and rejects a path whose stream is still open.
  Also, a grpcio server takes over a path that another server owns, and unlinks the path on stopping. So each
  server gets a new socket name.
- The kubelet never reopens a ListAndWatch stream, so the end of the stream also needs a new registration. The
  former server stops only after the new one is accepted, so that the resource is served without a gap.
- When the stream of a former server ends, a kubelet before 1.37 disconnects the new server by mistake. This
  also happens if the former server belonged to another daemon. numaplace then registers once more without a
  pause, which is called a *repair*. If the repair arrives before the kubelet has finished its cleanup, the
  kubelet drops that registration too, and opens no stream. The kubelet reports no error for this. So after a
  repair, numaplace waits only briefly for the stream before it registers again.
- A starting kubelet deletes all sockets in the directory, including ours, and grpcio does not notice that.
- The kubelet requests the options only once for each registration, so changed options need a new
  registration.
- A file event for kubelet.sock can arrive after numaplace has already registered through that socket. So an
  event does not prove a restart. Instead, numaplace notes the socket's inode and creation time before it
  connects, and later checks whether they have changed.
"""

import asyncio
import logging
import math
import random
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as rpc
from numaplace.adapters.kubelet.channel import response_of
from numaplace.adapters.kubelet.constants import VERSION
from numaplace.adapters.kubelet.plugin.server import PluginServer, socket_path
from numaplace.adapters.kubelet.plugin.service import ErrorCallback, PluginHandler
from numaplace.adapters.kubelet.plugin.watch import SocketWatch
from numaplace.adapters.kubelet.sockets import (
    SocketIdentity,
    has_listener,
    remove_leftovers,
    socket_prefix,
    some_listener,
)
from numaplace.core.model.names import ResourceName
from numaplace.util.errors import PeerError
from numaplace.util.pacing import Backoff
from numaplace.util.supervise import end_tasks

RegisteredCallback = Callable[[ResourceName, bool, str], None]
"""Is called after each attempt to register, with the resource, whether it succeeded, and a detail to log."""

FIRST_PROBE_SECONDS = 0.002
LONGEST_PROBE_SECONDS = 0.2
STREAM_ENDED = "the kubelet's stream ended"
SILENT_SECONDS = 5.0
"""If the kubelet's socket has no listener for this long, a failure is reported.

A normal restart of the kubelet takes less time.
"""

_LOG = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class RegistrationTimes:
    """The time limits and pauses of registering. The kubelet allows 10 s for its connection to the plugin."""

    register_timeout_seconds: float = 15.0
    first_retry_seconds: float = 0.02
    """The first pause after a failed registration.

    It is short because early failures are transient. A starting kubelet binds its socket before it listens,
    and the previous kubelet's socket may still exist.
    """
    longest_retry_seconds: float = 10.0
    stream_start_seconds: float = 10.0
    """How long the kubelet may take to open its stream before the registration counts as lost."""
    repair_stream_seconds: float = 0.5
    """How long the kubelet may take to open its stream after a repair (see the module's docstring)."""
    handover_seconds: float = 2.0
    """How long the former server waits for the kubelet's stream to the new one before it stops."""
    stable_seconds: float = 10.0
    """A registration that has lasted this long resets the back-off."""
    stop_grace_seconds: float = 3.0
    """How long a stopping server lets pending calls finish. Each cancelled call rejects a pod."""
    after_stream_seconds: float = 0.1
    """The pause between the end of a stream and the next registration.

    An exiting kubelet closes its streams before its socket, so it might still accept a registration.
    """


class Registrar:
    """Keeps one resource registered until ``run`` is cancelled.

    ``watch.run`` must be running in another task.

    ``before_first`` is awaited before the first registration, once the kubelet listens. ``chance`` returns
    random numbers from 0 to 1. They shorten each pause between attempts by up to half. ``clock`` is
    monotonic, in seconds. Raises ``InputError`` if the directory's path is too long for a socket in it.
    """

    def __init__(
        self,
        handler: PluginHandler,
        watch: SocketWatch,
        *,
        on_registered: RegisteredCallback,
        on_error: ErrorCallback,
        before_first: Callable[[], Awaitable[None]] | None = None,
        times: RegistrationTimes | None = None,
        chance: Callable[[], float] = random.random,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        socket_path(watch.directory, handler.resource)
        self._handler = handler
        self._watch = watch
        self._on_registered = on_registered
        self._on_error = on_error
        self._before_first = before_first
        self._times = times or RegistrationTimes()
        self._chance = chance
        self._clock = clock
        self._server: PluginServer | None = None
        self._accepted_by: SocketIdentity | None = None
        self._prepared: PluginServer | None = None
        self.registered = False
        self.registrations = 0
        self._retired = False
        self._is_repairing = False
        self._expects_repair_until = -math.inf

    @property
    def is_provisional(self) -> bool:
        """Whether a kubelet before 1.37 may be about to drop the registration that it has accepted.

        That is so from a handover until the kubelet watches the second registration.
        """
        if not self.registered or self._server is None:
            return False
        return not self._server.streams or self._clock() < self._expects_repair_until

    async def run(self) -> None:
        """Stay registered until cancelled. Then end the streams, stop the server and remove its socket."""
        backoff = Backoff(
            first_seconds=self._times.first_retry_seconds,
            longest_seconds=self._times.longest_retry_seconds,
            # The jitter only shortens a pause, because the kubelet rejects pods until we have registered.
            chance=lambda: self._chance() / 2,
        )
        tried: SocketIdentity | None = None
        try:
            while True:
                # Start the server before the kubelet listens, so that we can register at once. The kubelet
                # rejects each pod that it admits before that.
                if self._watch.directory.is_dir():
                    await self._prepare()
                kubelet = await self._watch.until(self._watch.kubelet)
                if not await self._wait_for_listener(kubelet):
                    continue
                if self._before_first is not None and not self.registrations:
                    await self._before_first()
                    if self._watch.kubelet() != kubelet:
                        continue
                if self._retired:
                    await asyncio.Event().wait()
                skip_backoff = await self._register_and_hold(kubelet)
                if skip_backoff or kubelet != tried:
                    backoff.reset()
                tried = kubelet
                if not skip_backoff:
                    await self._pause(kubelet, backoff.pause())
        finally:
            await self._stop(self._times.stop_grace_seconds)

    async def _stop(self, grace_seconds: float) -> None:
        self.registered = False
        prepared, self._prepared = self._prepared, None
        if prepared is not None:
            await prepared.stop(0)
        server, self._server = self._server, None
        if server is not None:
            await server.stop(grace_seconds)

    def retire(self) -> None:
        """Keep the current server, but never register again.

        Another daemon is taking over the node, and a new registration would take the resource away from it.
        """
        self._retired = True

    async def idle(self, timeout_seconds: float) -> None:
        """Wait until no call from the kubelet is open, or until the time limit."""
        if self._server is not None:
            await self._server.idle(timeout_seconds)

    async def _wait_for_listener(self, kubelet: SocketIdentity) -> bool:
        """Wait until the kubelet's socket accepts connections; return false if it is replaced or removed.

        A starting kubelet binds the socket before it listens, and a killed kubelet leaves its socket behind.
        """
        path, waiting_since, is_reported = self._watch.kubelet_path, self._clock(), False
        probes = Backoff(first_seconds=FIRST_PROBE_SECONDS, longest_seconds=LONGEST_PROBE_SECONDS)
        while not has_listener(path):
            if not is_reported and self._clock() - waiting_since > SILENT_SECONDS:
                is_reported = True
                self._on_registered(self._handler.resource, False, f"{path}: no listener")  # noqa: FBT003
            await self._watch.wait_for(
                lambda: self._watch.kubelet() not in (None, kubelet), seconds=probes.pause()
            )
            if self._watch.kubelet() != kubelet:
                return False
        return True

    async def _register_and_hold(self, kubelet: SocketIdentity) -> bool:
        """Register, and wait until the registration is lost; return whether to skip the back-off."""
        pattern = f"{socket_prefix(self._handler.resource)}*.sock"
        former = self._server
        # After a restart, the previous kubelet's stream may still seem open. The new kubelet cannot confuse
        # that server with the next, because it has never seen it.
        is_watched = former is not None and former.streams > 0 and self._accepted_by == kubelet
        overlaps = is_watched or some_listener(
            self._watch.directory, pattern, but=None if former is None else former.path
        )
        may_need_repair = overlaps and not self._is_repairing
        self._expects_repair_until = (
            self._clock() + self._times.stable_seconds if may_need_repair else -math.inf
        )
        server = await self._register(kubelet)
        if server is None:
            return False
        accepted_at = self._clock()
        stream_due_at = accepted_at + self._times.stream_start_seconds
        if self._is_repairing:
            seconds = self._times.repair_stream_seconds
            await self._watch.wait_for(lambda: server.had_stream, seconds=seconds)
            stream_due_at = accepted_at
        reason = await self._watch.until(
            lambda: self._why_lost(server, kubelet, stream_due_at),
            # Only these two conditions need polling. Every other cause in ``_why_lost`` wakes the watch, for
            # example through a change in the directory.
            due=lambda: not server.streams or server.options != self._handler.options,
        )
        self.registered = False
        _LOG.info("registration lost", extra={"resource": self._handler.resource, "reason": reason})
        stable = self._clock() - accepted_at >= self._times.stable_seconds
        if reason == STREAM_ENDED and may_need_repair and not stable:
            # Repair only once in a row. Otherwise two daemons that do not share their lock files would
            # displace each other at full speed.
            self._is_repairing = True
            return True
        self._is_repairing = False
        if reason == STREAM_ENDED:
            await self._pause(kubelet, self._times.after_stream_seconds)
        return stable

    async def _prepare(self) -> PluginServer | None:
        """Return a running server that is ready to be registered; ``None`` if it cannot be started."""
        if self._prepared is not None and self._prepared.why_outdated(self._watch.directory):
            former, self._prepared = self._prepared, None
            await former.stop(0)
        if self._prepared is None:
            server = PluginServer(
                self._handler,
                self._watch.directory,
                on_error=self._on_error,
                on_streams=self._watch.notify,
            )
            if not await self._try_step(server, server.start()):
                return None
            self._prepared = server
        return self._prepared

    async def _try_step(self, server: PluginServer, step: Awaitable[None]) -> bool:
        """Run one step of a registration, and return whether it succeeded. If it fails, stop the server."""
        try:
            await step
        except PeerError as error:
            await server.stop(0)
            self._on_registered(self._handler.resource, False, str(error))  # noqa: FBT003
            return False
        except BaseException:
            await server.stop(0)
            raise
        return True

    async def _register(self, kubelet: SocketIdentity) -> PluginServer | None:
        """Start a server and register it; return it, or ``None`` if either step fails."""
        server = await self._prepare()
        if server is None:
            return None
        self._prepared = None
        if not await self._try_step(server, self._register_unless_socket_lost(server, kubelet)):
            return None
        former, self._server = self._server, server
        self._accepted_by = kubelet
        self.registered = True
        self.registrations += 1
        self._on_registered(self._handler.resource, True, server.path.name)  # noqa: FBT003
        if former is not None:
            await self._hand_over(former, server)
        with suppress(OSError):
            remove_leftovers(server.path, prefix=socket_prefix(self._handler.resource))
        return server

    async def _hand_over(self, former: PluginServer, server: PluginServer) -> None:
        """Stop the former server once the kubelet has opened its stream to the new one."""
        try:
            # Before a repair, the kubelet has already left the former server.
            seconds = 0 if self._is_repairing else self._times.handover_seconds
            await self._watch.wait_for(lambda: server.had_stream, seconds=seconds)
        finally:
            await former.stop(self._times.stop_grace_seconds)

    async def _register_unless_socket_lost(self, server: PluginServer, kubelet: SocketIdentity) -> None:
        """Move the server's socket into the kubelet's directory, and call Register.

        Raise ``PeerError`` as soon as a starting kubelet deletes the socket. Without this check, the call
        would fail only after the kubelet has tried for 10 s to connect.
        """
        server.publish()
        registering = asyncio.ensure_future(self._call_register(server, kubelet))
        lost = asyncio.ensure_future(self._watch.until(lambda: server.socket_lost or None))
        try:
            await asyncio.wait({registering, lost}, return_when=asyncio.FIRST_COMPLETED)
            if not registering.done():
                raise PeerError(f"{server.path.name}: the socket was removed meanwhile", code="ABORTED")
            registering.result()
        finally:
            await end_tasks((registering, lost))

    async def _call_register(self, server: PluginServer, kubelet: SocketIdentity) -> None:
        request = pb.RegisterRequest(
            version=VERSION,
            endpoint=server.path.name,
            resource_name=self._handler.resource,
            options=self._handler.options,
        )
        async with self._watch.connected(kubelet) as channel:
            call = rpc.RegistrationStub(channel).Register(
                request, timeout=self._times.register_timeout_seconds
            )
            await response_of(call, what=f"Register {self._handler.resource} at {self._watch.kubelet_path}")

    def _why_lost(self, server: PluginServer, kubelet: SocketIdentity, stream_due_at: float) -> str | None:
        """Return why the server must be replaced and registered again; ``None`` while it is in use."""
        if self._watch.kubelet() not in (None, kubelet):
            return "the kubelet's socket was replaced"
        if outdated := server.why_outdated(self._watch.directory):
            return outdated
        if server.socket_lost:
            return "the plugin's socket was removed"
        if server.streams:
            return None
        if server.had_stream:
            return STREAM_ENDED
        return "the kubelet opened no stream" if self._clock() >= stream_due_at else None

    async def _pause(self, kubelet: SocketIdentity, seconds: float) -> None:
        """Sleep for this time, or until a new kubelet has replaced the socket."""
        await self._watch.wait_for(lambda: self._watch.kubelet() not in (None, kubelet), seconds=seconds)
