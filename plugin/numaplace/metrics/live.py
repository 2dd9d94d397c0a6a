"""Metrics that are read from the newest snapshot of the node's allocations when they are scraped.

The daemon only stores a reference to each new snapshot, so these metrics add no time to an admission. The
series of a resource disappear as soon as a snapshot no longer has that resource.
"""

from collections.abc import Callable, Iterable

from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from numaplace.core.model.located import LocatedResources
from numaplace.core.state.figures import split_containers
from numaplace.core.state.measures import measure
from numaplace.core.state.snapshot import Snapshot

_PER_NODE = (
    ("allocatable", "Allocatable amount: exclusive CPUs, bytes or healthy devices."),
    ("allocated", "Allocated amount: exclusive CPUs, bytes or healthy devices."),
    ("score", "Score of KEP-6007: percent allocated, at least 1; 0 without capacity."),
)


class SnapshotCollector(Collector):
    """Computes gauges from the attributes ``snapshot`` and ``cluster_connected`` at each scrape.

    While one of these attributes is ``None``, its gauges have no samples.

    A scrape runs outside the event loop's thread. That is safe, because a snapshot is immutable, and
    ``collect`` reads the attribute ``snapshot`` only once.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self.snapshot: Snapshot | None = None
        self.located: LocatedResources = {}
        self.is_bus_flat: Callable[[], bool] = lambda: False
        self.cluster_connected: bool | None = None
        self._clock = clock

    def collect(self) -> Iterable[Metric]:
        snapshot = self.snapshot
        age = _gauge("snapshot_age_seconds", "Age of the newest snapshot of the allocation state.")
        per_node = [_gauge(name, text, "resource", "numa_node") for name, text in _PER_NODE]
        fit = _gauge(
            "largest_single_node_fit",
            "Largest request that still fits one NUMA node: exclusive CPUs, bytes or devices.",
            "resource",
        )
        containers = _gauge(
            "numa_container_count",
            "Containers that hold devices, exclusive CPUs or memory of the NUMA node (KEP-6007).",
            "numa_node",
        )
        misaligned = _gauge("misaligned_containers", "Running containers on more NUMA nodes than they need.")
        aligned = _gauge("aligned_containers", "Running containers on no more NUMA nodes than they need.")
        gpus = _gauge("gpus_with_nics", "GPUs of containers with NICs, by their link to a NIC.", "link")
        imbalance = _gauge(
            "imbalance_ratio", "Used share of the fullest NUMA node minus that of the emptiest.", "resource"
        )
        connected = _gauge(
            "cluster_watch_connected", "1 while this node's pods are watched through the API server."
        )
        if self.cluster_connected is not None:
            connected.add_metric((), float(self.cluster_connected))
        if snapshot is not None:
            age.add_metric((), snapshot.age_seconds(self._clock()))
            _add_resources(snapshot, per_node, fit)
            for node, count in snapshot.containers_per_node().items():
                containers.add_metric((str(node),), count)
            measures = measure(snapshot, (), located=self.located)
            split = split_containers(snapshot, self.located)
            misaligned.add_metric((), split.count)
            aligned.add_metric((), split.total - split.count)
            seem_near = measures.gpus - measures.far - measures.sharing
            unknown = seem_near if self.is_bus_flat() else 0
            gpus.add_metric(("near",), seem_near - unknown)
            gpus.add_metric(("unknown",), unknown)
            gpus.add_metric(("shared",), measures.sharing)
            gpus.add_metric(("far",), measures.far)
            for resource, percent in measures.imbalance.items():
                imbalance.add_metric((resource,), percent / 100)
        return (age, *per_node, fit, containers, misaligned, aligned, gpus, imbalance, connected)


def _gauge(name: str, text: str, *labels: str) -> GaugeMetricFamily:
    return GaugeMetricFamily(f"numaplace_{name}", text, labels=labels)


def _add_resources(snapshot: Snapshot, per_node: Iterable[GaugeMetricFamily], fit: GaugeMetricFamily) -> None:
    for resource in snapshot.resources:
        fit.add_metric((resource,), snapshot.largest_single_node_fit(resource))
        for node, usage in snapshot.per_node(resource).items():
            amounts = (usage.allocatable, usage.allocated, usage.score)
            for family, amount in zip(per_node, amounts, strict=True):
                family.add_metric((resource, str(node)), amount)
