"""All metrics of the daemon, in a private registry.

``docs/metrics.md`` describes each metric, and links to the terms in its help text.

PromQL's ``increase`` and ``rate`` do not see the event with which a series begins. So the counters of
incidents start at 0, as soon as their resource, task or feature runs.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping

from prometheus_client import CONTENT_TYPE_PLAIN_0_0_4, Gauge, ProcessCollector, generate_latest

from numaplace.core.model.located import LocatedResources
from numaplace.core.model.names import ResourceName, Strategy
from numaplace.core.model.pci import Level
from numaplace.core.placement.reasons import PlacementOutcome, VendorChoice
from numaplace.core.state.snapshot import Snapshot
from numaplace.metrics.family import PREFIX, Families
from numaplace.metrics.incidents import IncidentKind, IncidentLog
from numaplace.metrics.labels import (
    API_CODES,
    CODES,
    FALLBACK_OUTCOME,
    METHODS,
    OTHER,
    Alignment,
    FallbackReason,
    HandoverState,
    Omission,
    RegistrationResult,
    RejectionResult,
    ReloadResult,
    TopologyWrite,
    VendorRegistrationResult,
)
from numaplace.metrics.live import SnapshotCollector
from numaplace.metrics.nri import NriMetrics
from numaplace.metrics.steering import SteeringMetrics

_BUGS = (FallbackReason.ERROR, FallbackReason.INVALID_ANSWER)
_PROMPT_SECONDS = 0.1
"""A decision that took less time was not starved."""


class Metrics:
    """The daemon's metrics. Methods are called on the event loop; ``render`` may be called in any thread.

    ``clock`` is the monotonic clock of the snapshots, in seconds. ``incidents`` remembers which of the
    counted faults are current.
    """

    def __init__(self, *, version: str, clock: Callable[[], float]) -> None:
        self.incidents = IncidentLog(clock)
        self._families = families = Families()
        self._registry = families.registry
        self._live = SnapshotCollector(clock)
        self._registry.register(self._live)
        ProcessCollector(registry=self._registry)
        self._decisions = families.counter(
            "decisions", "Responses to GetPreferredAllocation.", "resource", "strategy", "outcome"
        )
        self._fallbacks = families.counter(
            "fallbacks",
            "Responses based on incomplete state, or sent without a decision.",
            "resource",
            "reason",
        )
        self._starved = families.counter(
            "starved_decisions", "Decisions in which the daemon waited over 200 ms for a CPU.", "resource"
        )
        self._alignments = families.counter(
            "alignments", "Responses by whether one NUMA node has all their devices.", "resource", "alignment"
        )
        self._paired = families.gauge(
            "paired_containers",
            "Containers with GPUs and NICs, by the farthest of their pairs on the PCI bus.",
            "level",
        )
        self._variables_omitted = families.counter(
            "variables_omitted", "Responses that lack NUMAPLACE_GPU_* variables.", "reason"
        )
        self._durations = families.histogram(
            "decision_duration_seconds", "Time from a request to its response.", "resource"
        )
        self._score_selections = families.counter(
            "numa_score_selection",
            "Decisions whose NUMA nodes differ from the choice without scores (KEP-6007).",
            "numa_allocation_strategy",
        )
        self.steering = SteeringMetrics(families, score_selections=self._score_selections)
        self.nri = NriMetrics(families, score_selections=self._score_selections, incidents=self.incidents)
        self._vendor_choices = families.counter(
            "vendor_choices",
            "Decisions for which the preference of a vendor plugin was requested, by result.",
            "resource",
            "result",
        )
        self._vendor_registrations = families.counter(
            "vendor_registrations", "Registrations of vendor plugins.", "resource", "result"
        )
        self._vendor_connected = families.gauge(
            "vendor_connected", "1 while the resource's vendor plugin is connected.", "resource"
        )
        self._attached = families.gauge(
            "vendor_attached",
            "1 while numaplace is attached to the resource's plugin; 0 if it cannot attach.",
            "resource",
        )
        self._attach_obstacle = families.gauge(
            "vendor_attach_obstacle",
            "1 for the reason why numaplace is not attached to the resource's plugin.",
            "resource",
            "reason",
        )
        self._bypasses = families.counter(
            "vendor_bypasses", "Times that the kubelet stopped calling the attached daemon.", "resource"
        )
        self._stranded = families.gauge(
            "vendor_stranded", "Device plugins that are redirected to numaplace, and not relayed.", "reason"
        )
        self._vendor_outages = families.counter(
            "vendor_outages", "Disconnections of a redirected vendor plugin.", "resource"
        )
        self._vendor_lists_refused = families.counter(
            "vendor_lists_refused", "Device lists of a vendor plugin that were rejected.", "resource"
        )
        self._devices = families.gauge("devices", "Devices that are offered.", "resource", "health")
        self._left_out = families.gauge(
            "devices_left_out", "Devices that were found but are not offered; the log says why.", "resource"
        )
        self._without_pci_path = families.gauge(
            "devices_without_pci_path", "Devices that cannot be located, and so form no pairs.", "resource"
        )
        self._device_info_failed = families.gauge(
            "device_info_failed", "1 while device-info files for Multus cannot be written.", "resource"
        )
        self._unmatched = families.gauge("selectors_unmatched", "1 when no device matches.", "resource")
        self._scan_failed = families.gauge(
            "device_scan_failed", "1 when the last scan of the host failed.", "resource"
        )
        self._registrations = families.counter(
            "registrations", "Registrations with the kubelet.", "resource", "result"
        )
        self._registered = families.gauge(
            "registered", "1 while the resource is registered with the kubelet.", "resource"
        )
        self._served_elsewhere = families.gauge(
            "served_by_other_plugin",
            "1 while another device plugin serves the resource, and numaplace waits for it to exit.",
            "resource",
        )
        self._podresources = families.counter(
            "podresources_calls", "Calls of the kubelet's PodResources and Pods APIs.", "method", "code"
        )
        self._restarts = families.counter(
            "task_restarts", "Daemon tasks that exited and were restarted.", "task"
        )
        self._reloads = families.counter("reloads", "Reloads of the configuration.", "result")
        for result in ReloadResult:
            self._reloads.at(result)
        self._cluster_calls = families.counter(
            "cluster_watch_calls",
            "Lists and watches of this node's pods through the API server.",
            "call",
            "code",
        )
        self._dropped = families.gauge(
            "cluster_dropped_objects", "Objects of the API server that are not kept in memory.", "kind"
        )
        self._dra_calls = families.counter(
            "dra_calls", "Requests for DRA objects at the API server.", "kind", "call", "code"
        )
        self._dra_unknown = families.gauge(
            "dra_unlocated_pods", "Pods with claimed devices that cannot be located."
        )
        self._events = families.counter("events", "Events on pods.", "result")
        self._rejections = families.counter(
            "rejections",
            "Pods that the kubelet's managers rejected, by the result of the analysis.",
            "reason",
            "result",
        )
        self._topology_writes = families.counter(
            "node_resource_topology_writes", "Writes of the node's NodeResourceTopology object.", "result"
        )
        self._label_writes = families.counter(
            "fit_label_writes", "Writes of the Node's fit labels.", "result"
        )
        self._handover = families.gauge(
            "handover_state", "1 for the daemon's state among the daemons of its node.", "state"
        )
        self._watchdog_kill = Gauge(
            f"{PREFIX}_watchdog_last_kill_timestamp_seconds",
            "Unix time at which the watchdog last killed a daemon on this node; 0 if it never has.",
            registry=self._registry,
        )
        self._inotify = Gauge(
            f"{PREFIX}_inotify_available",
            "0 when sockets are watched by polling only.",
            registry=self._registry,
        )
        families.gauge("build_info", "Always 1.", "version").at(version).set(1)

    def start_resource(self, resource: ResourceName) -> None:
        for reason in FallbackReason:
            self._fallbacks.at(resource, reason)
        self._durations.at(resource)
        for counter in (self._starved, self._bypasses, self._vendor_outages, self._vendor_lists_refused):
            counter.at(resource)

    def start_events(self, results: Iterable[str]) -> None:
        for result in results:
            self._events.at(result)

    def start_rejections(self, reasons: Iterable[str]) -> None:
        for reason in sorted(reasons):
            for result in RejectionResult:
                self._rejections.at(reason, result)

    def decided(
        self,
        resource: ResourceName,
        *,
        strategy: Strategy,
        outcome: PlacementOutcome,
        score_decided: bool,
        duration_seconds: float,
        degraded: FallbackReason | None = None,
    ) -> None:
        """Count a decision, which is a choice of devices in response to GetPreferredAllocation.

        If the daemon decided without the current allocation state, ``degraded`` says why.
        """
        if degraded is None:
            self.incidents.succeeded(IncidentKind.FALLBACK, resource)
        else:
            self._count_fallback(resource, degraded)
        if duration_seconds < _PROMPT_SECONDS:
            self.incidents.succeeded(IncidentKind.STARVED, resource)
        self._decisions.at(resource, strategy, outcome).inc()
        self._durations.at(resource).observe(duration_seconds)
        if score_decided:
            self._score_selections.at(strategy).inc()

    def starved(self, resource: ResourceName) -> None:
        self._starved.at(resource).inc()
        self.incidents.failed(IncidentKind.STARVED, resource=resource)

    def aligned(self, resource: ResourceName, alignment: Alignment) -> None:
        self._alignments.at(resource, alignment).inc()

    def variables_omitted(self, reason: Omission) -> None:
        self._variables_omitted.at(reason).inc()
        kind = IncidentKind.NOT_RELAYED if reason is Omission.NOT_RELAYED else IncidentKind.OMISSION
        self.incidents.failed(kind, reason)

    def variables_set(self) -> None:
        self.incidents.succeeded(IncidentKind.OMISSION)

    def set_paired(self, counts: Mapping[Level, int]) -> None:
        """Set the number of containers by the distance between their GPUs and NICs on the PCI bus.

        A container counts at the ``Level`` of its pair of GPU and NIC that is farthest apart.
        """
        by_label = Counter[str]()
        for level, count in counts.items():
            by_label[level.label] += count
        for level in Level:
            self._paired.at(level.label).set(by_label[level.label])

    def vendor_chose(self, resource: ResourceName, result: VendorChoice) -> None:
        self._vendor_choices.at(resource, result).inc()

    def vendor_registered(self, resource: ResourceName | None, result: VendorRegistrationResult) -> None:
        """Count a vendor plugin's registration with numaplace.

        ``resource`` is ``None`` if the registration was not accepted, and the label is then ``OTHER``.
        """
        self._vendor_registrations.at(OTHER if resource is None else resource, result).inc()

    def set_vendor_connected(self, resource: ResourceName, *, connected: bool) -> None:
        self._vendor_connected.at(resource).set(int(connected))

    def forget_vendor_connected(self, resource: ResourceName) -> None:
        self._vendor_connected.forget(resource)

    def set_attached(self, attached: Mapping[ResourceName, bool]) -> None:
        self._attached.clear()
        for resource, is_attached in attached.items():
            self._attached.at(resource).set(int(is_attached))

    def set_attach_obstacles(self, reasons: Mapping[ResourceName, str]) -> None:
        self._attach_obstacle.clear()
        for resource, reason in reasons.items():
            self._attach_obstacle.at(resource, reason).set(1)

    def vendor_bypassed(self, resource: ResourceName) -> None:
        self._bypasses.at(resource).inc()

    def set_stranded(self, *, without_relay: int, parked: int = 0) -> None:
        self._stranded.at("no-relay").set(without_relay)
        self._stranded.at("parked").set(parked)

    def vendor_went(self, resource: ResourceName) -> None:
        self._vendor_outages.at(resource).inc()

    def vendor_list_refused(self, resource: ResourceName) -> None:
        self._vendor_lists_refused.at(resource).inc()

    def fell_back(
        self, resource: ResourceName, *, strategy: Strategy, reason: FallbackReason, duration_seconds: float
    ) -> None:
        self._decisions.at(resource, strategy, FALLBACK_OUTCOME).inc()
        self._count_fallback(resource, reason)
        self._durations.at(resource).observe(duration_seconds)

    def _count_fallback(self, resource: ResourceName, reason: FallbackReason) -> None:
        self._fallbacks.at(resource, reason).inc()
        kind = IncidentKind.BUG if reason in _BUGS else IncidentKind.FALLBACK
        self.incidents.failed(kind, reason, resource)

    def set_snapshot(
        self,
        snapshot: Snapshot,
        located: LocatedResources | None = None,
        *,
        is_bus_flat: Callable[[], bool] = lambda: False,
    ) -> None:
        """Store the newest snapshot of the allocations, and the devices' PCI positions, for scrapes.

        ``is_bus_flat`` is called in the scrape's thread, so it may read files.
        """
        self._live.snapshot, self._live.located = snapshot, located or {}
        self._live.is_bus_flat = is_bus_flat

    def set_devices(self, resource: ResourceName, *, healthy: int, unhealthy: int) -> None:
        self._devices.at(resource, "healthy").set(healthy)
        self._devices.at(resource, "unhealthy").set(unhealthy)

    def set_scan(self, resource: ResourceName, *, left_out: int, matched_nothing: bool, failed: bool) -> None:
        """Set the results of the last device scan. ``set_devices`` sets the numbers of devices."""
        self._left_out.at(resource).set(left_out)
        self._unmatched.at(resource).set(int(matched_nothing))
        self._scan_failed.at(resource).set(int(failed))

    def set_without_pci_path(self, resource: ResourceName, count: int) -> None:
        self._without_pci_path.at(resource).set(count)

    def set_device_info_failed(self, resource: ResourceName, *, failed: bool) -> None:
        self._device_info_failed.at(resource).set(int(failed))

    def registration(self, resource: ResourceName, *, result: RegistrationResult) -> None:
        self._registrations.at(resource, result).inc()

    def set_registered(self, resource: ResourceName, *, registered: bool) -> None:
        self._registered.at(resource).set(int(registered))

    def forget_registered(self, resource: ResourceName) -> None:
        """Drop the series of a resource that has no devices to register."""
        self._registered.forget(resource)

    def set_served_elsewhere(self, resource: ResourceName, *, elsewhere: bool) -> None:
        self._served_elsewhere.at(resource).set(int(elsewhere))

    def podresources_call(self, method: str, code: str) -> None:
        """Count a call to the kubelet's PodResources or Pods API.

        Unknown methods and codes count as ``OTHER``. This method can be passed as a ``CallObserver``.
        """
        self._podresources.at(method if method in METHODS else OTHER, code if code in CODES else OTHER).inc()
        if code == "RESOURCE_EXHAUSTED":
            self.incidents.failed(IncidentKind.RATE_LIMITED, code)
        elif code == "OK":
            self.incidents.succeeded(IncidentKind.RATE_LIMITED)

    def restart_counter(self, task: str) -> Callable[[], None]:
        """Start the task's series, and return the function that counts a restart."""
        return self._restarts.at(task).inc

    def reloaded(self, result: ReloadResult) -> None:
        self._reloads.at(result).inc()
        if result is ReloadResult.ACCEPTED:
            # Most remedies are settings, so the faults of the previous configuration prove nothing.
            self.incidents.clear()

    def cluster_watch_call(self, call: str, code: str) -> None:
        """Count a ``list`` or ``watch`` at the API server; unknown codes count as ``OTHER``."""
        code = code if code in API_CODES else OTHER
        self._cluster_calls.at(call, code).inc()
        if code == "OK":
            self.incidents.succeeded(IncidentKind.WATCH)
        else:
            self.incidents.failed(IncidentKind.WATCH, code)

    def set_dropped(self, kind: str, objects: int) -> None:
        self._dropped.at(kind).set(objects)

    def dra_call(self, kind: str, call: str, code: str) -> None:
        self._dra_calls.at(kind, call, code if code in API_CODES else OTHER).inc()

    def set_dra_unlocated(self, pods: int) -> None:
        self._dra_unknown.at().set(pods)

    def event(self, result: str) -> None:
        self._events.at(result).inc()

    def rejection(self, reason: str, result: RejectionResult) -> None:
        self._rejections.at(reason, result).inc()

    def topology_written(self, result: TopologyWrite) -> None:
        self._topology_writes.at(result).inc()

    def fit_labels_written(self, *, failed: bool) -> None:
        self._label_writes.at("failed" if failed else "written").inc()

    def set_cluster_watch(self, *, connected: bool | None) -> None:
        """Set whether this node's pods are watched now. ``None`` means that the API server is not used."""
        self._live.cluster_connected = connected

    def set_handover(self, state: HandoverState) -> None:
        for one in HandoverState:
            self._handover.at(one).set(int(one is state))

    def follow_watchdog(self, last_kill_seconds: Callable[[], float]) -> None:
        """Set the function that returns the time of the watchdog's last kill.

        The function is called at each scrape, and not only at the start. During an upgrade the node has two
        daemons, and the other one may be killed after this one has started.
        """
        self._watchdog_kill.set_function(last_kill_seconds)

    def set_inotify(self, *, available: bool) -> None:
        self._inotify.set(int(available))

    def forget(self, resource: ResourceName) -> None:
        self._families.forget(resource)

    def names(self) -> tuple[str, ...]:
        """Return the name of every family, with the ``_total`` of counters, sorted."""
        return tuple(
            sorted(
                family.name + ("_total" if family.type == "counter" else "")
                for family in self._registry.collect()
            )
        )

    def render(self) -> tuple[bytes, str]:
        """Return the text exposition and its content type."""
        return generate_latest(self._registry), CONTENT_TYPE_PLAIN_0_0_4
