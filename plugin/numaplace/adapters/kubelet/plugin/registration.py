"""The life cycle of one resource's server with the kubelet (kubelet ``cm/devicemanager/plugin/v1beta1``).

    wait for kubelet.sock -> serve on a fresh socket -> Register -> stop the former server -> watch
          ^                                               |                                    |
          +------------------- back-off <--- refused -----+                                    |
          +--- kubelet.sock is another one, own socket gone, stream ended, options changed ----+

Why in this way:

- The kubelet dials back before it answers Register, so serving comes first.
- The kubelet keys a registration by its socket path, and refuses a path whose stream still lives; grpcio
  takes over a path that another server owns and unlinks it when it stops. So each start has its own name.
- The kubelet never reopens a stream that has ended, and a stopped former server must not be the reason for a
  gap. So a lost stream, too, leads to a new start, and the former server stops after the new one is accepted.
  Kubelets before 1.37 take the end of a former server, also another daemon's, for the new one's: one more
  start, without a pause, repairs that. If that start overtakes the kubelet's cleanup, the kubelet drops it
  too, before it opens a stream. Nothing tells the server, so it waits only briefly for that stream.
- A kubelet that starts deletes all sockets here, ours included, and grpcio does not notice that.
- The kubelet asks for the options once per registration.
- A late notice about a kubelet.sock that the last registration has already used is no restart: identities
  are compared, and taken before dialling.
"""

from __future__ import annotations

import asyncio
import logging
import random
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as rpc
from numaplace.adapters.kubelet.channel import answer_of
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

RegisteredCallback = Callable[[ResourceName, bool, str], None]
"""Gets (resource, accepted or not, detail) of every attempt to register."""

FIRST_PROBE_SECONDS = 0.002
LONGEST_PROBE_SECONDS = 0.2
STREAM_ENDED = "the kubelet's stream ended"
SILENT_SECONDS = 5.0
"""A kubelet's socket that nobody listens at for so long is reported: a restart takes less."""

_LOG = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class RegistrationTimes:
    """Durations of the life cycle. The kubelet gives its dial back to us 10 s."""

    register_timeout_seconds: float = 15.0
    first_retry_seconds: float = 0.02
    """A kubelet that starts binds its socket before it listens, and its predecessor's may be still there."""
    longest_retry_seconds: float = 10.0
    stream_start_seconds: float = 10.0
    """How long the kubelet may take to open its stream before the registration counts as lost."""
    repair_stream_seconds: float = 0.5
    """The same for a registration that follows the end of a former server without a pause."""
    handover_seconds: float = 2.0
    """How long the former server waits for the kubelet's stream to the new one before it stops."""
    stable_seconds: float = 10.0
    """A registration that held for so long ends the back-off."""
    stop_grace_seconds: float = 3.0
    """How long a server that stops answers calls in flight: each one that is cancelled is a failed pod."""
    after_stream_seconds: float = 0.1
    """A kubelet that ends closes its streams before its socket: to register at once would fail."""


