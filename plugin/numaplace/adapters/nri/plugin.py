"""The interfaces that an NRI plugin implements, and the identity with which it registers."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Protocol

from numaplace.adapters.nri.values import Container, Created, Pod, Resources, Runtime, Update


class Event(IntEnum):
    """The events to which the plugin subscribes, with NRI's numbers. Runtimes have further events."""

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
    """A plugin's name and its two-digit index. The runtime calls plugins in the order of their indexes.

    A later plugin sees the changes of an earlier one. The runtime does not check that names are unique.
    """

    name: str
    index: str


class Plugin(Protocol):
    """Handles the runtime's events, on the event loop.

    The runtime waits for each response, and starts no other container meanwhile. If a method raises an
    exception or takes too long, the runtime gets a response that requests no change. Only ``PodRefusedError``
    fails the runtime's operation.
    """

    async def synchronize(
        self, runtime: Runtime, pods: Sequence[Pod], containers: Sequence[Container]
    ) -> Sequence[Update]:
        """Receive all existing pods and containers at the start of a connection, and return updates."""

    async def create_container(self, pod: Pod, container: Container) -> Created: ...

    async def start_container(self, pod: Pod, container: Container) -> None:
        """Note that a container has started. The plugin may not have seen its creation."""
        del pod, container

    async def update_container(
        self, pod: Pod, container: Container, requested: Resources
    ) -> Sequence[Update]:
        """Handle a request to change a container's resources, and return updates of any containers.

        An update of this container itself overrides the ``requested`` resources.
        """

    async def stop_container(self, pod: Pod, container: Container) -> Sequence[Update]:
        """Note that a container has stopped, for any reason, and return updates of other containers."""

    async def remove_container(self, pod: Pod, container: Container) -> None: ...

    async def stop_pod(self, pod: Pod) -> None:
        """Note that a pod's sandbox has stopped. Either the pod has terminated, or it gets a new sandbox."""
        del pod

    async def remove_pod(self, pod: Pod) -> None: ...

    async def reconcile(self, push: Callable[[Sequence[Update]], None]) -> None:
        """Do background work. This is started after ``synchronize``, and cancelled when the connection ends.

        Call ``push`` to update containers. The updates are sent at once if the runtime accepts unsolicited
        updates. Otherwise they are added to the next response.
        """
        del push

    def urgent(self, due: Collection[Update]) -> Collection[Update]:
        """Return the waiting updates that justify a second connection now (``second_connection``).

        Return none while a container may be stopping, because the connection would then stall the node.
        """
        del due
        return ()


class Environment(Protocol):
    """Adds environment variables to new containers. It works independently of ``Plugin.create_container``."""

    async def missing(
        self, key: tuple[str, str], name: str, *, uid: str, env: Iterable[str], limit_seconds: float
    ) -> Mapping[str, str]:
        """Return the variables to add to the container ``name``, within ``limit_seconds``.

        ``key`` is the pod's namespace and name. ``env`` has the container's ``NAME=value`` items, including
        those from earlier plugins. The result must not contain any of these names, because the runtime fails
        a container if two plugins set the same variable.
        """


class Observer(Protocol):
    """Receives connection events and the outcomes of calls, for logs and metrics."""

    def connecting(self) -> None:
        """Note that the socket is connected. The runtime may take long to send its list of containers."""

    def listing(self) -> None:
        """Note that the runtime is sending its list of containers."""

    def connected(self, runtime: Runtime) -> None:
        """Note that the plugin has synchronized with a runtime, and will receive its events from now on."""

    def connecting_again(self, containers: int) -> None:
        """Note that a second connection is opened for the urgent updates of this many containers."""

    def disconnected(self, reason: str) -> None:
        """Note that a connection has ended, or that an attempt to connect has failed."""

    def answered(self, method: str, outcome: str, seconds: float) -> None:
        """Note the outcome of a call.

        It is ``ok``, ``rejected``, ``late``, ``failed``, ``undecodable`` or ``unknown``.
        """

    def failed(self, method: str, error: Exception) -> None:
        """Note an exception that the plugin has raised."""
