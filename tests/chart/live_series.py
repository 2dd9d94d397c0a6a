"""The series that Prometheus would scrape from three nodes and a gate, built with the real metric classes.

The node ``fine`` is healthy, ``ill`` reports every kind of error, and ``blind`` has never read its allocation
state.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache

from numaplace.core.model.names import DeviceId, ResourceName, Strategy
from numaplace.core.model.pci import Level
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.pinning.follow import LeftAlone
from numaplace.core.placement.reasons import PlacementOutcome, VendorChoice
from numaplace.core.state.snapshot import Snapshot, build_snapshot
from numaplace.metrics.gate import BindingResult, GateMetrics
from numaplace.metrics.labels import (
    Alignment,
    FallbackReason,
    HandoverState,
    Omission,
    RegistrationResult,
    RejectionResult,
    ReloadResult,
    SteeredEffect,
    SteeringFailure,
    TopologyWrite,
    TurnEnd,
    TurnOutcome,
    VendorRegistrationResult,
)
from numaplace.metrics.metrics import Metrics
from numaplace.metrics.nri import PINNED, Inactive
from prometheus_client.parser import text_string_to_metric_families

GPU, VF = ResourceName("nvidia.com/gpu"), ResourceName("intel.com/sriov_vf")
JOB = "monitoring/np-numaplace"
FROM_PROMETHEUS = {"job", "instance", "node"}
"""Labels that the chart's monitors give each series."""

OTHER_TARGETS = {
    f'up{{job="{JOB}",instance="dead",node="dead"}}': "0",
    f'up{{job="{JOB}",instance="replaced",node="fine"}}': "0",
    'up{job="node-exporter",instance="exporter",node="without-daemon"}': "0",
    'process_resident_memory_bytes{job="apiserver",instance="api"}': "1e12",
    f'process_resident_memory_bytes{{job="{JOB}",instance="other",node="fine"}}': "1e12",
    f'process_cpu_seconds_total{{job="{JOB}",instance="other",node="fine"}}': "0+3000",
}
"""Daemons that do not respond, and other programs."""

STEP_SECONDS = 30
STEPS = 120


def state(*, taken: dict[ResourceName, tuple[int, int]], taken_at_seconds: float) -> Snapshot:
    """Return two NUMA nodes with 4 GPUs, 1 VF and 4 CPUs each. ``taken`` counts allocated devices on each."""
    sizes = {GPU: 4, VF: 1}
    blocks = {
        (resource, node): DeviceBlock(
            resource, tuple(DeviceId(f"{resource}-{node}-{n}") for n in range(size)), (node,)
        )
        for resource, size in sizes.items()
        for node in (0, 1)
    }
    used = tuple(
        DeviceBlock(resource, blocks[resource, node].ids[:count], (node,))
        for resource, counts in taken.items()
        for node, count in enumerate(counts)
        if count
    )
    return build_snapshot(
        topology=NumaTopology((0, 1), {0: frozenset(range(4)), 1: frozenset(range(4, 8))}),
        allocatable=Allocatable(tuple(blocks.values()), cpus=frozenset(range(8))),
        pods=(PodUse("default", "p", (ContainerUse("c", used, cpus=frozenset({0})),)),),
        devices={},
        taken_at_seconds=taken_at_seconds,
    )


