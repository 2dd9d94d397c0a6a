"""Checks the kubelet's exclusive CPUs under the Topology Manager policy ``none``.

Under that policy, a container's CPUs may be on another NUMA node than its devices. Also, the kubelet takes
CPUs from the lowest NUMA nodes first, so the strategy ``least-allocated`` may spread the devices less evenly.
``docs/internals/results.md``, "VF pods", has measurements.
"""

from __future__ import annotations

from collections.abc import Iterator

from numaplace.adapters.kubelet.config.read import KubeletSettings
from numaplace.config.schema import ClusterMode, Config
from numaplace.core.model.names import CPU, MARKER, Strategy
from numaplace.core.topology_manager.options import PolicyName
from numaplace.doctor.findings import Finding

STATIC = "static"


def cpus_beside_devices(config: Config, settings: KubeletSettings) -> Iterator[Finding]:
    """Yield findings if the static CPU manager assigns CPUs without regard to numaplace's devices."""
    if settings.policy != PolicyName.NONE or settings.cpu_policy != STATIC or not config.serves:
        return
    yield _alignment_finding(config)
    if Strategy.LEAST_ALLOCATED in config.strategies:
        yield from _uneven(config)


def _alignment_finding(config: Config) -> Finding:
    seen = (
        "cpuManagerPolicy static under topologyManagerPolicy none: the kubelet chooses CPUs without regard "
        "to devices"
    )
    align = (
        "where pods need both together, set topologyManagerPolicy to best-effort, restricted or "
        "single-numa-node; the kubelet then chooses the NUMA nodes"
    )
    if config.follow_cpus and config.cluster.enabled is not ClusterMode.OFF:
        return Finding.ok(
            "devices-follow-cpus",
            "devices are placed beside the exclusive CPUs that the kubelet will assign (followCPUs), if the "
            "daemon knows the pod's request and the kubelet's configuration",
            seen,
        )
    missing = "followCPUs is false" if not config.follow_cpus else "cluster.enabled is false"
    return Finding.warning(
        "cpus-not-aligned",
        "exclusive CPUs may be on another NUMA node than the devices",
        f"{seen}; {missing}",
        f"followCPUs with the API server puts devices where the CPUs will be; or, {align}",
    )


def _uneven(config: Config) -> Iterator[Finding]:
    follows = config.follow_cpus and config.cluster.enabled is not ClusterMode.OFF
    counted = config.weights.of(CPU) > 0
    if not (follows or counted):
        return
    weight = f"CPUs count in the scores (weight {config.weights.of(CPU)})"
    causes = ["devices follow the CPUs"] * follows + [weight] * counted
    settings = ["followCPUs: false"] * follows + ["weights: {cpu: 0}"] * counted
    yield Finding.warning(
        "spread-reduced",
        "least-allocated spreads devices less than it could: the kubelet takes exclusive CPUs from the "
        f"lowest NUMA nodes first, and {' and '.join(causes)}",
        "cpuManagerPolicy static under topologyManagerPolicy none",
        "for both an even spread and near CPUs, set topologyManagerPolicy: best-effort, and let pods request "
        f"{MARKER}. If far CPUs are acceptable, set {' and '.join(settings)}; see docs/strategies.md",
    )
