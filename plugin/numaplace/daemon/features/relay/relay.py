"""Manages all vendor plugins: accepts their registrations, and keeps one connection for each resource.

A *redirected* plugin registers here instead of with the kubelet. If ``RelayRules`` allows its resource, a
``RelayedResource`` connects to it. Otherwise the registration is *parked*: kept unused, in case a reload
allows it. Plugins that have registered with the kubelet are handled by ``attach.attacher``. To *supply* a
resource is to provide its devices and the responses to Allocate (``daemon.resources.supply``).
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from numaplace.adapters.host.vendor_numa import NumaLookup
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.constants import KUBELET_SOCKET, OWN_DIRECTORY, OWN_PREFIX, REGISTRY_DIRECTORY
from numaplace.adapters.kubelet.directories import DirectoryWatch
from numaplace.adapters.kubelet.sockets import foreign_listener, socket_identity
from numaplace.core.model.names import ResourceName
from numaplace.daemon.features.relay.attach.attached import AttachedPlugin
from numaplace.daemon.features.relay.attach.attacher import AttachContext, Attacher
from numaplace.daemon.features.relay.memory import Recalled, VendorMemory
from numaplace.daemon.features.relay.parked import STANDBY, Parked, ParkedRegistrations
from numaplace.daemon.features.relay.registry.watch import RegistryWatch
from numaplace.daemon.features.relay.relayed import RelayedResource
from numaplace.daemon.features.relay.report import RelayReport, VendorProblem
from numaplace.daemon.features.relay.rules import NOT_CONFIGURED, RelayRules
from numaplace.daemon.features.relay.supply import RelaySupply
from numaplace.daemon.features.relay.times import RelayTimes
from numaplace.daemon.features.relay.vendor import VendorContext
from numaplace.daemon.features.relay.vendors.registration_server import (
    RegistrationServer,
    VendorRegistration,
    has_room_for_sockets,
)
from numaplace.daemon.resources.front import KubeletFacts
from numaplace.metrics.metrics import Metrics
from numaplace.util.logs import EventLog
from numaplace.util.patience import patient_timeout
from numaplace.util.problem_log import ProblemLog
from numaplace.util.supervise import end_tasks, supervise
from numaplace.util.threads import in_thread

MAX_ACCEPTED = 64
"""The limit on resources that the configuration does not name.

