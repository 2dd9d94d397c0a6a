"""The life cycle of a fake vendor plugin: start, registration, restarts of its server, and exit."""

import asyncio
import secrets
from base64 import b64encode
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import filterfalse
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import grpc
from grpc import aio
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as rpc
from numaplace.adapters.kubelet.channel import open_channel
from numaplace.adapters.kubelet.directories import DirectoryWatch
from numaplace.adapters.kubelet.sockets import SocketIdentity, has_listener, socket_identity
from numaplace.core.model.device import Device

from personas.registry import serve_registry
from personas.server import VendorServer
from personas.service import Registered, VendorService
from personas.vendor import Exit, Retry, Termination, Vendor

PATIENCE_SECONDS = 60.0
_REGISTER_SECONDS = 10.0
_KILLED = Exit(-9, "killed")


@dataclass(frozen=True, slots=True)
class _End:
    exit: Exit
    termination: Termination


def _crash(end: Exit) -> _End:
    return _End(end, Termination(leaves_socket=True))


class Persona:
    """A fake device plugin that behaves as ``vendor`` describes. Its process is simulated by a task.

    ``directory`` must exist, and stands for the kubelet's device-plugins directory. If ``registry`` is given,
    the plugin serves in that directory instead, and waits for the kubelet's plugin watcher to find it.
    ``kubelet_socket`` corresponds to NVIDIA's variable KUBELET_SOCKET.

    All the vendor's durations are multiplied by ``pace``. ``started`` is the time stamp in socket names that
    have one. ``on_crash`` is called before the clean-up after a crash. ``exited`` is None while the plugin
    runs. As an async context manager, the plugin starts on entry and is killed on exit.
    """

    def __init__(
        self,
        vendor: Vendor,
        directory: Path,
        devices: Sequence[Device],
        *,
        resource: str = "",
        registry: Path | None = None,
        kubelet_socket: Path | None = None,
        pace: float = 0.01,
        started: int = 1_700_000_000,
        on_crash: Callable[[Exit], None] = lambda _: None,
    ) -> None:
        self.vendor = vendor
        self.directory = directory
        self.resource = resource or vendor.resource
        self.service = VendorService(vendor, self.resource, devices, on_death=self.crash)
        self.changed = self.service.changed
        self.registrations: list[Registered] = []
        self.exited: Exit | None = None
        self.endpoint = ""
        self._registry = registry
        self._kubelet_socket = kubelet_socket or directory / "kubelet.sock"
        self._pace = pace
        self._started = started
        self._on_crash = on_crash
        self._server: VendorServer | None = None
        self._task: asyncio.Task[None] | None = None
        self._ending: asyncio.Future[_End]
        self._watch: DirectoryWatch
        self._last_kubelet: SocketIdentity | None = None
        self._restarting = False

    async def __aenter__(self) -> Self:
        self.start()
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.kill()

    def start(self) -> None:
        """Start the process, for the first time or after an exit."""
        assert self._task is None or self._task.done(), "it runs already"
        self.exited = None
        self._restarting = False
        self.service.new_process()
        self.service.running.set()
        self._ending = asyncio.get_running_loop().create_future()
        self._task = asyncio.create_task(self._run())

    async def terminate(self) -> None:
        """Send SIGTERM, and wait for the exit. A stopped process exits only after ``cont``."""
        await self.service.running.wait()
        how = self.vendor.on_terminate
        await self._end_with(_End(Exit(how.code, "terminated"), how))

    async def kill(self) -> None:
        """Send SIGKILL: the socket file stays."""
        await self._end_with(_crash(_KILLED))

    def stop(self) -> None:
        """Send SIGSTOP: the plugin accepts connections and calls, but does not respond."""
        self.service.running.clear()

    def cont(self) -> None:
        """Send SIGCONT."""
        self.service.running.set()

    async def until(self, condition: Callable[[], object], *, seconds: float = PATIENCE_SECONDS) -> None:
        """Wait for a condition on calls, streams, registrations or the exit. Raises ``TimeoutError``."""
        async with asyncio.timeout(seconds):
            await self.changed.until(lambda: condition() or None)

    @property
    def registered(self) -> int:
        """The number of Register calls that were accepted, in all its processes."""
        return self.registrations.count(Registered.ACCEPTED)

    def asked(self, method: str) -> list[tuple[tuple[str, ...], ...]]:
        """Return the ids in each Allocate or GetPreferredAllocation call, by call and by container."""
        field = "devices_ids" if method == "Allocate" else "available_deviceIDs"
        return [
            tuple(tuple(getattr(one, field)) for one in call.request.container_requests)  # type: ignore[attr-defined]
            for call in self.service.calls
            if call.method == method
        ]

    def crash(self, end: Exit) -> None:
        """Crash the process, unless it is already exiting. The socket file stays."""
        if not self._ending.done():
            self._on_crash(end)
            self._ending.set_result(_crash(end))

    async def _end_with(self, end: _End) -> None:
        if self._task is not None:
            if not self._ending.done():
                self._ending.set_result(end)
            # The caller may be handling a call to this plugin, which the exit cancels. Unlike a plain await,
            # asyncio.wait does not pass that cancellation on to the task.
            await asyncio.wait({self._task})
            self._task.result()

    async def _run(self) -> None:
        self._watch = DirectoryWatch(on_degraded=lambda reason: self.crash(Exit(70, reason)))
        for directory in (self.directory, self._kubelet_socket.parent):
            self._watch.follow(directory, lambda _: self.changed.notify())
        tasks = [
            asyncio.create_task(one)
            for one in (self._watch.run(), self._serve_and_register(), self._send_lists())
        ]
        try:
            waiting: list[asyncio.Future[Any]] = [self._ending, *tasks]
            await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            end = self._ending.result() if self._ending.done() else _crash(Exit(70, "a task has ended"))
        finally:
            for task in tasks:
                task.cancel()
            problems = await asyncio.gather(*tasks, return_exceptions=True)
        await self._stop_server(end.termination)
        await asyncio.sleep(end.termination.linger_seconds * self._pace)
        self.exited = end.exit
        self.changed.notify()
        for problem in problems:
            if isinstance(problem, Exception):
                raise problem

    async def _serve_and_register(self) -> None:
        await self._pause(self.vendor.start_seconds)
        before = len(self.registrations)
        await self._serve()
        if self._registry:
            await self.changed.until(lambda: Registered.REFUSED in self.registrations[before:] or None)
            await self._stop_server(Termination(eof=True))
            await asyncio.Event().wait()
        if await self._register() and self.vendor.registers_twice:
            await self._restart()
        while True:
            await self._pause(await self.changed.until(self._reason_to_restart))
            await self._restart()

    def _reason_to_restart(self) -> float | None:
        """Return the delay until the plugin reacts to a change in the directory, or None without one."""
        kubelet = socket_identity(self._kubelet_socket)
        if self.vendor.kubelet_new_seconds is not None and kubelet not in (None, self._last_kubelet):
            return self.vendor.kubelet_new_seconds
        if self._server and self._server.socket_lost:
            return self.vendor.socket_lost_seconds
        return None

    async def _serve(self) -> None:
        resource64 = b64encode(self.resource.encode()).decode()
        name = partial(self.vendor.socket.format, resource64=resource64, started=self._started)
        self.endpoint = name(session=secrets.token_hex(4))
        self._started += 1
        if "{session}" in self.vendor.socket:
            for dead in filterfalse(has_listener, self.directory.glob(name(session="?" * 8))):
                dead.unlink(missing_ok=True)
        path = (self._registry or self.directory) / self.endpoint
        with suppress(FileNotFoundError):
            path.unlink()
        self._server = VendorServer(path)
        rpc.add_DevicePluginServicer_to_server(self.service, self._server.grpc)
        if self._registry:
            serve_registry(
                self._server.grpc, self.service, self.endpoint, on_status=self._record_registration
            )
        await self._server.start()

    def _record_registration(self, outcome: Registered) -> None:
        self.registrations.append(outcome)
        self.changed.notify()

    async def _restart(self) -> None:
        self._restarting = True
        await self._stop_server(Termination())
        await self._serve()
        self.service.restarted()
        await self._register()
        self._restarting = False
        self.changed.notify()

    async def _stop_server(self, how: Termination) -> None:
        server, self._server = self._server, None
        if server is None:
            return
        self.service.ending = True
        if how.eof:
            self.service.end_streams()
        await server.stop(gently=how.eof, leaves_socket=how.leaves_socket)

    async def _register(self) -> bool:
        """Register by the vendor's rules; return whether it had to wait for a kubelet."""
        tries = 0
        waited = False
        while (outcome := await self._try_to_register()) is not Registered.ACCEPTED:
            missing = outcome is Registered.MISSING
            waited = waited or missing
            rule = self.vendor.no_kubelet if missing else self.vendor.refused
            if isinstance(rule, Exit):
                self.crash(rule)
                await asyncio.Event().wait()
            else:
                tries = await self._wait_to_retry(rule, tries + 1)
                # A further kubelet has deleted the socket meanwhile. These plugins serve anew for each one.
                if self.vendor.kubelet_new_seconds is not None and self._server and self._server.socket_lost:
                    await self._stop_server(Termination())
                    await self._serve()
                    self.service.restarted()
        return waited

    async def _wait_to_retry(self, rule: Retry, tries: int) -> int:
        """Wait before the next attempt. Return the count of attempts, or 0 if it had given up until now."""
        created = asyncio.create_task(self.changed.until(self._kubelet_is_new))
        pause = asyncio.create_task(self._pause(rule.every_seconds))
        given_up = bool(rule.tries) and tries >= rule.tries
        try:
            if given_up:
                await created
            elif rule.on_creation:
                await asyncio.wait({created, pause}, return_when=asyncio.FIRST_COMPLETED)
            else:
                await pause
            return 0 if given_up else tries
        finally:
            created.cancel()
            pause.cancel()
            await asyncio.gather(created, pause, return_exceptions=True)

    def _kubelet_is_new(self) -> bool | None:
        return socket_identity(self._kubelet_socket) not in (None, self._last_kubelet) or None

    async def _try_to_register(self) -> Registered:
        await self.service.running.wait()
        self._last_kubelet = socket_identity(self._kubelet_socket)
        request = pb.RegisterRequest(
            version="v1beta1",
            endpoint=self.endpoint,
            resource_name=self.resource,
            options=self.service.options,
        )
        outcome = Registered.ACCEPTED
        async with open_channel(self._kubelet_socket) as channel:
            try:
                await rpc.RegistrationStub(channel).Register(request, timeout=_REGISTER_SECONDS)
            except aio.AioRpcError as error:
                missing = error.code() is grpc.StatusCode.UNAVAILABLE
                outcome = Registered.MISSING if missing else Registered.REFUSED
        self._record_registration(outcome)
        return outcome

    async def _send_lists(self) -> None:
        """Send lists at the vendor's interval, where it has one."""
        if (every := self.vendor.list_every_seconds) is None:
            await asyncio.Event().wait()
            return
        while True:
            await self._pause(every)
            # The real interval is longer than a registration takes. Keep that order at any pace.
            await self.changed.until(lambda: not self._restarting or None)
            self.service.publish()
            # Fifty lists a second would cost more than the rest of a test: slow down to the real interval.
            every = min(2 * every, self.vendor.list_every_seconds / self._pace)

    async def _pause(self, seconds: float) -> None:
        await asyncio.sleep(seconds * self._pace)
        await self.service.running.wait()
