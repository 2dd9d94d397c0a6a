"""One resource whose vendor plugins register with numaplace.

This module selects the plugin that supplies the resource, and keeps the resource available during that
plugin's short outages.

An *attached* plugin has registered with the kubelet instead (``daemon.features.relay``). A plugin *hangs* if
it does not respond to probes (``vendor``). A *candidate* is the socket of a registered plugin.
"""

import asyncio
import math
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.signals import Signal
from numaplace.adapters.kubelet.sockets import foreign_listener, has_listener, socket_identity
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.daemon.features.relay.attach.attached import AttachedPlugin
from numaplace.daemon.features.relay.candidates import Candidate, Candidates
from numaplace.daemon.features.relay.grace import Grace
from numaplace.daemon.features.relay.memory import Remembered
from numaplace.daemon.features.relay.parked import STANDBY
from numaplace.daemon.features.relay.report import RelayReport, VendorProblem
from numaplace.daemon.features.relay.vendor import Call, Vendor, VendorContext
from numaplace.util.errors import PeerError
from numaplace.util.pacing import Backoff
from numaplace.util.waiting import until_set

SHORT_STREAM_SECONDS = 1.0
"""If a stream ends sooner than this, the next connection waits for a back-off."""


class RelayedResource:
    """Connects to the device plugins of one resource, one at a time, while ``run`` runs.

    - A running plugin keeps its resource. A second plugin waits until the first has exited.
    - If a newer plugin process uses the same socket name, it replaces the older process, which can no longer
      be dialled. The ListAndWatch stream of the older process stays open and is ignored, because some plugins
      exit when their stream ends.
    - When the plugin exits, its devices stay listed for a grace period. During that period, the kubelet's
      calls wait briefly for the plugin to return. After the period, the resource is ``withdrawn``.
    - A restart of the numaplace daemon is treated like an exit of the plugin. The new daemon begins with the
      devices that the previous daemon listed.
    """

    def __init__(
        self,
        name: ResourceName,
        context: VendorContext,
        report: RelayReport,
        *,
        on_saved_state_change: Callable[[], None],
    ) -> None:
        self.name = name
        self.changed = Signal()
        """Notified when any public property of this object changes."""
        self.tried = asyncio.Event()
        """Set after the first attempt to connect to the plugins that the previous daemon saved."""
        self.attached: AttachedPlugin | None = None
        """A plugin that has registered with the kubelet instead. While set, it supplies the resource."""
        self._report = report
        self._context = context
        self._on_saved_state_change = on_saved_state_change
        self._clock = context.clock
        self._times = context.times
        self._candidates = Candidates()
        self._current: Vendor | None = None
        self._replaced: list[Vendor] = []
        """Replaced processes, whose streams stay open and are ignored."""
        self._last_devices: tuple[Device, ...] | None = None
        self._restored: Remembered | None = None
        self._grace = Grace(context.times)
        self._grace_over: asyncio.TimerHandle | None = None
        self._away_at: float | None = None
        self._refusal = ""
        self._connect_due = asyncio.Event()
        self._connecting = False
        self._allowed = True
        self._registered_at = context.clock()

    @property
    def options(self) -> pb.DevicePluginOptions:
        """The options of the current plugin, or of the last one that was connected."""
        known = self._current or self._restored
        return pb.DevicePluginOptions() if known is None else known.options

    @property
    def endpoint(self) -> str:
        """The socket name of the current or last plugin; empty before the first connection."""
        return "" if self._current is None else self._current.socket.name

    @property
    def standby(self) -> Sequence[Candidate]:
        """The other running plugins, which are used only when the current one fails."""
        current = self._current
        if current is None or current.trouble:
            return ()
        others = (one for one in self._candidates if one.socket != current.socket)
        return [one for one in others if one.present() and has_listener(one.socket)]

    @property
    def sockets(self) -> Collection[Path]:
        """The sockets of all known plugins of this resource."""
        return self._candidates.sockets

    @property
    def devices(self) -> tuple[Device, ...] | None:
        """The devices to publish, or ``None`` before the first list.

        All are unhealthy if the plugin hangs, or its grace period is over.
        """
        if self._last_devices is None or self._serves or self._in_grace:
            return self._last_devices
        return tuple(replace(device, healthy=False) for device in self._last_devices)

    @property
    def connected(self) -> bool:
        return self._current is not None and not self.away

    @property
    def redirected(self) -> bool:
        """Whether a plugin that has registered with numaplace is connected, or within its grace period."""
        return self.connected or self._in_grace

    @property
    def away(self) -> bool:
        """Whether the plugin has disconnected, and no other is connected yet."""
        return self._away_at is not None

    @property
    def withdrawn(self) -> bool:
        """Whether the plugin has not returned within its grace period.

        numaplace must then send no further device list, because the plugin may have registered with the
        kubelet.
        """
        return self.away and not self._in_grace

    @property
    def expired(self) -> bool:
        """Whether no plugin listens, and the last contact with any plugin is older than ``times.expiry``."""
        if self.connected or self.attached:
            return False
        since = max(self._registered_at, self._away_at or -math.inf)
        if self._clock() - since < self._times.expiry:
            return False
        return all(foreign_listener(candidate.socket) for candidate in self._candidates_to_dial())

    @property
    def call_seconds(self) -> float:
        """The timeout of a call that a pod waits for."""
        return self._times.call

    @property
    def state(self) -> str:
        """``waiting`` for the first plugin, ``serving``, ``away`` or ``hanging``."""
        if self._away_at is not None:
            return "away"
        if self._current is None:
            return "waiting"
        return "hanging" if self._current.hangs else "serving"

    @property
    def reason(self) -> str:
        """Why no plugin serves the resource; empty if there is no error to report."""
        return self._refusal if self._current is None else self._current.trouble

    @property
    def for_seconds(self) -> float:
        """How long the current plugin has been connected, or disconnected."""
        if self._away_at is not None:
            return self._clock() - self._away_at
        return 0.0 if self._current is None else self._clock() - self._current.connected_at

    def registered(self, socket: Path, options: pb.DevicePluginOptions, *, shared: bool) -> None:
        """Record a plugin's registration. ``run`` connects to it unless another plugin keeps the resource.

        ``shared`` is true if the socket is in the kubelet's directory.
        """
        identity = socket_identity(socket)
        self._registered_at = self._clock()
        current = self._current
        if current is not None and current.lives and (current.socket, current.identity) == (socket, identity):
            # Some plugins register twice from the same process. Like the kubelet, keep the options that were
            # read when it connected.
            if current.options != options:
                self._report.trouble(self.name, VendorProblem.OPTIONS)
            return
        if self._serves and self.endpoint != socket.name:
            new = self._candidates.at(socket) is None
            self._report.parked(self.name, socket.name, STANDBY, new=new)
        self._candidates.add(Candidate(socket, options, identity, self._clock(), shared=shared))
        self._connect_due.set()

    def attach(self, plugin: AttachedPlugin | None) -> None:
        """Supply the resource from an attached plugin, or stop doing so if ``plugin`` is ``None``.

        Attaching discards the state of an earlier plugin that had registered with numaplace.
        """
        if plugin is not None:
            self._current = self._last_devices = self._restored = self._away_at = None
            self._refusal = ""
            self._candidates.keep(lambda one: one.untried or not foreign_listener(one.socket))
        self.attached, self._registered_at = plugin, self._clock()
        self.changed.notify()

    def remembered(self, before: Remembered, *, shared: bool) -> None:
        """Restore a plugin that the previous daemon saved, as if it had just disconnected."""
        known = Candidate(
            before.socket, before.options, before.identity, self._clock(), before.devices, shared=shared
        )
        self._candidates.add(known)
        self._restored = before
        if before.devices:
            self._last_devices, self._refusal = before.devices, "not connected since numaplace started"
            self._begin_outage(connected_seconds=math.inf)

    def to_remember(self) -> Remembered | None:
        """Return the plugin to save for the next daemon, if one serves or is within its grace period."""
        current = self._current
        if not (self._serves or self._in_grace):
            return None
        if current is None:
            return self._restored
        return Remembered(
            self.name, current.socket, current.options, self._last_devices or (), current.identity
        )

    def allow(self, *, allowed: bool) -> None:
        """Set whether the configuration allows the resource. If not, no new connection is opened."""
        self._allowed = allowed
        if allowed and self._current is not None and self.connected:
            self._report.connected(self.name, self._current, away_seconds=None)
        self._connect_due.set()

    def retry_connecting(self) -> None:
        """Retry connecting if no plugin serves, because the directory of the sockets has changed."""
        if not self._serves:
            self._connect_due.set()

    async def run(self) -> None:
        """Keep a plugin connected, until cancelled."""
        backoff = Backoff(first_seconds=self._times.first_retry, longest_seconds=self._times.longest_retry)
        try:
            while True:
                self._connect_due.clear()
                candidates = self._candidates_to_dial()
                if candidates and self._last_stream_was_short and not any(one.untried for one in candidates):
                    await until_set(self._connect_due, backoff.pause())
                    candidates = self._candidates_to_dial()
                connected = await self._connect_one_of(candidates)
                if not self.tried.is_set():
                    self.tried.set()
                    self.changed.notify()
                if connected:
                    continue
                if self._serves:
                    backoff.reset()
                    await self._connect_due.wait()
                else:
                    await until_set(self._connect_due, backoff.pause())
        except asyncio.CancelledError:
            # numaplace closes this connection itself, so it must not be reported as an outage.
            if self._current is not None:
                self._replaced.append(self._current)
                self._current = None
            raise
        finally:
            if self._grace_over is not None:
                self._grace_over.cancel()
            vendors = [*self._replaced, *([self._current] if self._current else [])]
            await asyncio.gather(*(vendor.close() for vendor in vendors))

    async def call[T](self, ids: Collection[DeviceId], call: Call[T], *, admission: bool) -> T:
        """Forward a call about the devices ``ids`` to the plugin.

        ``admission`` is true if the kubelet's main loop waits for the response. Such a call waits only
        briefly for a disconnected plugin. If the plugin exits during the call, the call is repeated once when
        the plugin is back. Raises the plugin's ``PeerError``, or one with UNAVAILABLE if there is no plugin.
        """
        vendor = await self._wait_for_plugin(ids, admission=admission)
        try:
            return await vendor.call(call)
        except PeerError:
            if not vendor.ended:
                raise
        return await (await self._wait_for_plugin(ids, admission=admission)).call(call)

    async def preferred(
        self, available: Sequence[DeviceId], must_include: Sequence[DeviceId], size: int
    ) -> Sequence[DeviceId] | None:
        """Return the plugin's choice, unchecked; ``None`` if it does not choose, is unavailable, or hangs.

        ``available`` is passed to the plugin in the given order. If the plugin is restarting, this call and
        the Allocate call that follows share one time limit for waiting for it. Raises ``PeerError`` if the
        call fails, with the code DEADLINE_EXCEEDED if it times out.
        """
        if not self.options.get_preferred_allocation_available:
            return None
        try:
            vendor = await self._wait_for_plugin(available, admission=True)
        except PeerError:
            return None
        # AMD's plugin exits when it is asked about a device that it does not know.
        if vendor.hangs or not vendor.has(available) or not vendor.options.get_preferred_allocation_available:
            return None
        return await self._report.choice(self.name, vendor, vendor.preferred(available, must_include, size))

    @property
    def _serves(self) -> bool:
        return self._current is not None and not self._current.trouble

    @property
    def _in_grace(self) -> bool:
        """Whether the plugin has disconnected and is still within its grace period.

        A plugin that hangs gets no grace period.
        """
        return self._away_at is not None and self._grace.left(self._clock()) > 0

    @property
    def _last_stream_was_short(self) -> bool:
        """Whether the last stream ended almost as soon as it was opened."""
        if self._current is None or self._away_at is None:
            return False
        return self._away_at - self._current.connected_at < SHORT_STREAM_SECONDS

    async def _wait_for_plugin(self, ids: Collection[DeviceId], *, admission: bool) -> Vendor:
        """Wait until a connected plugin has listed the devices, and return it. The wait is bounded.

        A connection alone is not enough: Intel's plugin rejects its own devices between its start and its
        first scan.
        """

        def found() -> Vendor | None:
            current = self._current
            return current if current is not None and not current.ended and current.has(ids) else None

        if (vendor := found()) is not None:
            return vendor
        if self.away:
            now = self._clock()
            await self._wait(found, self._grace.admission_wait(now) if admission else self._grace.left(now))
        # An admission blocks the kubelet's main loop, so the kubelet cannot restart the plugin's container
        # meanwhile. That is why the wait above is short. A plugin that already listens needs no restart, so
        # here an admission may wait for the whole grace period.
        await self._wait(lambda: found() or not self._starting or None, self._grace.left(self._clock()))
        if self._current is None or self._current.ended:
            away = f"its device plugin has been unavailable for {self.for_seconds:.1f} s: {self.reason}"
            raise PeerError(away, code="UNAVAILABLE")
        # The plugin may no longer list the devices. It decides itself how to respond to that.
        return self._current

    @property
    def _starting(self) -> bool:
        """Whether a plugin is expected to be ready soon.

        That is so while a plugin is being connected, or is connected but has not listed its devices. It is
        also so before the first attempt to connect, when the previous daemon may still be connected to the
        plugin.
        """
        current = self._current
        if not self.tried.is_set():
            return True
        return self._connecting or (current is not None and current.lives and current.devices is None)

    async def _wait(self, condition: Callable[[], object | None], seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self.changed.until(condition)

    def _candidates_to_dial(self) -> Sequence[Candidate]:
        """Return the candidates to dial, newest first.

        While a plugin serves, only a newer process at the same socket path may replace it.
        """
        current = self._current
        if not self._allowed:
            return ()
        if self._serves and current is not None:
            same = self._candidates.at(current.socket)
            return (same,) if same is not None and same.identity not in (None, current.identity) else ()
        tried = (current.socket, current.identity) if current is not None and current.lives else None
        sockets = [(one, one.present()) for one in self._candidates]
        return [one for one, found in sockets if found is not None and (one.socket, found) != tried]

    async def _connect_one_of(self, candidates: Iterable[Candidate]) -> bool:
        for candidate in candidates:
            candidate.untried = False
            vendor = Vendor(candidate.socket, candidate.options, self._context, on_change=self._on_change)
            before, candidate.devices = candidate.devices, None
            self._connecting = True
            try:
                await vendor.open(before=(candidate.identity, before) if before else None)
            except PeerError as error:
                self._refusal = str(error)
                self._report.not_connected(self.name, candidate.socket.name, str(error))
                continue
            finally:
                self._connecting = False
                self.changed.notify()
            candidate.identity = vendor.identity
            self._make_current(vendor)
            return True
        return False

    def _make_current(self, vendor: Vendor) -> None:
        former, self._current = self._current, vendor
        self._replaced = [one for one in (*self._replaced, former) if one is not None and one.lives]
        away_seconds = None
        if self._away_at is not None:
            away_seconds = self.for_seconds
            self._grace.end(self._clock())
        self._away_at, self._refusal = None, ""
        self._report.connected(self.name, vendor, away_seconds=away_seconds)
        self._on_change(vendor)
        self._on_saved_state_change()

    def _on_change(self, vendor: Vendor) -> None:
        if vendor is not self._current:
            return
        if vendor.devices is not None and vendor.devices != self._last_devices:
            self._last_devices = vendor.devices
            self._on_saved_state_change()
        if vendor.ended and self._away_at is None:
            self._begin_outage(connected_seconds=self._clock() - vendor.connected_at)
            if self._allowed:
                self._report.away(self.name, vendor.socket.name, reason=vendor.ended)
        if self._allowed:
            self._report.answering(self.name, vendor)
        if vendor.trouble:
            self._connect_due.set()
        self.changed.notify()

    def _begin_outage(self, *, connected_seconds: float) -> None:
        now = self._away_at = self._clock()
        self._grace.begin(now, connected_seconds=connected_seconds)
        if self._grace_over is not None:
            self._grace_over.cancel()
        # Add a millisecond, so that the grace period is certainly over when the timer fires.
        left_seconds = self._grace.left(now) + 0.001
        self._grace_over = asyncio.get_running_loop().call_later(left_seconds, self._end_grace)

    def _end_grace(self) -> None:
        if self.withdrawn and self._allowed:
            self._report.gave_up(self.name, self._times.grace)
            self._on_saved_state_change()
        self.changed.notify()
