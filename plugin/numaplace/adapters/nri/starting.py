"""Sends the updates of a starting container again once the container has started.

An *update* is an NRI plugin's change to a container's CPUs or memory nodes. While a container is starting,
containerd can lose an update in two ways, and reports no error for either:

- If containerd has not stored the container yet, it skips the update.
- If the container is stored but not yet running, the update changes only the OCI spec, which runc may have
  read already (``updateContainerResources``).
"""

import asyncio
import re
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from typing import NoReturn

from numaplace.adapters.nri.values import Runtime, Update

_UNSOLICITED_SINCE = (0, 12, 1)
"""The first NRI version in which a plugin can safely send unsolicited updates.

In older versions, a plugin's call of UpdateContainers could deadlock the runtime (nri#301).
"""


def takes_unasked_updates(runtime: Runtime) -> bool:
    return _version(runtime.nri_version) >= _UNSOLICITED_SINCE


def takes_second_connection(runtime: Runtime) -> bool:
    """Return whether a plugin can connect safely while containers start and stop (``second_connection``).

    containerd could deadlock before 1.7.26 and 2.0.3, and CRI-O 1.34 has no lock against that. containerd is
    recognized only by exclusion, because version 2.0 reports the name ``v2``.
    """
    version = _version(runtime.version)
    return runtime.name != "cri-o" and ((1, 7, 26) <= version < (2,) or version >= (2, 0, 3))


def _version(text: str) -> tuple[int, ...]:
    found = re.match(r"v?(\d{1,9})\.(\d{1,9})\.(\d{1,9})", text)
    return tuple(map(int, found.groups())) if found else ()


class RepeatedUpdates:
    """The updates that must be repeated, or have yet to be sent, on one connection.

    An update is *due* when it is ready to be sent. Due updates are added to the next response to the runtime,
    unless ``send_unasked`` sends them first in an UpdateContainers call, or a second connection does.
    """

    def __init__(self) -> None:
        # The containers whose updates the runtime may lose at present. Each value merges the updates that
        # were sent for the container during that time, and is ``None`` if there were none.
        self._maybe_lost: dict[str, Update | None] = {}
        self._due: dict[str, Update] = {}
        self._any_due = asyncio.Event()
        self.between_calls = asyncio.Event()
        """Cleared while the runtime waits for a response, because that response can carry the due updates."""
        self.between_calls.set()

    @property
    def due(self) -> Collection[Update]:
        return self._due.values()

    def starting(self, container: str) -> None:
        self._maybe_lost[container] = None

    def started(self, container: str) -> None:
        if (missed := self._maybe_lost.pop(container, None)) is not None:
            pushed = self._due.get(container)
            self._due[container] = missed if pushed is None else _merged(missed, pushed)
            self._any_due.set()

    def push(self, updates: Iterable[Update]) -> None:
        """Queue updates that the plugin makes by itself, and not in response to a call of the runtime."""
        for update in updates:
            self._due[update.container_id] = _merged(self._due.get(update.container_id), update)
            self._any_due.set()

    def forget(self, container: str) -> None:
        """Drop the updates of a container that has stopped, or whose CPUs another component sets."""
        self._maybe_lost.pop(container, None)
        self._due.pop(container, None)

    def with_due(self, updates: Sequence[Update]) -> Sequence[Update]:
        """Return the updates for a response: the due ones, merged with the plugin's new ``updates``.

        Where both set a field of the same container, the new update wins.
        """
        if not self._due and self._maybe_lost.keys().isdisjoint([update.container_id for update in updates]):
            return updates
        found, self._due = self._due, {}
        for one in updates:
            found[one.container_id] = _merged(found.get(one.container_id), one)
        for id_ in self._maybe_lost.keys() & found.keys():
            self._maybe_lost[id_] = _merged(self._maybe_lost[id_], found[id_])
        return tuple(found.values())

    async def send_unasked(self, send: Callable[[Sequence[Update]], Awaitable[None]]) -> NoReturn:
        """Send due updates as unsolicited UpdateContainers calls, one at a time, until cancelled."""
        while True:
            await self._any_due.wait()
            await self.between_calls.wait()
            self._any_due.clear()
            if due := self.with_due(()):
                # While this call is pending, the plugin may send newer values in a response. The runtime may
                # apply that response first, and then overwrite it with this call's older values. So treat
                # these containers as starting: any update that is sent for them during the call is repeated
                # afterwards.
                for one in due:
                    self.starting(one.container_id)
                await send(due)
                for one in due:
                    self.started(one.container_id)


def _merged(older: Update | None, newer: Update) -> Update:
    """Merge two updates of one container. The fields that ``newer`` sets win."""
    if older is None:
        return newer
    return Update(
        newer.container_id,
        newer.cpus or older.cpus,
        newer.mems or older.mems,
        newer.cpu_quota or older.cpu_quota,
        older.former_cpus if older.cpus else newer.former_cpus,
    )
