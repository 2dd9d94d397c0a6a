"""Reports on vendor plugins in the log, the metrics and ``/relay``. A lasting problem is logged once.

``daemon.features.relay`` defines *relayed* resources and *attached* plugins.
"""

from collections import OrderedDict
from collections.abc import Awaitable, Callable, Iterator
from enum import Enum
from pathlib import Path

from numaplace.core.model.names import ResourceName
from numaplace.daemon.features.relay.memory import Recalled
from numaplace.daemon.features.relay.vendor import Vendor
from numaplace.metrics.incidents import Episode
from numaplace.metrics.labels import VendorRegistrationResult
from numaplace.metrics.metrics import Metrics
from numaplace.util.errors import PeerError, cut
from numaplace.util.logs import EventLog
from numaplace.util.pacing import TokenBucket
from numaplace.util.problem_log import ProblemLog

LINES_AT_ONCE = 32
LINES_PER_SECOND = 0.1
"""The rate limit for log lines that contain a resource name or socket name from a plugin.

Without the limit, a plugin could flood the log by registering ever new names.
"""
MAX_TROUBLES = 256
MAX_NAME = 100
MAX_ERROR = 300
AGAIN = "a vendor's device plugin responds again"


class VendorProblem(Enum):
    """A problem of a vendor plugin.

    Each value completes a sentence that begins "a vendor's device plugin".
    """

    UNREACHABLE = "cannot be reached"
    SLOW = "responds slowly, which delays the admission of all pods on the node"
    HANGS = "hangs"
    CHOICE_LATE = "responds too late to GetPreferredAllocation"
    CHOICE_FAILED = "fails GetPreferredAllocation"
    LIST_REFUSED = "sent an unusable list of devices"
    LIST_REPAIRED = "lists invalid devices, which were removed"
    NUMA_UNKNOWN = "has devices whose NUMA nodes are not found"
    OPTIONS = "has registered with changed options, which take effect when it restarts"
    FLOOD = "registers too often, so its registrations are delayed"
    MALFORMED = "cannot register"


_CHOICE = (VendorProblem.CHOICE_LATE, VendorProblem.CHOICE_FAILED)
_TRANSIENT = (
    VendorProblem.UNREACHABLE,
    VendorProblem.SLOW,
    VendorProblem.HANGS,
    VendorProblem.OPTIONS,
    VendorProblem.FLOOD,
    *_CHOICE,
)
"""The problems that end when a plugin reconnects or is detached."""


