"""The connection to one process of a vendor plugin: reads its device lists, and detects that it hangs.

numaplace opens at most one ListAndWatch stream to a process. Some plugins exit when a second stream ends, and
others send each list on only one of their streams. An *attached* plugin has registered with the kubelet, so
the kubelet already has a stream to it. numaplace therefore opens no stream to an attached plugin.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api.pluginregistration_pb2 import PluginInfo
from numaplace.adapters.kubelet.constants import LIST_LIMIT_BYTES
from numaplace.adapters.kubelet.signals import Signal
from numaplace.adapters.kubelet.sockets import SocketIdentity, foreign_listener, socket_identity
from numaplace.core.model.device import Device
from numaplace.core.model.names import NO_IDS, DeviceId, Ids, ResourceName
from numaplace.daemon.features.relay.registry.info import refusal as info_refusal
from numaplace.daemon.features.relay.times import RelayTimes
from numaplace.daemon.features.relay.vendors.connection import VendorConnection
from numaplace.daemon.features.relay.vendors.device_list import VendorLists
from numaplace.util.errors import PeerError
from numaplace.util.pacing import TokenBucket
from numaplace.util.supervise import end_tasks

LISTS_PER_SECOND = 20.0
LISTS_AT_ONCE = 50
"""The rate limit for reading device lists. A plugin that sends them faster has to wait."""

_CONNECTION_LOST = frozenset({"UNAVAILABLE", "CANCELLED"})
_NO_RESPONSE = frozenset({"UNAVAILABLE", "CANCELLED", "DEADLINE_EXCEEDED"})

type Call[T] = Callable[[VendorConnection], Awaitable[T]]


@dataclass(frozen=True, slots=True)
class VendorContext:
    """The dependencies of a ``Vendor``.

    ``refused`` is called with the reason why a device list was rejected. ``repaired`` is called for each
    accepted list, with descriptions of the invalid entries that were removed.
    """

    known_nodes: Callable[[], Collection[int]]
    clock: Callable[[], float]
    times: RelayTimes
    refused: Callable[[str], None] = lambda _: None
    repaired: Callable[[tuple[str, ...]], None] = lambda _: None


class Vendor:
    """One plugin process, connected by ``open`` or ``attach``. ``on_change`` is called after each change.

    ``ended`` is the reason why the connection has ended, or empty. ``devices`` come from the last valid list,
    and are ``None`` before the first one.
    """

    def __init__(
        self,
        socket: Path,
        options: pb.DevicePluginOptions,
        context: VendorContext,
        *,
        on_change: Callable[[Vendor], None],
    ) -> None:
        self.socket = socket
        self.options = options
        self.identity: SocketIdentity | None = None
        self.devices: tuple[Device, ...] | None = None
        self.ended = ""
        self.hangs = False
        self.is_slow = False
        """Whether a call has taken longer than ``times.slow``, and none has succeeded since."""
        self.connected_at = context.clock()
        self._ids: Ids = NO_IDS
        self._changed = Signal()
        self.on_change = on_change
        self._context = context
        self._connection: VendorConnection | None = None
        self._tasks: set[asyncio.Task[object]] = set()
        self._late_choice: asyncio.Task[Sequence[DeviceId]] | None = None
        self._last_message = b""
        self._reader = VendorLists()
        self._lists = 0
        self._held_back: asyncio.TimerHandle | None = None
        self._slow_calls: set[asyncio.Timeout] = set()
        self._is_probing = False

    @property
    def lives(self) -> bool:
        return self._connection is not None and not self.ended

    @property
    def trouble(self) -> str:
        """Why the plugin cannot be called now; empty if it can."""
        return self.ended or ("the device plugin does not respond" if self.hangs else "")

    def has(self, ids: Collection[DeviceId]) -> bool:
        """Return whether this process has listed the devices. Some plugins fail or exit on unknown ids."""
        return self._ids.issuperset(ids)

    async def open(self, *, before: tuple[SocketIdentity | None, tuple[Device, ...]] | None = None) -> None:
        """Connect, and wait for the first device list. Raises ``PeerError`` if none arrives.

        ``before`` has the socket identity and the devices that the previous daemon saved. If the socket is
        unchanged, the plugin's process is still the same. The saved devices are then used at once, because
        the plugin may take a long time to send its next list.
        """
        connection = self._dial()
        try:
            await self._fetch_options(connection)
            if before is not None and before[0] == self.identity:
                self.put(before[1])
            self._start(self._read_lists(connection))
            async with asyncio.timeout(self._context.times.connect):
                await self._changed.until(lambda: self.ended or self._lists or self.devices)
        except TimeoutError as error:
            await self.close()
            raise PeerError(f"{self.socket.name}: has not sent a device list", code="UNAVAILABLE") from error
        except BaseException:
            await self.close()
            raise
        if self.ended:
            await self.close()
            raise PeerError(self.ended, code="UNAVAILABLE")
        self.connected_at = self._context.clock()

    async def attach(self, *, registered_as: ResourceName | None, is_patient: bool = False) -> None:
        """Connect without opening a stream. The caller provides the devices through ``put``.

        For a socket in ``plugins_registry``, ``registered_as`` is the resource that GetInfo must report.
        Raises ``PeerError`` if the socket does not respond as such a device plugin. ``is_patient`` allows it
        more time, and is for callers that no pod waits for.
        """
        connection, times = self._dial(), self._context.times
        timeout_seconds = times.silent if is_patient else times.connect
        try:
            if registered_as is not None:
                _require_resource(await connection.info(timeout_seconds=timeout_seconds), registered_as)
            self.options = await connection.options(timeout_seconds=timeout_seconds)
        except BaseException:
            await self.close()
            raise
        self._start(self._stay_connected(connection))

    def _dial(self) -> VendorConnection:
        if refusal := foreign_listener(self.socket):
            raise PeerError(f"{self.socket.name}: {refusal}", code="UNAVAILABLE")
        # Read the socket's identity before dialling, because the socket may be replaced between the two
        # steps. In this order, the identity can only be outdated. In the other order, a connection to the old
        # process could be mistaken for a connection to the new process.
        self.identity = socket_identity(self.socket)
        try:
            self._connection = VendorConnection(self.socket, connect_seconds=self._context.times.silent)
        except OSError as error:
            raise PeerError(f"{self.socket}: {error.strerror or error}", code="UNAVAILABLE") from error
        return self._connection

    async def _stay_connected(self, connection: VendorConnection) -> None:
        """Detect the plugin's exit without a stream.

        After each disconnection, the plugin counts as running only if the same socket responds again.
        """
        try:
            while True:
                await connection.disconnected()
                if socket_identity(self.socket) != self.identity:
                    return
                await connection.options(timeout_seconds=self._context.times.silent)
        finally:
            self._end("the plugin has stopped serving")

    async def close(self) -> None:
        """Cancel the stream and this object's tasks, and close the connection."""
        self._end("closed by numaplace")
        await end_tasks(self._tasks)
        if self._connection is not None:
            await self._connection.close()

    async def call[T](self, call: Call[T]) -> T:
        """Make a call that a pod waits for, and return its response.

        While a call is slow, numaplace *probes* the plugin by calling GetDevicePluginOptions. The slow call
        may continue for as long as the plugin responds to the probes. If the plugin does not respond, it
        *hangs*: this call and all later calls raise ``PeerError``, until the plugin responds again.
        """
        if self._connection is None or self.trouble:
            raise PeerError(self.trouble, code="UNAVAILABLE")
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(None) as limit:
                watch = loop.call_later(self._context.times.slow, self._on_slow_call, self._connection, limit)
                try:
                    response = await call(self._connection)
                finally:
                    watch.cancel()
                    self._slow_calls.discard(limit)
                if self.is_slow:
                    self.is_slow = False
                    self._notify()
                return response
        except TimeoutError as error:
            raise PeerError(self.trouble, code="DEADLINE_EXCEEDED") from error
        except PeerError as error:
            if error.code in _CONNECTION_LOST:
                await self._wait_for_end()
            raise

    async def preferred(
        self, available: Sequence[DeviceId], must_include: Sequence[DeviceId], size: int
    ) -> Sequence[DeviceId]:
        """Return the plugin's choice; ``PeerError`` with DEADLINE_EXCEEDED if it is late.

        A late call stays open, and no further GetPreferredAllocation call is made until it ends. So a stuck
        plugin delays only the first pod.
        """
        times = self._context.times
        if self._late_choice is None or self._late_choice.done():
            choice = self._start(
                self.call(
                    lambda plugin: plugin.preferred(available, must_include, size, timeout_seconds=times.call)
                )
            )
            await asyncio.wait({choice}, timeout=times.choice)
            if choice.cancelled():
                raise PeerError(self.trouble, code="UNAVAILABLE")
            if choice.done():
                return choice.result()
            self._late_choice = choice
        raise PeerError(f"no response within {times.choice:g} s", code="DEADLINE_EXCEEDED")

    async def _fetch_options(self, connection: VendorConnection) -> None:
        """Call GetDevicePluginOptions, as the kubelet does.

        If the plugin responds with an error, the options from its registration stay in use.
        """
        try:
            self.options = await connection.options(timeout_seconds=self._context.times.connect)
        except PeerError as error:
            if error.code in _NO_RESPONSE:
                raise

    async def _read_lists(self, connection: VendorConnection) -> None:
        clock = self._context.clock
        pace = TokenBucket(rate_per_second=LISTS_PER_SECOND, burst=LISTS_AT_ONCE, now_seconds=clock())
        reason = "its ListAndWatch stream has ended"
        try:
            async for message in connection.lists():
                self._handle_list(message)
                while pause_seconds := pace.take(clock()):  # noqa: ASYNC110 - waits for time
                    await asyncio.sleep(pause_seconds)
        except PeerError as error:
            reason = str(error)
        except Exception as error:  # noqa: BLE001 - bad data must end only this plugin's stream
            reason = f"its ListAndWatch stream: {error!r}"
        finally:
            self._end(reason)

    def _handle_list(self, message: bytes) -> None:
        first, self._lists = not self._lists, self._lists + 1
        if message == self._last_message and not first:
            return
        # To bound memory, an oversized message is not kept: up to 64 plugins could each send one.
        self._last_message = message if len(message) <= LIST_LIMIT_BYTES else b""
        read = self._reader.read(message, known_nodes=self._context.known_nodes())
        if isinstance(read, str):
            self._context.refused(read)
            self._notify()
            return
        self._context.repaired(read.repairs)
        self._drop_held_back_list()
        if first and not read.devices:
            self._held_back = asyncio.get_running_loop().call_later(
                self._context.times.empty_first, self.put, read.devices
            )
            self._notify()
        else:
            self.put(read.devices)

    def put(self, devices: tuple[Device, ...]) -> None:
        self.devices, self._ids = devices, frozenset(device.id for device in devices)
        self._notify()

    def _drop_held_back_list(self) -> None:
        if self._held_back is not None:
            self._held_back.cancel()
            self._held_back = None

    def _end(self, reason: str) -> None:
        self._drop_held_back_list()
        self.ended = self.ended or reason
        self._notify()

    def _on_slow_call(self, connection: VendorConnection, limit: asyncio.Timeout) -> None:
        self.is_slow = True
        self._slow_calls.add(limit)
        self._notify()
        if not self._is_probing:
            self._is_probing = True
            self._start(self._probe_while_slow(connection))

    async def _probe_while_slow(self, connection: VendorConnection) -> None:
        """Probe the plugin while calls are slow or it hangs. Fail the slow calls if it does not respond."""
        while self._slow_calls or self.hangs:
            responds = await self._responds_to_probe(connection)
            if responds is self.hangs:
                self.hangs = not responds
                self._notify()
            if not responds:
                for limit in self._slow_calls:
                    limit.reschedule(asyncio.get_running_loop().time())
            else:
                await asyncio.sleep(self._context.times.slow)
        self._is_probing = False

    async def _responds_to_probe(self, connection: VendorConnection) -> bool:
        """Return false only if the probe times out. An error or the plugin's exit counts as a response."""
        try:
            await connection.options(timeout_seconds=self._context.times.silent)
        except PeerError as error:
            return error.code != "DEADLINE_EXCEEDED"
        return True

    async def _wait_for_end(self) -> None:
        """Wait briefly for the stream to end.

        If the process has died, the stream ends just after the failed call.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(1.0):
                await self._changed.until(lambda: self.ended or None)

    def _notify(self) -> None:
        self._changed.notify()
        self.on_change(self)

    def _start[T](self, run: Awaitable[T]) -> asyncio.Task[T]:
        task = asyncio.ensure_future(run)
        self._tasks.add(task)
        task.add_done_callback(self._finished)
        return task

    def _finished(self, task: asyncio.Task[object]) -> None:
        self._tasks.discard(task)
        # No caller awaits a late call any more. Retrieve its error, so that asyncio does not log it.
        with suppress(PeerError, asyncio.CancelledError):
            task.result()


def _require_resource(info: PluginInfo, resource: ResourceName) -> None:
    if problem := info_refusal(info) or (info.name != resource and f"the socket serves {info.name}"):
        raise PeerError(f"GetInfo: {problem}", code="FAILED_PRECONDITION")