def work(metrics: Metrics) -> None:
    """Record the metrics of a healthy daemon."""
    for resource in (GPU, VF):
        for outcome in PlacementOutcome:
            metrics.decided(
                resource,
                strategy=Strategy.MOST_ALLOCATED,
                outcome=outcome,
                score_decided=True,
                duration_seconds=0.004,
            )
        metrics.aligned(resource, Alignment.ONE_NODE)
        metrics.set_devices(resource, healthy=8, unhealthy=0)
        metrics.set_scan(resource, left_out=0, matched_nothing=False, failed=False)
        metrics.registration(resource, result=RegistrationResult.ACCEPTED)
        metrics.set_registered(resource, registered=True)
        metrics.set_without_pci_path(resource, 0)
        metrics.set_device_info_failed(resource, failed=False)
    metrics.set_paired({Level.PIX: 1})
    metrics.steering.count_turn_request(TurnOutcome.STEERED, "")
    metrics.steering.count_turn(TurnEnd.ADMITTED, interrupted=False)
    metrics.vendor_registered(GPU, VendorRegistrationResult.ACCEPTED)
    metrics.set_vendor_connected(GPU, connected=True)
    metrics.set_attached({GPU: True})
    metrics.set_stranded(without_relay=0)
    metrics.fit_labels_written(failed=False)
    metrics.vendor_chose(GPU, VendorChoice.TAKEN)
    metrics.steering.count_turn_request(TurnOutcome.ALLOW, "nothing-to-gain")
    metrics.steering.count_list(GPU)
    for effect in SteeredEffect:
        metrics.steering.count_grant(GPU, effect)
    metrics.steering.set_state({GPU: {0: 3}}, breaker_open=False)
    metrics.nri.set_connected(connected=True)
    metrics.nri.answered("CreateContainer", "ok", 0.003)
    metrics.nri.container(PINNED)
    metrics.nri.set_cpus({0: (6, 2), 1: (8, 0)})
    metrics.podresources_call("List", "OK")
    metrics.reloaded(ReloadResult.ACCEPTED)
    metrics.cluster_watch_call("list", "OK")
    metrics.cluster_watch_call("watch", "OK")
    metrics.event("sent")
    metrics.topology_written(TopologyWrite.WRITTEN)
    metrics.set_cluster_watch(connected=True)
    metrics.set_inotify(available=True)
    metrics.set_handover(HandoverState.SERVING)


def trouble(metrics: Metrics) -> None:
    """Record every kind of error and warning."""
    for resource in (GPU, VF):
        for reason in FallbackReason:
            metrics.fell_back(resource, strategy=Strategy.NONE, reason=reason, duration_seconds=0.2)
        metrics.starved(resource)
        metrics.aligned(resource, Alignment.SPLIT)
        metrics.set_devices(resource, healthy=7, unhealthy=1)
        metrics.set_scan(resource, left_out=2, matched_nothing=True, failed=True)
        metrics.registration(resource, result=RegistrationResult.FAILED)
        metrics.set_registered(resource, registered=False)
    metrics.set_served_elsewhere(VF, elsewhere=True)
    metrics.vendor_registered(None, VendorRegistrationResult.PARKED)
    metrics.vendor_registered(None, VendorRegistrationResult.REFUSED)
    metrics.set_vendor_connected(GPU, connected=False)
    metrics.set_stranded(without_relay=1)
    metrics.set_attached({GPU: False})
    metrics.set_attach_obstacles({GPU: "crash-loop"})
    metrics.vendor_went(GPU)
    metrics.vendor_bypassed(GPU)
    metrics.vendor_list_refused(GPU)
    for choice in VendorChoice:
        metrics.vendor_chose(GPU, choice)
    for failure in SteeringFailure:
        metrics.steering.count_failure(failure)
    metrics.steering.count_trip()
    metrics.steering.set_state({}, breaker_open=True, inactive=["kubelet-not-tested"])
    metrics.nri.set_connected(connected=False)
    metrics.nri.lost()
    metrics.nri.set_degraded({"shared": 1})
    metrics.nri.fell_back()
    metrics.nri.set_inactive(dict.fromkeys(Inactive, False))
    metrics.nri.answered("CreateContainer", "late", 1.0)
    for reason in LeftAlone:
        metrics.nri.container(reason)
    metrics.podresources_call("List", "UNAVAILABLE")
    metrics.restart_counter("poller")()
    metrics.variables_omitted(Omission.DEVICE)
    metrics.reloaded(ReloadResult.REFUSED)
    metrics.cluster_watch_call("watch", "UNAVAILABLE")
    metrics.dra_call("resourceclaims", "get", "403")
    metrics.set_dra_unlocated(1)
    metrics.set_dropped("pods", 1)
    metrics.rejection("TopologyAffinityError", RejectionResult.EXPLAINED)
    for result in ("duplicate", "failed", "dropped"):
        metrics.event(result)
    metrics.set_cluster_watch(connected=False)
    metrics.set_inotify(available=False)
    metrics.set_handover(HandoverState.UNLOCKED)
    metrics.follow_watchdog(lambda: 60.0)


