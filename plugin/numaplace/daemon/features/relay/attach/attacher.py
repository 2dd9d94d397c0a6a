"""Decides when numaplace attaches to a device plugin, and when it detaches (*leaves*).

To *attach* is to register as a newer endpoint of the plugin's resource, and to forward the kubelet's calls. A
``Front`` represents that registration. From 1.37 the kubelet keeps several endpoints for a resource
(``PluginConnected``, ``PluginDisconnected``). It calls the newest endpoint. After any endpoint has
disconnected, it calls an arbitrary one of the remaining endpoints. It keeps the devices healthy until the
last endpoint disconnects, even if that endpoint is numaplace's. An older kubelet also calls the newest
endpoint, but does not return to the plugin by itself, so numaplace has to prepare that return
(``core.attaching``). These rules follow:

- numaplace attaches only after the plugin has registered. Normally, healthy devices prove that the plugin has
  registered. But the endpoint of another numaplace daemon also keeps the devices healthy. So a new daemon
  first waits until the old daemon has left. The module ``starts`` has further conditions.
- numaplace leaves when the plugin's process, its socket or the kubelet has changed, and then attaches again.
  It also leaves when the kubelet closes its connection to the plugin, so that the devices become unhealthy.
- If a plugin registers later than numaplace, it gets the kubelet's calls, and numaplace is not notified. Pods
  then get devices without an Allocate call to numaplace, which is a *bypass*. If there is no sign of a second
  plugin for the resource, numaplace leaves and attaches again.
- If a second plugin has caused the bypass, the kubelet has three endpoints: the old plugin, numaplace and the
  new plugin. Registering again would send the new plugin's device ids to the old plugin, and leaving could
  make the kubelet call the old plugin. So if numaplace suspects a second plugin, it becomes *passive*: it
  stays registered, but expects no calls. It remains passive until one of the two plugins has gone.
- For the same reasons, numaplace does not attach if two plugins may already serve the resource (see
  ``survey``).
- In an upgrade, the plugin's next process may register before the old one exits. At that exit, the kubelet
  mostly turns to numaplace. Leaving at once would cancel its calls. So numaplace forwards them to that
  *successor*, and leaves between two admissions.

A *scan* compares the kubelet's allocatable devices with the plugins' sockets, to find plugins to attach to.
A *redirected* plugin registers with numaplace instead of the kubelet, so numaplace does not attach to it.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple, Protocol

from numaplace.adapters.kubelet.attach_records import RecordFile, new_record
from numaplace.adapters.kubelet.channel import to_the_end
from numaplace.adapters.kubelet.connections import closed_connections
from numaplace.adapters.kubelet.constants import KUBELET_SOCKET, OWN_DIRECTORY, OWN_PREFIX
from numaplace.adapters.kubelet.directories import DirectoryWatch
from numaplace.adapters.kubelet.plugin_sockets import (
    SocketOwners,
    attaches_from_minor,
    socket_owners,
)
from numaplace.adapters.kubelet.sockets import (
    SocketIdentity,
    foreign_listener,
    is_served_by_numaplace,
    socket_identity,
    socket_prefix,
)
from numaplace.adapters.kubelet.versions import minor_number
from numaplace.api.relay import NotAttached, UnattachedResource
from numaplace.core.attaching import Cause
from numaplace.core.model.device import Device
from numaplace.core.model.names import ResourceName
from numaplace.core.model.podresources import Allocatable
from numaplace.core.model.text import listed
from numaplace.daemon.features.relay.attach.attached import AttachedPlugin
from numaplace.daemon.features.relay.attach.crash_loop import RECORD, STABLE_SECONDS, CrashLoop
from numaplace.daemon.features.relay.attach.dials import Dials
from numaplace.daemon.features.relay.attach.find import healthy_devices
from numaplace.daemon.features.relay.attach.starts import PluginStarts
from numaplace.daemon.features.relay.attach.survey import Survey, take_survey
from numaplace.daemon.features.relay.relayed import RelayedResource
from numaplace.daemon.features.relay.report import RelayReport
from numaplace.daemon.features.relay.rules import RelayRules
from numaplace.daemon.features.relay.vendor import Vendor, VendorContext
from numaplace.daemon.resources.front import Front, KubeletFacts
from numaplace.util.errors import PeerError
from numaplace.util.pacing import TokenBucket
from numaplace.util.supervise import end_tasks
from numaplace.util.threads import in_thread
from numaplace.util.waiting import until_set

SETTLE_SECONDS = 0.05
"""The pause before each scan, in which the kubelet finishes an admission or notices a closed endpoint."""
TICK_SECONDS = 1.0
RESCAN_SECONDS = 30.0
"""The longest time between scans.