Such a resource matches a pattern of ``relay.accept``, or is found through ``relay.attach``.
"""
MEMORY_FILE = "relay.json"
MEMORY_PAUSE_SECONDS = 0.3


@dataclass(frozen=True, slots=True)
class RelayContext:
    """The relay's dependencies.

    ``known_nodes`` returns the machine's NUMA nodes. ``clock`` is monotonic, in seconds. Until ``owned`` is
    set, another daemon is connected to the plugins, and the relay only reads ``relay.json``.
    """

    directories: DirectoryWatch
    known_nodes: Callable[[], Collection[int]]
    metrics: Metrics
    log: EventLog
    clock: Callable[[], float]
    owned: asyncio.Event
    kubelet: Callable[[], KubeletFacts]
    times: RelayTimes = field(default_factory=RelayTimes)


class Relay:
    """Serves vendor plugins while the context ``running`` is open.

    ``on_names`` is called whenever a resource may have been added to ``names``.
    """

    def __init__(self, rules: RelayRules, context: RelayContext, *, on_names: Callable[[], None]) -> None:
        self.rules = rules
        self._context = context
        self._on_names = on_names
        self._report = RelayReport(context.log, context.metrics, clock=context.clock)
        self.resources: dict[ResourceName, RelayedResource] = {}
        self._disallowed: dict[ResourceName, RelayedResource] = {}
        """The resources that a reload has removed from the configuration, while their plugins are connected.

        The connections stay open. A later reload may allow a resource again, and its plugin would not
        register a second time. Also, AMD's plugin exits when its stream ends.
        """
        self._parked = ParkedRegistrations()
        self._memory_due = asyncio.Event()
        self._unwritten = ProblemLog(context.log, "cannot write the relay's state file", clock=context.clock)
        self._server: RegistrationServer | None = None
        self._listeners: list[asyncio.Task[None]] = []
        self._tasks: dict[ResourceName, asyncio.Task[None]] | None = None
        self._dropped: list[asyncio.Task[None]] = []
        without_lists = VendorContext(context.known_nodes, context.clock, context.times)
        self.attacher = Attacher(
            self, AttachContext(context.kubelet, context.directories, without_lists, self._report)
        )
        for name in rules.named:
            self._add(name)

    @property
    def directory(self) -> Path:
        return self.rules.directory

    @property
    def listening(self) -> bool:
        return self._server is not None and self._server.listening

    @property
    def names(self) -> frozenset[ResourceName]:
        """The resources that plugins may supply.

        A resource that only matches a name pattern is included once a plugin has registered it.
        """
        return frozenset(self.resources)

    @property
    def parked(self) -> Sequence[Parked]:
        waiting = (
            Parked(name, one.socket, one.options, STANDBY, one.at_seconds)
            for name, resource in self.resources.items()
            for one in resource.standby
        )
        now = self._context.clock()
        disallowed = (
            Parked(name, Path(resource.endpoint), resource.options, self.rules.refusal(name), now)
            for name, resource in self._disallowed.items()
            if resource.connected and not self._parked.has(name)
        )
        return (*waiting, *disallowed, *self._parked)

    @property
    def stranded(self) -> int:
        """The number of running plugins that have registered a resource that is not in the configuration."""
        names = {name for name, resource in self._disallowed.items() if resource.connected}
        names.update(one.resource for one in self._parked if not foreign_listener(one.socket))
        return sum(self.rules.refusal(name) == NOT_CONFIGURED for name in names)

    @property
    def troubles(self) -> Iterator[tuple[str, VendorProblem, str]]:
        """The plugins' current problems, each as resource, kind and detail."""
        return self._report.troubles

    def supply(self, name: ResourceName, numa: NumaLookup | None) -> RelaySupply:
        """Return a ``Supply`` for the resource. ``numa`` looks up NUMA nodes that the plugin omits."""
        return RelaySupply(self._add(name), numa, self._context.metrics, self._report)

    def attach(self, plugin: AttachedPlugin) -> RelayedResource | None:
        """Supply the plugin's resource from this plugin. Return ``None`` if there are too many resources."""
        if not self._has_room(plugin.name):
            return None
        resource = self._add(plugin.name)
        resource.attach(plugin)
        self._on_names()
        return resource

    async def change(self, rules: RelayRules) -> None:
        """Apply a new configuration.

        numaplace stops using the plugins that the new configuration forbids, and starts using the parked
        plugins that it allows. Open connections are kept, even those in a directory where the relay no longer
        listens.
        """
        former, self.rules = self.rules, rules
        for name in [name for name in self.resources if rules.refusal(name)]:
            self._disallowed[name] = self.resources.pop(name)
            self._disallowed[name].allow(allowed=False)
            self._report.forget(name)
            self._memory_due.set()
        for name in (*rules.named, *(name for name in self._disallowed if not rules.refusal(name))):
            self._add(name)
        self._on_names()
        for one in self._parked.take_all():
            self._accept_or_park(one.resource, one.socket, one.options)
        self.attacher.wake()
        if len({(one.listens, one.directory, one.kubelet_directory) for one in (former, rules)}) > 1:
            await self._stop_listening(former.directory)
            self._listen(after=())
            self._memory_due.set()

    def drop_expired(self) -> bool:
        """Drop the resources whose plugins are gone, and return whether ``names`` has changed.

        An allowed resource is dropped only after ``RelayTimes.expiry``, and never if the configuration names
        it.
        """
        for name in [name for name, resource in self._disallowed.items() if not resource.connected]:
            del self._disallowed[name]
            self._drop(name)
        accepted = self.resources.keys() - self.rules.named
        expired = [name for name in accepted if self.resources[name].expired]
        for name in expired:
            del self.resources[name]
            self._drop(name)
            self._report.expired(name)
        return bool(expired)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Serve plugins. Before accepting registrations, reconnect to the previous daemon's plugins."""
        known = await self._restore_saved_plugins() if self.rules.listens else ()
        self._tasks = {}
        for resource in self.resources.values():
            self._start(resource)
        self._listen(after=known)
        remembering = self._supervised("relay-memory", self._save_plugins)
        attaching = self._supervised("relay-attach", self.attacher.run)
        try:
            yield
        finally:
            running, self._tasks = (attaching, remembering, *self._tasks.values(), *self._dropped), None
            await asyncio.gather(end_tasks(running), self._stop_listening(self.directory))

    def _listen(self, *, after: Collection[RelayedResource]) -> None:
        if not self.rules.listens:
            return
        directory, kubelet_directory, context = self.directory, self.rules.kubelet_directory, self._context
        server = self._server = self._registration_server(directory, sockets=directory)
        at_kubelet = self._registration_server(kubelet_directory / OWN_DIRECTORY, sockets=kubelet_directory)
        registry = RegistryWatch(
            directory.parent / REGISTRY_DIRECTORY,
            context.directories,
            on_plugin=lambda found: self._accept_or_park(
                ResourceName(found.resource), found.endpoint, pb.DevicePluginOptions()
            ),
            on_problem=self._report.registry_problem,
            clock=context.clock,
        )
        context.directories.follow(directory, self._on_directory_change)
        self._listeners = [
            self._supervised("relay-registration", lambda: self._serve(server, after=after)),
            self._supervised("relay-registration-at-kubelet", lambda: self._serve(at_kubelet, after=after)),
            self._supervised("relay-registry", registry.run),
            self._supervised("relay-forgotten", self._remove_unregistered_sockets),
        ]
        # A plugin can be redirected by its environment variable KUBELET_SOCKET, or by its hostPath volume.
        # This server is for a plugin on which both were changed.
        if has_room_for_sockets(directory / OWN_DIRECTORY):
            both = self._registration_server(directory / OWN_DIRECTORY, sockets=directory)
            task = self._supervised("relay-registration-by-variable", lambda: self._serve(both, after=after))
            self._listeners.append(task)

    async def _stop_listening(self, directory: Path) -> None:
        self._context.directories.unfollow(directory, self._on_directory_change)
        await end_tasks(self._listeners)

    @property
    def _memory(self) -> VendorMemory:
        rules, parent = self.rules, self.directory.parent
        directories = {rules.directory, rules.kubelet_directory}
        return VendorMemory(parent / MEMORY_FILE, directories, parent / REGISTRY_DIRECTORY, rules.procfs)

    async def _restore_saved_plugins(self) -> Sequence[RelayedResource]:
        """Restore the plugins that the previous daemon saved, and return their resources."""
        memory, limit_seconds = self._memory, self._context.times.recall
        read = partial(memory.read, known_nodes=self._context.known_nodes())
        try:
            async with patient_timeout(limit_seconds):
                recalled = await in_thread(read, name="relay memory")
        except TimeoutError:
            recalled = Recalled(problem=f"not read within {limit_seconds:g} s")
        self._report.recalled(memory.path, recalled)
        resources = []
        for vendor in recalled.vendors:
            if not self.rules.refusal(vendor.resource) and self._has_room(vendor.resource):
                resources.append(resource := self._add(vendor.resource))
                resource.remembered(vendor, shared=self._is_shared(vendor.socket))
        return resources

    def _is_shared(self, socket: Path) -> bool:
        return socket.parent == self.rules.kubelet_directory

    def _drop(self, name: ResourceName) -> None:
        self._report.forget(name)
        if self._tasks is not None:
            task = self._tasks.pop(name)
            task.cancel()
            self._dropped = [*(other for other in self._dropped if not other.done()), task]

    async def _serve(self, server: RegistrationServer, *, after: Collection[RelayedResource]) -> None:
        """Start a registration server, but first let the resources in ``after`` reconnect to their plugins.

        The order matters because some plugins restart when they see a new registration socket.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(self._context.times.adopt):
                await asyncio.gather(*(one.tried.wait() for one in after))
        await server.run()

    async def _remove_unregistered_sockets(self) -> None:
        """Remove the sockets of plugins that have not registered since the relay started.

        Such a plugin wrongly assumes that it is still registered. Removing its socket makes it register
        again. A starting kubelet removes all sockets for that reason. The relay does not remove the sockets
        of plugins that have registered, or that were restored from ``relay.json``.
        """
        before = {path: socket_identity(path) for path in self._sockets()}
        await asyncio.sleep(self._context.times.forgotten)
        known = {one.socket for one in self._parked}
        known.update(socket for one in self.resources.values() for socket in one.sockets)
        for path in before.keys() - known:
            if before[path] is not None and socket_identity(path) == before[path]:
                with suppress(OSError):
                    path.unlink()
                self._report.forgotten(path.name)
        await asyncio.Event().wait()

    def _sockets(self) -> Collection[Path]:
        try:
            found = list(self.directory.iterdir())
        except OSError:
            return ()
        return [
            path for path in found if path.name != KUBELET_SOCKET and not path.name.startswith(OWN_PREFIX)
        ]

    def _registration_server(self, directory: Path, *, sockets: Path) -> RegistrationServer:
        """Return a server in ``directory`` for plugins that have their own sockets in ``sockets``."""

        def registered(registration: VendorRegistration) -> None:
            self._accept_or_park(registration.resource, sockets / registration.endpoint, registration.options)

        return RegistrationServer(
            directory,
            self._context.directories,
            on_register=registered,
            on_refused=self._report.refused,
            on_flood=self._report.floods,
            on_lost=lambda: self._context.log.warning(
                "another process now serves the vendor plugins", directory=str(directory)
            ),
            clock=self._context.clock,
        )

    def _accept_or_park(self, name: ResourceName, socket: Path, options: pb.DevicePluginOptions) -> None:
        """Pass a registration to its resource, or park it if the resource is not allowed."""
        reason = self.rules.refusal(name)
        if not reason and not self._has_room(name):
            reason = f"{MAX_ACCEPTED} resources have registered through `relay.accept`, which is the limit"
        if reason:
            new = self._parked.add(Parked(name, socket, options, reason, self._context.clock()))
            self._report.parked(name, socket.name, reason, new=new)
            return
        self._report.registered(name)
        known = name in self.resources
        self._add(name).registered(socket, options, shared=self._is_shared(socket))
        if not known:
            self._on_names()

    def _has_room(self, name: ResourceName) -> bool:
        extra = self.resources.keys() - self.rules.named
        return name in self.resources or len(extra) < MAX_ACCEPTED

    def _add(self, name: ResourceName) -> RelayedResource:
        if name in self.resources:
            return self.resources[name]
        context, report = self._context, self._report
        if resource := self._disallowed.pop(name, None):
            self.resources[name] = resource
            resource.allow(allowed=True)
            self._memory_due.set()
            return resource
        vendors = VendorContext(
            context.known_nodes,
            context.clock,
            context.times,
            refused=lambda reason: report.list_refused(name, reason),
            repaired=lambda repairs: report.list_repaired(name, repairs),
        )
        resource = RelayedResource(name, vendors, report, on_saved_state_change=self._memory_due.set)
        self.resources[name] = resource
        if self._tasks is not None:
            self._start(resource)
        return resource

    def _start(self, resource: RelayedResource) -> None:
        assert self._tasks is not None  # noqa: S101 - called while running
        self._tasks[resource.name] = self._supervised("relay-vendor", resource.run, resource=resource.name)

    def _on_directory_change(self, _name: str) -> None:
        for resource in self.resources.values():
            resource.retry_connecting()

    async def _save_plugins(self) -> None:
        """Save the connected plugins in ``relay.json``, shortly after each change."""
        while True:
            await self._memory_due.wait()
            await asyncio.sleep(MEMORY_PAUSE_SECONDS)
            self._memory_due.clear()
            if not self.rules.listens:
                continue
            vendors = [known for one in self.resources.values() if (known := one.to_remember()) is not None]
            try:
                await in_thread(partial(self._memory.write, vendors), name="relay memory")
            except (OSError, TimeoutError) as error:
                self._unwritten.happened(str(error), reason=str(error))
                await asyncio.sleep(self._context.times.write_retry)
                self._memory_due.set()
            else:
                self._unwritten.ended()

    def _supervised(
        self, task: str, run: Callable[[], Awaitable[None]], *, resource: str | None = None
    ) -> asyncio.Task[None]:
        context = self._context

        async def once_owned() -> None:
            await context.owned.wait()
            await supervise(
                task, run, log=context.log, restarted=context.metrics.restart_counter(task), resource=resource
            )

        return asyncio.create_task(once_owned(), name=task)