@dataclass(frozen=True, slots=True)
class Node:
    """A node's daemon: ``habits`` are the functions that record its metrics, ``snapshot`` its last state."""

    name: str
    habits: tuple[Callable[[Metrics], None], ...]
    snapshot: Snapshot | None


NODES = (
    Node("fine", (work,), state(taken={GPU: (0, 0)}, taken_at_seconds=998)),
    Node("ill", (work, trouble), state(taken={GPU: (2, 2)}, taken_at_seconds=600)),
    Node("blind", (work,), None),
)

Key = tuple[str, tuple[tuple[str, str], ...]]


def scraped(metrics: Metrics | GateMetrics) -> tuple[dict[Key, float], set[str]]:
    """Return the samples of a scrape, and the names of the counters' and histograms' samples."""
    found: dict[Key, float] = {}
    growing = set()
    for family in text_string_to_metric_families(metrics.render()[0].decode()):
        for sample in family.samples:
            found[sample.name, tuple(sorted(sample.labels.items()))] = sample.value
            if family.type in ("counter", "histogram"):
                growing.add(sample.name)
    return found, growing


def lines_of(node: Node) -> list[str]:
    """Return the node's series in the notation of Prometheus's test scripts. Counters grow at each step."""
    metrics = Metrics(version="1.2.3", clock=lambda: 1000.0)
    if node.snapshot is not None:
        metrics.set_snapshot(node.snapshot)
    up = f'  up{{job="{JOB}",instance="{node.name}",node="{node.name}"}} 1x{STEPS}'
    return [up, *series(metrics, node.habits, {"node": node.name, "instance": node.name, "job": JOB})]


def bind(metrics: GateMetrics) -> None:
    metrics.bindings.at(BindingResult.STEERED).inc()
    metrics.duration.observe(0.01)


def new_gate() -> GateMetrics:
    return GateMetrics(version="1.2.3", denial_reasons=["reject"])


def series(metrics: Metrics | GateMetrics, habits: Sequence[Callable], target: dict[str, str]) -> list[str]:
    for habit in habits:
        habit(metrics)
    before, _ = scraped(metrics)
    for habit in habits:
        habit(metrics)
    after, growing = scraped(metrics)
    lines = []
    for (name, labels), value in after.items():
        shown = ",".join(f'{key}="{text}"' for key, text in (dict(labels) | target).items())
        step = value - before[name, labels] if name in growing else 0
        lines.append(f"  {name}{{{shown}}} {value}+{step}x{STEPS}")
    return lines


@cache
def load() -> str:
    """Return the series of all nodes, of the gate and of other targets."""
    others = (f"  {name} {values}x{STEPS}" for name, values in OTHER_TARGETS.items())
    gate = series(new_gate(), (bind,), {"job": f"{JOB}-gate"})
    return "\n".join(
        [f"load {STEP_SECONDS}s", *(line for node in NODES for line in lines_of(node)), *gate, *others, ""]
    )


@cache
def labels_by_metric() -> dict[str, set[str]]:
    """Return each series' labels by its name, as the daemon or the gate exports them."""
    metrics = Metrics(version="1.2.3", clock=lambda: 1000.0)
    metrics.set_snapshot(NODES[0].snapshot or state(taken={}, taken_at_seconds=0))
    known: dict[str, set[str]] = defaultdict(set, up=set())
    for habit in (work, trouble):
        habit(metrics)
        for name, labels in scraped(metrics)[0] | scraped(new_gate())[0]:
            known[name] |= {label for label, _ in labels}
    return known