A scan normally follows each write of the kubelet's checkpoint. This interval covers a kubelet that cannot
write the checkpoint.
"""
SCANS_PER_SECOND, SCANS_AT_ONCE = 1.0, 10
"""Limits the scans: each allocation triggers one, and each scan calls GetAllocatableResources."""
UNCALLED_SECONDS = 1.0
"""numaplace concludes that it is bypassed only if the kubelet has not called it for this long."""
REFUSED_SECONDS, LONGEST_REFUSED_SECONDS = 10.0, 3600.0
"""The pause after a failed registration with the same kubelet. It doubles with each failure in a row."""
CONNECTIONS_SECONDS = 5.0
"""The interval between two readings of the kubelet's connections."""
READ_SECONDS = 5.0
"""The timeout for reading those connections, and for ``take_survey``."""
RECENT_SECONDS = 3600.0
"""How long a bypass counts as recent."""
MAX_RECENT = 1000


class Obstacle(NamedTuple):
    """Why numaplace does not attach to the plugin of a resource."""

    code: NotAttached
    reason: str


class _Refusal(NamedTuple):
    """The last failed registration of a resource."""

    front: Front
    at_seconds: float
    pause_seconds: float


class Resources(Protocol):
    """The part of ``relay.Relay`` that the attacher uses."""

    @property
    def rules(self) -> RelayRules: ...

    @property
    def resources(self) -> Mapping[ResourceName, RelayedResource]: ...

    def attach(self, plugin: AttachedPlugin) -> RelayedResource | None:
        """Supply the plugin's resource from this plugin. Return ``None`` if there are too many resources."""


@dataclass(frozen=True, slots=True)
class AttachContext:
    """The dependencies of the attacher.

    ``kubelet`` returns the current ``KubeletFacts``. It is a function because a reload of the configuration
    replaces that object.
    """

    kubelet: Callable[[], KubeletFacts]
    directories: DirectoryWatch
    vendors: VendorContext
    report: RelayReport


