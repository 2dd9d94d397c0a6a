"""Registers numaplace with the kubelet *in front of* a vendor's running device plugin.

numaplace and the plugin register the same resource. The kubelet then calls numaplace, which forwards the
calls to the plugin. The kubelet still takes the device list from the plugin's own stream. This is also called
*attaching*. ``core.attaching`` explains the phases of attaching and their order. This module implements the
phases that need numaplace's gRPC server.

A kubelet before 1.37 does not return to the plugin by itself when numaplace exits. With such a kubelet,
numaplace registers a symbolic link instead of its socket, and then points the link at the plugin's socket.
``adapters.kubelet.attach.hand_back`` has the other steps that return the resource to the plugin.
"""

import asyncio
import time
from contextlib import closing, suppress
from functools import partial
from typing import Protocol

from numaplace.adapters.kubelet.attach.hand_back import HandBack, Steps, run_phases
from numaplace.adapters.kubelet.attach.links import Links
from numaplace.adapters.kubelet.attach.registrations import SETTLE_SECONDS, Registrations
from numaplace.adapters.kubelet.attach_records import AttachRecord
from numaplace.adapters.kubelet.plugin.registration import RegisteredCallback, RegistrationTimes
from numaplace.adapters.kubelet.plugin.server import PluginServer
from numaplace.adapters.kubelet.plugin.service import ErrorCallback, PluginHandler
from numaplace.adapters.kubelet.plugin.watch import SocketWatch
from numaplace.adapters.kubelet.sockets import SocketIdentity, remove_leftovers, socket_prefix
from numaplace.core.attaching import Cause, Phase, attaching
from numaplace.util.errors import PeerError
from numaplace.util.supervise import end_tasks

MAX_DIVERSIONS = 4
"""The number of times that ``_divert`` tries to make the kubelet call the plugin again.

Each attempt succeeds in about 7 of 8 cases. The kubelet's choice depends on the random order in which Go
iterates over a small map.
"""

_TIMES = RegistrationTimes()


class Request(Protocol):
    """The daemon's request to attach, which ``daemon.resources.front.Front`` implements.

    - ``record`` is set if the kubelet needs the symbolic link, as versions before 1.37 do.
    - ``at_once`` means that numaplace must detach without waiting for a pause between the kubelet's calls.
    - ``expects_calls`` means that the pause so far says nothing, because another endpoint has had the calls.
    - ``next_cause`` waits for the next event that interrupts the phase ATTACHED.
    - ``end`` causes such an event, to make numaplace detach.
    """

    kubelet: SocketIdentity
    record: AttachRecord | None
    at_once: bool
    expects_calls: bool

    def end(self, reason: str) -> None: ...

    async def next_cause(self) -> Cause: ...