class Registrar:
    """Keeps one resource registered until ``run`` is cancelled. ``watch.run`` must be running elsewhere.

    ``before_first`` is awaited before the first registration, when the kubelet listens. ``chance`` gives
    numbers from 0 to 1; pauses are half as long at 0. ``clock`` is monotonic, in seconds.
    ``InputError`` when the directory's path leaves no room for a socket name.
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
        self._prepared: PluginServer | None = None
        self._registered = False
        self._registrations = 0
        self._retired = False
        self._is_repairing = False

    @property
    def registered(self) -> bool:
        return self._registered

    @property
    def registrations(self) -> int:
        return self._registrations

    async def run(self) -> None:
        """Stay registered; never returns. When cancelled: end the streams, stop, remove the own socket."""
        backoff = Backoff(
            first_seconds=self._times.first_retry_seconds,
            longest_seconds=self._times.longest_retry_seconds,
            # A pause never exceeds the longest one: the kubelet refuses pods meanwhile.
            chance=lambda: self._chance() / 2,
        )
        tried: SocketIdentity | None = None
        try:
            while True:
                # Before the kubelet is there: it refuses each pod that comes before we have registered.
                if self._watch.directory.is_dir():
                    await self._prepare()
                kubelet = await self._watch.until(self._watch.kubelet)
                if not await self._wait_for_listener(kubelet):
                    continue
                if self._before_first is not None and not self._registrations:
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
        self._registered = False
        prepared, self._prepared = self._prepared, None
        if prepared is not None:
            await prepared.stop(0)
        server, self._server = self._server, None
        if server is not None:
            await server.stop(grace_seconds)

    def retire(self) -> None:
        """Keep the present server, and do not register again: that would displace the next daemon."""
        self._retired = True

    async def idle(self, timeout_seconds: float) -> None:
        """Return when no call of the kubelet is in flight, after the time limit at last."""
        if self._server is not None:
            await self._server.idle(timeout_seconds)

    async def _wait_for_listener(self, kubelet: SocketIdentity) -> bool:
        """Wait until the socket can be connected to; return False when it is another one before that.

        A kubelet that starts binds it before it listens; one that was killed leaves it behind.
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
        """Return whether to register again without a back-off."""
        pattern = f"{socket_prefix(self._handler.resource)}*.sock"
        former = self._server
        overlaps = (former is not None and former.streams > 0) or some_listener(
            self._watch.directory, pattern, but=None if former is None else former.path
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
            # All other losses show in the directory, or wake the watch.
            due=lambda: not server.streams or server.options != self._handler.options,
        )
        self._registered = False
        _LOG.info("registration lost", extra={"resource": self._handler.resource, "reason": reason})
        stable = self._clock() - accepted_at >= self._times.stable_seconds
        if reason == STREAM_ENDED and overlaps and not (stable or self._is_repairing):
            # Only once in a row: two daemons without locks must not displace each other at full speed.
            self._is_repairing = True
            return True
        self._is_repairing = False
        if reason == STREAM_ENDED:
            await self._pause(kubelet, self._times.after_stream_seconds)
        return stable

    async def _prepare(self) -> PluginServer | None:
        """Return a server that is ready to be registered; ``None`` if there can be none."""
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
        """Return whether a step on the way to the kubelet worked; the server is stopped if it did not."""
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
        """Serve and register; return the accepted server, ``None`` when it did not come to that."""
        server = await self._prepare()
        if server is None:
            return None
        self._prepared = None
        if not await self._try_step(server, self._register_unless_socket_lost(server, kubelet)):
            return None
        former, self._server = self._server, server
        self._registered = True
        self._registrations += 1
        self._on_registered(self._handler.resource, True, server.path.name)  # noqa: FBT003
        if former is not None:
            await self._hand_over(former, server)
        with suppress(OSError):
            remove_leftovers(server.path, prefix=socket_prefix(self._handler.resource))
        return server

    async def _hand_over(self, former: PluginServer, server: PluginServer) -> None:
        try:
            # Before a repair, the kubelet has already left the former server.
            seconds = 0 if self._is_repairing else self._times.handover_seconds
            await self._watch.wait_for(lambda: server.had_stream, seconds=seconds)
        finally:
            await former.stop(self._times.stop_grace_seconds)

    async def _register_unless_socket_lost(self, server: PluginServer, kubelet: SocketIdentity) -> None:
        """Publish the socket and register it; ``PeerError`` at once when a starting kubelet has deleted it.

        That kubelet would dial it for 10 s before it answers.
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
            for task in (registering, lost):
                task.cancel()
            await asyncio.gather(registering, lost, return_exceptions=True)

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
            await answer_of(call, what=f"Register {self._handler.resource} at {self._watch.kubelet_path}")

    def _why_lost(self, server: PluginServer, kubelet: SocketIdentity, stream_due_at: float) -> str | None:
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
        """Wait; a kubelet other than the one that was tried ends the pause."""
        await self._watch.wait_for(lambda: self._watch.kubelet() not in (None, kubelet), seconds=seconds)
