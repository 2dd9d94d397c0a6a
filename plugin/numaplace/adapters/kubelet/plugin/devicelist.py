"""Holds the device list of one resource, and passes each new list to all open ListAndWatch streams."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from numaplace.adapters.kubelet.signals import Signal
from numaplace.core.model.device import Device
from numaplace.util.patience import patient_timeout


@dataclass(frozen=True, slots=True)
class DeviceList:
    """All devices of a resource. ``version`` increases whenever the devices change."""

    version: int
    devices: tuple[Device, ...] = ()

    def replaced_by(self, devices: Iterable[Device]) -> DeviceList:
        """Return a list of these devices with the next version number.

        If the devices and their order are unchanged, return ``self``.
        """
        devices = tuple(devices)
        return self if devices == self.devices else DeviceList(self.version + 1, devices)


@dataclass(slots=True, eq=False)
class StreamCursor:
    """The version of the list that one open stream has written; ``None`` before its first message."""

    version: int | None = None


class DeviceListBroadcaster:
    """Holds the current device list, and wakes all ListAndWatch streams when it is replaced.

    Publishing never raises or blocks. The broadcaster knows which version each stream has written, so that a
    publisher can wait until its list has been sent.
    """

    def __init__(self, initial: DeviceList | None = None) -> None:
        self.current = initial or DeviceList(0)
        self._changed = Signal()
        self._cursors: set[StreamCursor] = set()
        self._written = Signal()

    @property
    def followed(self) -> bool:
        """Whether any stream is open."""
        return bool(self._cursors)

    @property
    def shown(self) -> bool:
        """Whether a stream is open, and every open stream has written a list."""
        return self.followed and all(one.version is not None for one in self._cursors)

    def publish(self, devices: DeviceList) -> None:
        """Replace the list.

        If the devices have changed, the new list must have a new version. ``DeviceList.replaced_by`` ensures
        that.
        """
        if devices == self.current:
            return
        self.current = devices
        self._changed.notify()

    async def wait_change(self, version: int, *, ended: Callable[[], bool] = lambda: False) -> DeviceList:
        """Return the list once its version differs from ``version``, or once ``ended`` returns true.

        Call ``wake`` when the result of ``ended`` changes.
        """
        return await self._changed.until(
            lambda: self.current if self.current.version != version or ended() else None
        )

    def wake(self) -> None:
        """Make each ``wait_change`` check its ``ended`` function again."""
        self._changed.notify()

    @contextmanager
    def following(self) -> Iterator[StreamCursor]:
        """Count a stream as open while the context lasts."""
        cursor = StreamCursor()
        self._cursors.add(cursor)
        try:
            yield cursor
        finally:
            self._cursors.discard(cursor)
            self._written.notify()

    def written(self, cursor: StreamCursor, version: int) -> None:
        """Note that the stream has written this version."""
        cursor.version = version
        self._written.notify()

    async def delivered(self, timeout_seconds: float) -> bool:
        """Wait until every open stream has written the current list; return false after the time limit.

        A written list is on its way to the kubelet, which may not have applied it yet.
        """
        version = self.current.version
        if self._is_written_everywhere(version):
            return True
        try:
            async with patient_timeout(timeout_seconds):
                await self._written.until(lambda: self._is_written_everywhere(version) or None)
        except TimeoutError:
            return False
        return True

    def _is_written_everywhere(self, version: int) -> bool:
        return all(one.version is not None and one.version >= version for one in self._cursors)