class FrontRegistration:
    """One registration of numaplace in front of a plugin. It sends the kubelet no device list.

    ``watch.run`` must be running in another task.
    """

    def __init__(
        self,
        request: Request,
        handler: PluginHandler,
        watch: SocketWatch,
        *,
        on_registered: RegisteredCallback,
        on_error: ErrorCallback,
    ) -> None:
        self._request = request
        self._resource = handler.resource
        self._watch = watch
        self._on_registered = on_registered
        self._kubelet = Registrations(watch.directory, handler.resource, request.kubelet)
        self._links = Links(watch.directory, handler.resource)
        self._server = PluginServer(
            handler, watch.directory, on_error=on_error, on_streams=watch.notify, in_front=self._delay_options
        )
        self._endpoint = self._server.path
        self._register_call: asyncio.Task[None] | None = None
        self._has_options_call = self._is_accepted = False
        self._may_respond = asyncio.Event()
        self._diversions = 0
        self.registered = False

    async def run(self) -> None:
        """Attach to the plugin, and return once numaplace has detached again.

        To detach, call ``Request.end``. Do not cancel this coroutine.
        """
        steps: Steps = {
            Phase.STARTING: self._server.start,
            Phase.CONNECTING: self._connect,
            Phase.ACCEPTING: self._accept,
            Phase.ATTACHED: self._serve_until_leaving,
            Phase.STOPPING: self._stop,
        }
        if self._request.record is None:
            await run_phases(
                attaching(uses_link=False), steps, on_failure=partial(self._report_failure, None)
            )
            return
        with closing(HandBack(self._watch.directory, self._request.record)) as hand_back:
            steps = {
                **steps,
                **hand_back.steps,
                Phase.RECORDING: partial(self._record, hand_back),
                Phase.TURNING_LINK: partial(self._turn_link, hand_back),
                Phase.ENDING_STREAM: self._end_stream,
            }
            await run_phases(
                attaching(uses_link=True), steps, on_failure=partial(self._report_failure, hand_back)
            )

    async def idle(self, timeout_seconds: float) -> None:
        await self._server.idle(timeout_seconds)

    def _report_failure(self, hand_back: HandBack | None, phase: Phase, reason: str) -> None:
        if not self._is_accepted:
            self._on_registered(self._resource, False, reason)  # noqa: FBT003
        elif hand_back is not None:
            hand_back.log_failure(phase, reason)

    async def _record(self, hand_back: HandBack) -> None:
        self._endpoint = self._links.create(self._server.path)
        await hand_back.write_record()

    async def _connect(self) -> None:
        """Call Register, and wait until the kubelet calls GetDevicePluginOptions."""
        self._server.publish()
        call = self._register_call = asyncio.create_task(
            self._kubelet.register(self._endpoint, timeout_seconds=_TIMES.register_timeout_seconds)
        )
        call.add_done_callback(lambda _: self._watch.notify())
        await self._watch.until(
            lambda: self._has_options_call or call.done() or self._server.socket_lost or None
        )
        if call.done():
            call.result()
            # The API also allows the kubelet to respond first, and to connect afterwards.
            await self._watch.wait_for(lambda: self._has_options_call, seconds=_TIMES.stream_start_seconds)
        if not self._has_options_call:
            raise PeerError(f"{self._server.path.name}: the kubelet has not connected", code="ABORTED")

    async def _delay_options(self) -> None:
        """Delay the response to GetDevicePluginOptions until ``_accept`` allows it.

        The kubelet keeps calling the plugin until it has that response.
        """
        self._has_options_call = True
        self._watch.notify()
        await self._may_respond.wait()

    async def _turn_link(self, hand_back: HandBack) -> None:
        self._links.turn(self._endpoint, hand_back.plugin_socket)

    async def _accept(self) -> None:
        """Respond to GetDevicePluginOptions, which completes the registration."""
        self._may_respond.set()
        if self._register_call is not None:
            await self._register_call
        self._is_accepted = self.registered = True
        self._on_registered(self._resource, True, self._server.path.name)  # noqa: FBT003
        with suppress(OSError):
            remove_leftovers(self._server.path, prefix=socket_prefix(self._resource))
        # If the server stopped before the kubelet has opened its stream, the plugin would get that stream.
        await self._watch.wait_for(lambda: self._server.had_stream, seconds=_TIMES.handover_seconds)

    async def _serve_until_leaving(self) -> Cause:
        watching = asyncio.create_task(self._end_request_when_lost())
        try:
            cause = await self._request.next_cause()
        finally:
            await end_tasks([watching])
        self.registered = cause is Cause.SECOND_PLUGIN
        return cause

    async def _end_request_when_lost(self) -> None:
        """Make numaplace detach when the kubelet's stream or our socket is gone.

        Also detach when the server has to be replaced (``PluginServer.why_outdated``).
        """
        server, stream_due_at = self._server, time.monotonic() + _TIMES.stream_start_seconds

        def is_lost() -> bool:
            lacks_stream = not server.streams and (server.had_stream or time.monotonic() >= stream_due_at)
            return lacks_stream or server.socket_lost or bool(server.why_outdated(self._watch.directory))

        await self._watch.until(lambda: is_lost() or None, due=lambda: not server.streams)
        self._request.end("the registration with the kubelet has ended")

    async def _end_stream(self) -> None:
        self._server.end_streams()
        await self._watch.wait_for(lambda: not self._server.streams, seconds=_TIMES.handover_seconds)
        await asyncio.sleep(SETTLE_SECONDS)

    async def _stop(self) -> None:
        """Stop the server, if possible between two calls, and remove the links that are no longer needed."""
        grace_seconds = _TIMES.stop_grace_seconds
        try:
            if self._is_accepted and not self._request.at_once:
                if self._request.record is not None:
                    await self._server.close_between_calls(grace_seconds)
                elif self._server.streams:
                    if self._request.expects_calls:
                        await self._server.idle(0)  # This starts the pause anew.
                    await self._server.disconnect_between_calls(grace_seconds, self._divert)
        finally:
            await self._server.stop(0)
        if self._register_call is not None:
            # When a registration fails, the kubelet forgets the resource's current client (see
            # ``attach.registrations``). So wait until this Register call has ended. If it failed after a
            # later registration, the kubelet would forget that later registration.
            await asyncio.wait({self._register_call}, timeout=_TIMES.handover_seconds)
            await end_tasks([self._register_call])
        if self._is_accepted:
            self._links.keep_only(self._endpoint)
        elif not self._may_respond.is_set():
            with suppress(OSError):
                self._endpoint.unlink()

    async def _divert(self) -> bool:
        """Try to make the kubelet (1.37 or later) call the plugin again; return whether an attempt was made.

        When numaplace ends its stream, the kubelet cancels any call that it has just begun, and rejects the
        pod of that call. So the kubelet should switch to the plugin before the stream ends.

        Whenever an endpoint disconnects, the kubelet picks an arbitrary one of the remaining endpoints. This
        method therefore connects and disconnects a temporary endpoint. It does so while the kubelet waits for
        an Allocate response. The kubelet admits one pod at a time, so it has no other call to cancel. The
        kubelet usually picks the plugin for the following pods. Otherwise numaplace gets another Allocate
        call, and tries again.
        """
        self._diversions += 1
        if self._diversions > MAX_DIVERSIONS:
            return False
        try:
            await self._kubelet.connect_and_disconnect()
        except PeerError, OSError:
            return False
        return True
