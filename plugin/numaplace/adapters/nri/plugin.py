"""What a plugin is asked, and what it says of itself."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Protocol

from numaplace.adapters.nri.values import Container, Created, Pod, Resources, Runtime, Update
from numaplace.util.errors import InputError

_NAME = re.compile(r"[A-Za-z0-9_.+-]+")
_INDEX = re.compile(r"[0-9]{2}")


class Event(IntEnum):
    """Upstream's numbers of the events that a plugin gets here. Runtimes know more."""

    STOP_POD = 2
    REMOVE_POD = 3
    CREATE_CONTAINER = 4
    POST_START_CONTAINER = 7
    UPDATE_CONTAINER = 8
    STOP_CONTAINER = 10
    REMOVE_CONTAINER = 11


SUBSCRIBED = sum(1 << (event - 1) for event in Event)


@dataclass(frozen=True, slots=True)
class Identity:
    """A plugin's name, and its place among others: they are asked in the order of their two digits.

    A later plugin sees what an earlier one has set. Names are not checked for being unique.
    """

    name: str
    index: str

    def __post_init__(self) -> None:
        if not _NAME.fullmatch(self.name):
            raise InputError(f"plugin name {self.name!r}: letters, digits and _.+- are allowed")
        if not _INDEX.fullmatch(self.index):
            raise InputError(f"plugin index {self.index!r}: two digits are allowed, 00 to 99")


class Plugin(Protocol):
    """Runs on the event loop. The runtime waits for each answer, and starts no other container meanwhile.

    An exception, or an answer that is late, is answered for the plugin with "no change". Only
    ``PodRefusedError`` fails the runtime's operation.
    """

    async def synchronize(
        self, runtime: Runtime, pods: Sequence[Pod], containers: Sequence[Container]
    ) -> Sequence[Update]:
        """Take the state of a runtime that is connected from now on: everything that exists."""

    async def create_container(self, pod: Pod, container: Container) -> Created: ...

    async def start_container(self, pod: Pod, container: Container) -> None:
        """Note that a container has started. Its creation may have been missed."""
        del pod, container

    async def update_container(
        self, pod: Pod, container: Container, requested: Resources
    ) -> Sequence[Update]:
        """Return changes; one of the container itself goes before what is requested."""

    async def stop_container(self, pod: Pod, container: Container) -> Sequence[Update]:
        """Note that a container has ended, in whatever way, and return changes of others."""

    async def remove_container(self, pod: Pod, container: Container) -> None: ...

    async def stop_pod(self, pod: Pod) -> None:
        """Note that a sandbox has stopped: its pod has terminated, or gets another sandbox."""
        del pod

    async def remove_pod(self, pod: Pod) -> None: ...

    async def reconcile(self, push: Callable[[Sequence[Update]], None]) -> None:
        """Run from ``synchronize`` until the connection ends.

        Updates passed to ``push`` are sent at once if the runtime allows it, else with the next response.
        """
        del push


class Environment(Protocol):
    """Adds environment variables to new containers, whether or not the plugin changes them."""

    async def missing(
        self, key: tuple[str, str], name: str, *, uid: str, env: Iterable[str], limit_seconds: float
    ) -> Mapping[str, str]:
        """Return the variables to add to a container, in time. ``key`` is its pod's namespace and name.

        ``env`` has its ``NAME=value`` items, including those from earlier plugins. None of these names may be
        returned: the runtime fails a container if two plugins set one variable.
        """


class Observer(Protocol):
    """Is told how it goes: for logs and metrics."""

    def connected(self, runtime: Runtime) -> None:
        """Note a runtime whose state the plugin has taken; events follow."""

    def disconnected(self, reason: str) -> None:
        """Note the end of a connection, or of an attempt to get one."""

    def answered(self, method: str, outcome: str, seconds: float) -> None:
        """Note an answer: ``ok``, ``rejected``, ``late``, ``failed``, ``undecodable`` or ``unknown``."""

    def failed(self, method: str, error: Exception) -> None:
        """Note an exception of the plugin."""