class Attacher:
    """Attaches to plugins while ``run`` runs.

    When ``run`` is cancelled, the attacher waits for a pause between pod admissions, and then leaves the
    plugins.
    """

    def __init__(self, relay: Resources, context: AttachContext) -> None:
        self._relay = relay
        self._context = context
        self._report = context.report
        self._clock = context.vendors.clock
        self._attached: dict[ResourceName, tuple[AttachedPlugin, asyncio.Task[None]]] = {}
        self._refused: dict[ResourceName, _Refusal] = {}
        self._starts = PluginStarts(self._clock)
        self._dials = Dials(context.vendors)
        self._due = asyncio.Event()
        self._retry = False
        self._obstacles: Mapping[ResourceName, UnattachedResource] = {}
        self._devices: Mapping[ResourceName, Sequence[Device]] = {}
        self._devices_basis: tuple[Allocatable, Collection[int]] | None = None
        self._bypasses: deque[tuple[ResourceName, float]] = deque(maxlen=MAX_RECENT)
        self._connections_read_at = self._clock()
        self._crash_loop: CrashLoop

    @property
    def obstacles(self) -> Mapping[ResourceName, UnattachedResource]:
        """The resources whose devices numaplace should choose and does not, with the reasons."""
        passive = {
            name: _passive_obstacle(plugin) for name, (plugin, _) in self._attached.items() if plugin.rivals
        }
        return {**self._obstacles, **passive}

    def just_started(self, resources: Collection[ResourceName]) -> set[ResourceName]:
        """Return those of the resources whose plugins have just started. This does no I/O."""
        if not (sockets := self._starts.recent):
            return set()
        wanted = filter(self._is_wanted, resources)
        owners = socket_owners(wanted, sockets, named=self._relay.rules.sockets)
        return {name for name, own in owners.by_resource.items() if own}

    def recent_bypasses(self, name: ResourceName) -> int:
        since = self._clock() - RECENT_SECONDS
        return sum(resource == name and at > since for resource, at in self._bypasses)

    def wake(self, _name: str = "") -> None:
        self._due.set()

    async def run(self) -> None:
        self._crash_loop = CrashLoop(
            self._relay.rules.kubelet_directory / OWN_DIRECTORY / RECORD, self._clock
        )
        try:
            await self._follow_plugins()
        except asyncio.CancelledError:
            self._crash_loop.clear()
            raise

    async def _follow_plugins(self) -> None:
        pace = TokenBucket(rate_per_second=SCANS_PER_SECOND, burst=SCANS_AT_ONCE, now_seconds=self._clock())
        directories, last_inputs = self._context.directories, None
        followed: set[Path] = set()
        try:
            while True:
                followed.update(self._directories)
                for directory in self._directories:
                    directories.follow(directory, self.wake)
                self._leave_where_due()
                await self._leave_disconnected_plugins()
                self._crash_loop.clear_if_stable()
                await self._dials.close(only_abandoned=True)
                if self._due.is_set() or self._retry or self._scan_inputs() != last_inputs:
                    await self._pause_before_scan(pace)
                    self._due.clear()
                    last_inputs, self._retry = self._scan_inputs(), False
                    await self._scan()
                await until_set(self._due, TICK_SECONDS)
        finally:
            for directory in followed:
                directories.unfollow(directory, self.wake)
            self._obstacles = {}
            await end_tasks([task for _, task in self._attached.values()])
            await self._dials.close()

    async def _pause_before_scan(self, pace: TokenBucket) -> None:
        await asyncio.sleep(SETTLE_SECONDS)
        # Skip the rate limit if a plugin has just started, because pod bindings may be waiting until
        # numaplace has attached to it. While a node boots, earlier scans have often used up the limit.
        if self.just_started(self._devices.keys() - self._attached.keys() - self._obstacles.keys()):
            return
        while pause_seconds := pace.take(self._clock()):  # noqa: ASYNC110 - waits for time
            await asyncio.sleep(pause_seconds)

    @property
    def _directories(self) -> tuple[Path, Path]:
        return self._relay.rules.kubelet_directory, self._relay.rules.kubelet_registry

    def _kubelet(self) -> SocketIdentity | None:
        return socket_identity(self._relay.rules.kubelet_directory / KUBELET_SOCKET)

    def _scan_inputs(self) -> object:
        """Return a value that changes whenever a scan could have another result.

        A new device list also changes the value, because the kubelet writes a checkpoint into its directory
        for each list.
        """
        changes = []
        for directory in self._directories:
            with suppress(OSError):
                changes.append(directory.stat().st_ctime_ns)
        facts = self._context.kubelet()
        return changes, self._relay.rules, facts.version(), facts.aligns(), self._clock() // RESCAN_SECONDS

    def _leave_where_due(self) -> None:
        rules, kubelet = self._relay.rules, self._kubelet()
        for name, (plugin, _) in list(self._attached.items()):
            front, vendor = plugin.front, plugin.vendor
            fits = socket_owners([name], [vendor.socket], named=rules.sockets).by_resource[name]
            if kubelet != front.kubelet:
                front.end("the kubelet has restarted")
            elif not (fits and rules.attaches(name)) or self._needs_list(name):
                front.end("the configuration has changed")
            elif self._is_redirected(name):
                front.end("a plugin has registered the resource with numaplace", cause=Cause.REDIRECTED)
            elif plugin.rivals:
                plugin.rivals = self._rivals(plugin)
                if not plugin.rivals:
                    front.end("the second plugin has exited")
            elif socket_identity(vendor.socket) != vendor.identity:
                self._find_successor(plugin)
                front.end("the plugin's socket was removed or replaced")
            elif self._is_bypassed(plugin):
                self._handle_bypass(plugin)

    def _is_bypassed(self, plugin: AttachedPlugin) -> bool:
        if plugin.front.ended or self._clock() - plugin.called_at <= UNCALLED_SECONDS:
            return False
        return plugin.front.bypassed or (plugin.ids_replaced and bool(self._rivals(plugin)))

    def _handle_bypass(self, plugin: AttachedPlugin) -> None:
        self._bypasses.append((plugin.name, self._clock()))
        self._report.bypassed(plugin.name)
        front, plugin.rivals = plugin.front, self._rivals(plugin)
        if not plugin.rivals:
            front.end("a pod got devices without a call to numaplace")
            return
        obstacle = _passive_obstacle(plugin)
        self._report.not_attached(plugin.name, obstacle.code, obstacle.reason)
        front.yield_to_second_plugin()

    def _rivals(self, plugin: AttachedPlugin) -> list[Path]:
        return plugin.survey.rivals(self._relay.rules, self._devices.keys() - {plugin.name})

    def _find_successor(self, plugin: AttachedPlugin) -> None:
        """Call this when the plugin exits. A kubelet that needs a record never returns to numaplace."""
        if plugin.successor is not None or plugin.front.record is not None:
            return
        others = [path for path in self._rivals(plugin) if path != plugin.vendor.socket]
        sockets = socket_owners([plugin.name], others, named=self._relay.rules.sockets).by_resource[
            plugin.name
        ]
        if len(sockets) == 1:
            plugin.successor = Vendor(
                sockets[0], plugin.options, self._context.vendors, on_change=lambda _: None
            )
            plugin.front.expects_calls = True

    async def _leave_disconnected_plugins(self) -> None:
        """Leave each plugin whose stream to the kubelet has ended, although its process still listens."""
        if self._clock() - self._connections_read_at < CONNECTIONS_SECONDS:
            return
        self._connections_read_at = self._clock()
        plugins = [plugin for plugin, _ in self._attached.values() if plugin.survey.connections]
        # All plugins have the same kubelet, so one file lists all their connections.
        if not plugins or (table := plugins[-1].survey.table) is None:
            return
        watched = frozenset(inode for plugin in plugins for inode in plugin.survey.connections)
        try:
            async with asyncio.timeout(READ_SECONDS):
                closed = await in_thread(partial(closed_connections, table, watched), name="plugin sockets")
        except TimeoutError:
            return
        for plugin in plugins:
            if plugin.survey.connections <= closed:
                plugin.front.end(
                    "the kubelet has closed its connection to the plugin", cause=Cause.DISCONNECTED
                )

    def _is_wanted(self, name: ResourceName) -> bool:
        return self._relay.rules.attaches(name) and not self._is_redirected(name)

    def _is_redirected(self, name: ResourceName) -> bool:
        resource = self._relay.resources.get(name)
        return resource is not None and resource.redirected

    def _needs_list(self, name: ResourceName) -> bool:
        """Return whether numaplace would have to send its own device list to the kubelet.

        While attached, numaplace sends no list, and the kubelet uses the plugin's list. numaplace's own list
        is needed if the configuration changes the devices' NUMA nodes, and the kubelet's Topology Manager
        aligns resources. With the plugin's list, the kubelet and numaplace would then disagree about the
        devices' NUMA nodes.
        """
        return name in self._relay.rules.own_topology and self._context.kubelet().aligns()

    async def _scan(self) -> None:
        rules, facts, kubelet = self._relay.rules, self._context.kubelet(), self._kubelet()
        if not rules.attach or kubelet is None:
            self._obstacles = {}
            return
        own_sockets = [path.name for path in rules.kubelet_directory.glob(f"{OWN_PREFIX}*.sock")]
        try:
            allocatable = await facts.poller.live_allocatable(timeout_seconds=TICK_SECONDS)
        except PeerError:
            self._retry = True
            return
        attached = [plugin for plugin, _ in self._attached.values() if not plugin.front.ended]
        changed = self._update_devices(allocatable, attached)
        devices = self._devices
        uncalled = all(self._clock() - plugin.called_at > UNCALLED_SECONDS for plugin in attached)
        if changed or (attached and uncalled):
            # This also requests a PodResources List, which shows whether numaplace is bypassed.
            facts.poller.refresh_allocatable()
        wanted = filter(self._is_wanted, sorted(devices.keys() - self._attached.keys()))
        vacant = [name for name in wanted if self._has_no_numaplace_endpoint(name, before=own_sockets)]
        sockets = self._starts.scan(rules.kubelet_directory, kubelet)
        owners = socket_owners(devices, sockets if vacant else [], named=rules.sockets)
        results = await asyncio.gather(
            *(self._try_to_attach(name, owners, kubelet=kubelet, devices=devices[name]) for name in vacant)
        )
        # In the meantime, a reload may have excluded a resource, or its plugin may have been redirected.
        obstacles = {one.resource: one for one in results if one and self._is_wanted(one.resource)}
        for name, obstacle in obstacles.items():
            if obstacle != self._obstacles.get(name):
                self._report.not_attached(name, obstacle.code, obstacle.reason)
        self._obstacles = obstacles

    def _update_devices(self, allocatable: Allocatable, attached: Collection[AttachedPlugin]) -> bool:
        """Give each plugin its healthy devices; return whether those of any plugin have changed.

        Most scans follow an allocation and find the same allocatable devices, so they return early.
        """
        known_nodes = self._context.vendors.known_nodes()
        if (allocatable, known_nodes) == self._devices_basis:
            return False
        self._devices_basis = allocatable, known_nodes
        self._devices = healthy_devices(allocatable, known_nodes=known_nodes)
        changed = [plugin.take(self._devices.get(plugin.name, ())) for plugin in attached]
        return any(changed)

    def _has_no_numaplace_endpoint(self, name: ResourceName, *, before: Collection[str]) -> bool:
        """Return whether the resource's healthy devices prove that its plugin has registered.

        They do not prove it if a numaplace daemon listens for the resource, or did so when the scan began,
        because that daemon's endpoint also keeps the devices healthy. ``before`` names numaplace's sockets at
        the start of the scan.
        """
        directory, prefix = self._relay.rules.kubelet_directory, socket_prefix(name)
        gone = any(one.startswith(prefix) and not (directory / one).exists() for one in before)
        if gone or is_served_by_numaplace(directory, name):
            # Retry, because no file changes if that daemon is killed: its socket stays in the directory.
            self._retry = True
            return False
        return True

    async def _try_to_attach(
        self,
        name: ResourceName,
        owners: SocketOwners,
        *,
        kubelet: SocketIdentity,
        devices: Sequence[Device],
    ) -> UnattachedResource | None:
        """Attach to the resource's plugin if possible. Return the obstacle, if there is one to report."""
        sockets = owners.by_resource[name]
        refusals = {path: foreign_listener(path) for path in sockets}
        listening = [path for path in sockets if not refusals[path]]
        if listening:
            obstacle = self._obstacle(name, listening, owners.shared, kubelet=kubelet)
            if not obstacle and self._awaits_registration(name, listening[0]):
                return None
            obstacle = obstacle or await self._attach(name, listening[0], kubelet=kubelet, devices=devices)
            return obstacle and UnattachedResource(name, obstacle.code, obstacle.reason, listening[0].name)
        if reason := "; ".join(f"{path.name}: {refusal}" for path, refusal in refusals.items()):
            return UnattachedResource(name, NotAttached.UNREACHABLE, reason)
        # Devices without NUMA nodes, such as KubeVirt's or FUSE's, are interchangeable, so an unknown socket
        # is not worth reporting for them.
        if name in self._relay.rules.named or any(device.nodes for device in devices):
            return UnattachedResource(
                name, NotAttached.SOCKET_UNKNOWN, "no plugin's socket has a name that numaplace knows"
            )
        return None

    def _awaits_registration(self, name: ResourceName, socket: Path) -> bool:
        """Return whether the kubelet may be about to register the plugin; if so, schedule another scan."""
        has_record = RecordFile.of(self._relay.rules.kubelet_directory, name).exists()
        seconds = self._starts.seconds_to_wait(socket, may_have_missed_exit=has_record)
        if seconds:
            asyncio.get_running_loop().call_later(seconds, self.wake)
        return bool(seconds)

    def _obstacle(
        self,
        name: ResourceName,
        sockets: Sequence[Path],
        shared: Collection[Path],
        *,
        kubelet: SocketIdentity,
    ) -> Obstacle | None:
        if not (version := self._context.kubelet().version()):
            return Obstacle(NotAttached.KUBELET_UNKNOWN, "the kubelet's version is not known")
        if minor_number(version) < (oldest := min(attaches_from_minor(path, name) for path in sockets)):
            reason = f"attaching to this plugin needs kubelet 1.{oldest}, and the node has {version}"
            return Obstacle(NotAttached.KUBELET_TOO_OLD, reason)
        if len(sockets) > 1:
            names = listed(path.name for path in sockets)
            return Obstacle(NotAttached.SOCKET_UNCERTAIN, f"several sockets may serve it: {names}")
        if sockets[0] in shared:
            return Obstacle(NotAttached.SOCKET_UNCERTAIN, f"{sockets[0].name} may serve another resource")
        if self._needs_list(name):
            return Obstacle(
                NotAttached.NEEDS_REDIRECTION,
                "the kubelet aligns by the NUMA nodes that the plugin publishes, and numaFrom and "
                "excludeTopology can change those only for a redirected plugin",
            )
        return self._temporary_obstacle(name, kubelet)

    def _temporary_obstacle(self, name: ResourceName, kubelet: SocketIdentity) -> Obstacle | None:
        """Return a temporary obstacle, if any: a crash loop, or the pause after a failed registration."""
        if self._crash_loop.must_wait:
            return Obstacle(
                NotAttached.CRASH_LOOP,
                f"the daemon crashed {self._crash_loop.crashes} times in a row after attaching; it attaches "
                f"again when it has run for {STABLE_SECONDS / 60:g} minutes",
            )
        last = self._refused.get(name)
        if last and last.front.kubelet == kubelet and self._clock() < last.at_seconds + last.pause_seconds:
            self._retry = True
            return Obstacle(
                NotAttached.UNREACHABLE, f"the registration with the kubelet failed: {last.front.refusal}"
            )
        return None

    async def _survey(self, socket: Path) -> Survey:
        redirected = {
            name: tuple(one.sockets) for name, one in self._relay.resources.items() if one.redirected
        }
        take = partial(
            take_survey, socket, self._relay.rules, allocatable=self._devices.keys(), redirected=redirected
        )
        async with asyncio.timeout(READ_SECONDS):
            return await in_thread(take, name="plugin sockets")

    async def _attach(
        self, name: ResourceName, socket: Path, *, kubelet: SocketIdentity, devices: Sequence[Device]
    ) -> Obstacle | None:
        try:
            survey = await self._survey(socket)
        except TimeoutError:
            self._retry = True
            return Obstacle(NotAttached.UNREACHABLE, "reading the plugins' sockets timed out")
        # If the user has configured the socket, it is certain to be the right one.
        if survey.surplus and name not in self._relay.rules.sockets:
            names = listed(path.name for path in survey.surplus)
            reason = f"the node has more plugins than resources, so a second plugin may serve it: {names}"
            return Obstacle(NotAttached.SOCKET_UNCERTAIN, reason)
        registered_as = name if socket.parent == self._directories[1] else None
        try:
            vendor = await self._dials.connected(socket, registered_as=registered_as)
        except PeerError as error:
            self._retry = True
            return Obstacle(NotAttached.UNREACHABLE, str(error))
        plugin = AttachedPlugin(name, vendor, self._report, kubelet=kubelet, survey=survey, clock=self._clock)
        plugin.take(devices)
        if not (facts := self._context.kubelet()).falls_back:
            plugin.front.record = new_record(
                self._relay.rules.kubelet_directory,
                name,
                socket=socket,
                kubelet=kubelet,
                device_ids=frozenset(device.id for device in devices),
                pod_resources=facts.pod_resources_socket,
            )
        if not self._is_wanted(name) or (resource := self._relay.attach(plugin)) is None:
            await vendor.close()
            return Obstacle(NotAttached.LIMIT, "the relay has reached its limit of resources")

        def changed(vendor: Vendor) -> None:
            if vendor.ended:
                self._find_successor(plugin)
                plugin.front.end(vendor.ended, at_once=plugin.successor is None)
            self._report.answering(name, vendor)
            resource.changed.notify()

        vendor.on_change = changed
        self._crash_loop.attaching()
        self._report.attached(name, vendor, sees_connection=bool(survey.connections))
        self._attached[name] = plugin, asyncio.create_task(self._stay_attached(plugin, resource))
        await asyncio.sleep(0)  # The task must have started before it can be cancelled.
        return None

    async def _stay_attached(self, plugin: AttachedPlugin, resource: RelayedResource) -> None:
        """Keep the connection to the plugin open until numaplace's registration (``Front``) has ended."""
        front = plugin.front
        try:
            await front.changed.until(lambda: front.ended or None)
        finally:
            front.end("numaplace stops")
            # Detaching must finish even if the daemon is stopped in the middle of it.
            await to_the_end(self._detach(plugin, resource))

    async def _detach(self, plugin: AttachedPlugin, resource: RelayedResource) -> None:
        front = plugin.front
        plugin.limit_choices()
        await front.changed.until(lambda: not front.in_use or None)
        resource.attach(None)
        self._report.detached(plugin.name, front.ended)
        await plugin.close()
        del self._attached[plugin.name]
        last = self._refused.pop(plugin.name, None)
        if front.refusal:
            pause_seconds = min(2 * last.pause_seconds, LONGEST_REFUSED_SECONDS) if last else REFUSED_SECONDS
            self._refused[plugin.name] = _Refusal(front, self._clock(), pause_seconds)
        self.wake()


def _passive_obstacle(plugin: AttachedPlugin) -> UnattachedResource:
    names = listed(path.name for path in plugin.rivals)
    reason = f"the kubelet no longer calls numaplace, and a newer plugin may serve the resource: {names}"
    return UnattachedResource(plugin.name, NotAttached.NEWER_PLUGIN, reason, plugin.vendor.socket.name)