class RelayReport:
    """The reports for all relayed resources. ``clock`` is monotonic, in seconds."""

    def __init__(self, log: EventLog, metrics: Metrics, *, clock: Callable[[], float]) -> None:
        self._log = log
        self._metrics = metrics
        self._clock = clock
        self._logs: OrderedDict[tuple[str, VendorProblem], ProblemLog] = OrderedDict()
        self._current: dict[tuple[str, VendorProblem], str] = {}
        self._failed_choices: dict[str, Episode[None]] = {}
        self._lines = TokenBucket(rate_per_second=LINES_PER_SECOND, burst=LINES_AT_ONCE, now_seconds=clock())

    @property
    def troubles(self) -> Iterator[tuple[str, VendorProblem, str]]:
        """The current problems, each as resource, kind and detail.

        A hang is omitted, because the resource's state already shows it. So is an old failure of a choice,
        because the plugin may not be asked again for months.
        """
        return (
            (resource, trouble, detail)
            for (resource, trouble), detail in self._current.items()
            if trouble is not VendorProblem.HANGS
            and (trouble not in _CHOICE or self._failed_choices[resource].in_a_row)
        )

    def trouble(self, resource: str, trouble: VendorProblem, detail: str = "", *, endpoint: str = "") -> None:
        """Record a problem until the method ``over`` clears it.

        ``resource`` may be any text, and is truncated.
        """
        key = resource[:MAX_NAME], trouble
        self._current[key] = detail
        log = self._logs.setdefault(
            key,
            ProblemLog(
                self._log,
                f"a vendor's device plugin {trouble.value}",
                over=AGAIN if trouble is VendorProblem.HANGS else "",
                clock=self._clock,
                repeat_seconds=3600.0,
                quiet_seconds=60.0,
            ),
        )
        self._logs.move_to_end(key)
        if len(self._logs) > MAX_TROUBLES:
            oldest, _ = self._logs.popitem(last=False)
            self._current.pop(oldest, None)
        log.happened(resource=key[0], endpoint=endpoint or None, reason=detail or None)

    def over(self, resource: str, trouble: VendorProblem) -> None:
        key = resource[:MAX_NAME], trouble
        if self._current.pop(key, None) is not None:
            self._logs[key].ended(resource=key[0])

    def registered(self, resource: ResourceName) -> None:
        self._metrics.vendor_registered(resource, VendorRegistrationResult.ACCEPTED)
        self.over(resource, VendorProblem.MALFORMED)

    def parked(self, resource: ResourceName, endpoint: str, reason: str, *, new: bool) -> None:
        """Report a *parked* plugin: numaplace keeps its registration, but does not use the plugin for now."""
        # The plugin can choose any name, so the name must not become a metric label.
        self._metrics.vendor_registered(None, VendorRegistrationResult.PARKED)
        if new and self._may_log():
            self._log.warning(
                "a vendor's device plugin is not used", resource=resource, endpoint=endpoint, reason=reason
            )

    def refused(self, resource: str, reason: str) -> None:
        self._metrics.vendor_registered(None, VendorRegistrationResult.REFUSED)
        self._report_rate_limited(resource, VendorProblem.MALFORMED, reason)

    def floods(self, resource: str) -> None:
        self._report_rate_limited(resource, VendorProblem.FLOOD)

    def _may_log(self) -> bool:
        """Return whether the rate limit allows another line now, and count that line."""
        wait_seconds = self._lines.take(self._clock())
        return wait_seconds == 0

    def _report_rate_limited(self, resource: str, trouble: VendorProblem, detail: str = "") -> None:
        if (resource[:MAX_NAME], trouble) in self._current or self._may_log():
            self.trouble(resource, trouble, detail)

    def recalled(self, file: Path, recalled: Recalled) -> None:
        if recalled.earlier_boot:
            self._log.info("ignoring the relay's state of an earlier boot", file=str(file))
        elif recalled.problem:
            self._log.warning(
                "the relay's state file is damaged; devices return when their plugins register",
                file=str(file),
                reason=recalled.problem,
            )

    def forgotten(self, endpoint: str) -> None:
        self._log.info(
            "removed a socket that no device plugin has registered with the relay", endpoint=endpoint
        )

    def registry_problem(self, name: str, reason: str) -> None:
        if self._may_log():
            self._log.warning("the relay's plugins_registry has an unusable entry", name=name, reason=reason)

    def numa_unknown(self, resource: ResourceName, problems: tuple[str, ...]) -> None:
        """Report the errors of a lookup of NUMA nodes. If there are no errors, clear the earlier report."""
        if problems:
            self.trouble(resource, VendorProblem.NUMA_UNKNOWN, " ".join(problems[:10]))
        else:
            self.over(resource, VendorProblem.NUMA_UNKNOWN)

    def connected(self, resource: ResourceName, vendor: Vendor, *, away_seconds: float | None) -> None:
        self._metrics.set_vendor_connected(resource, connected=True)
        for trouble in _TRANSIENT:
            self.over(resource, trouble)
        self._log.info(
            "connected to a vendor's device plugin",
            resource=resource,
            endpoint=vendor.socket.name,
            devices=None if vendor.devices is None else len(vendor.devices),
            away_seconds=None if away_seconds is None else round(away_seconds, 3),
        )

    def not_connected(self, resource: ResourceName, endpoint: str, reason: str) -> None:
        self.trouble(resource, VendorProblem.UNREACHABLE, reason, endpoint=endpoint)

    def away(self, resource: ResourceName, endpoint: str, *, reason: str) -> None:
        self._metrics.set_vendor_connected(resource, connected=False)
        self._metrics.vendor_went(resource)
        self._log.info(
            "a vendor's device plugin has disconnected", resource=resource, endpoint=endpoint, reason=reason
        )

    def gave_up(self, resource: ResourceName, grace_seconds: float) -> None:
        self._log.warning(
            "a vendor's device plugin has not reconnected; its devices are unhealthy until it does",
            resource=resource,
            seconds=grace_seconds,
            advice="numaplace unregisters the resource. If the plugin now registers with the kubelet, and "
            "the node still lacks its devices, restart the plugin",
        )

    def expired(self, resource: ResourceName) -> None:
        self._log.info("dropped a resource whose device plugin has not returned", resource=resource)

    def answering(self, resource: ResourceName, vendor: Vendor) -> None:
        """Report when the plugin becomes slow or hangs, and when it recovers."""
        now = {
            VendorProblem.SLOW: vendor.is_slow and not vendor.trouble,
            VendorProblem.HANGS: vendor.hangs and not vendor.ended,
        }
        for trouble, lasts in now.items():
            lasted = (resource, trouble) in self._current
            if lasts and not lasted:
                self.trouble(resource, trouble, endpoint=vendor.socket.name)
            elif lasted and not lasts:
                self.over(resource, trouble)

    def attached(self, resource: ResourceName, vendor: Vendor, *, sees_connection: bool) -> None:
        self._metrics.forget_vendor_connected(resource)
        self.over(resource, VendorProblem.UNREACHABLE)
        self._log.info(
            "attaching to a vendor's device plugin",
            resource=resource,
            endpoint=vendor.socket.name,
            sees_kubelet_connection=sees_connection,
        )

    def bypassed(self, resource: ResourceName) -> None:
        self._metrics.vendor_bypassed(resource)

    def detached(self, resource: ResourceName, reason: str) -> None:
        for trouble in _TRANSIENT:
            self.over(resource, trouble)
        self._log.info("detached from a vendor's device plugin", resource=resource, reason=reason)

    def not_attached(self, resource: ResourceName, code: str, reason: str) -> None:
        if self._may_log():
            self._log.info("not attached to a device plugin", resource=resource, code=code, reason=reason)

    async def choice[T](self, resource: ResourceName, vendor: Vendor, call: Awaitable[T]) -> T:
        """Await a GetPreferredAllocation call to the plugin.

        A late or failed call is reported as a problem until the plugin responds in time again.
        """
        try:
            choice = await call
        except PeerError as error:
            self._choice_failed(resource, vendor.socket.name, error)
            raise
        for trouble in _CHOICE:
            self.over(resource, trouble)
        self._failed_choices.pop(resource[:MAX_NAME], None)
        return choice

    def _choice_failed(self, resource: ResourceName, endpoint: str, error: PeerError) -> None:
        trouble = (
            VendorProblem.CHOICE_LATE if error.code == "DEADLINE_EXCEEDED" else VendorProblem.CHOICE_FAILED
        )
        detail = (
            f"{cut(str(error), MAX_ERROR)}. Pods get devices without the plugin's preference, such as linked "
            "GPUs. Check the plugin's log, its CPU limit and the driver, then restart the plugin"
        )
        self._failed_choices.setdefault(resource[:MAX_NAME], Episode(self._clock)).failed(None)
        self.trouble(resource, trouble, detail, endpoint=endpoint)

    def list_refused(self, resource: ResourceName, reason: str) -> None:
        self._metrics.vendor_list_refused(resource)
        self.trouble(resource, VendorProblem.LIST_REFUSED, reason)

    def list_repaired(self, resource: ResourceName, repairs: tuple[str, ...]) -> None:
        """Report the invalid entries that were removed from an accepted device list.

        This also clears the problem that an earlier list was rejected.
        """
        self.over(resource, VendorProblem.LIST_REFUSED)
        if repairs:
            self.trouble(resource, VendorProblem.LIST_REPAIRED, "left out: " + ", ".join(repairs))
        else:
            self.over(resource, VendorProblem.LIST_REPAIRED)

    def forget(self, resource: ResourceName) -> None:
        self._failed_choices.pop(resource, None)
        for key in [key for key in self._logs if key[0] == resource]:
            del self._logs[key]
            self._current.pop(key, None)
