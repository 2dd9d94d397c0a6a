"""Metrics of NRI, the container runtime's plugin interface, through which numaplace pins containers.

To *pin* a container is to give it exclusive CPUs or the memory of certain NUMA nodes (``core.pinning``).
"""

from collections.abc import Iterable, Mapping
from enum import StrEnum

from prometheus_client import Counter
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from numaplace.core.model.names import Strategy
from numaplace.metrics.family import PREFIX, Families, Family
from numaplace.metrics.incidents import IncidentKind, IncidentLog

PINNED, OTHERS = "pinned", "others"
"""The ``result`` of a pinned container, and of one whose CPUs another component has set.

The label's other values say why a container was not pinned (``core.pinning.follow.LeftAlone``).
"""


class Inactive(StrEnum):
    """The reason why numaplace pins no container on this node.

    numaplace's settings do not fit the node, the kubelet's own resource managers are enabled, or the
    connection waits for a pod that is stopping slowly.
    """

    SETTINGS = "settings"
    KUBELET = "kubelet"
    STOPPING = "stopping"


class NriMetrics:
    """The metrics of NRI. Its methods are called on the event loop.

    The counter ``score_selections`` is shared with GetPreferredAllocation and steering.
    """

    def __init__(
        self, families: Families, *, score_selections: Family[Counter], incidents: IncidentLog
    ) -> None:
        self._incidents = incidents
        self._score_selections = score_selections
        self._live = _LiveCollector()
        families.registry.register(self._live)
        self._answers = families.counter(
            "nri_answers", "Responses to calls of the container runtime.", "method", "outcome"
        )
        self._durations = families.histogram(
            "nri_answer_duration_seconds",
            "Response time, during which the runtime starts no container.",
            "method",
        )
        self._losses = families.counter(
            "nri_disconnections", "Disconnections from the container runtime."
        ).at()
        self._fallbacks = families.counter(
            "nri_fallbacks", "Containers that got their CPUs without a plan, because it took too long."
        ).at()
        self._containers = families.counter("nri_containers", "Containers to be pinned, by result.", "result")

    def set_degraded(self, counts: Mapping[str, int]) -> None:
        self._live.degraded = counts

    def count_score_selection(self, strategy: Strategy) -> None:
        self._score_selections.at(strategy).inc()

    def fell_back(self) -> None:
        self._fallbacks.inc()

    def set_connected(self, *, connected: bool | None) -> None:
        """Set whether the container runtime is connected; ``None`` if NRI is not used."""
        self._live.connected = connected

    def set_cpus(self, cpus: Mapping[int, tuple[int, int]]) -> None:
        """Set the numbers of shared and exclusive CPUs by NUMA node; empty if no CPU can be exclusive."""
        self._live.cpus = cpus

    def set_inactive(self, reasons: Mapping[Inactive, bool]) -> None:
        self._live.inactive = reasons

    def lost(self) -> None:
        self._losses.inc()

    def answered(self, method: str, outcome: str, seconds: float) -> None:
        self._answers.at(method, outcome).inc()
        self._durations.at(method).observe(seconds)

    def container(self, result: str) -> None:
        self._containers.at(result).inc()
        if result == PINNED:
            self._incidents.succeeded(IncidentKind.CPUSET)
        elif result == OTHERS:
            self._incidents.failed(IncidentKind.CPUSET, result)


class _LiveCollector(Collector):
    def __init__(self) -> None:
        self.connected: bool | None = None
        self.inactive: Mapping[Inactive, bool] = {}
        self.cpus: Mapping[int, tuple[int, int]] = {}
        self.degraded: Mapping[str, int] = {}

    def collect(self) -> Iterable[Metric]:
        connected = GaugeMetricFamily(
            f"{PREFIX}_nri_connected", "1 while the container runtime is connected (NRI)."
        )
        if self.connected is not None:
            connected.add_metric((), float(self.connected))
        cpus = GaugeMetricFamily(
            f"{PREFIX}_nri_cpus",
            "Shared and exclusive CPUs.",
            labels=("numa_node", "use"),
        )
        for node, (shared, exclusive) in self.cpus.items():
            cpus.add_metric((str(node), "shared"), shared)
            cpus.add_metric((str(node), "exclusive"), exclusive)
        inactive = GaugeMetricFamily(
            f"{PREFIX}_nri_inactive", "1 while nri.mode cannot act for this reason.", labels=("reason",)
        )
        for cause, applies in self.inactive.items() if self.connected is not None else ():
            inactive.add_metric((cause,), float(applies))
        degraded = GaugeMetricFamily(
            f"{PREFIX}_nri_degraded_containers",
            "Containers that lack the CPUs or memory that their spec entitles them to.",
            labels=("reason",),
        )
        for reason, count in self.degraded.items():
            degraded.add_metric((reason,), count)
        return (connected, inactive, cpus, degraded)
