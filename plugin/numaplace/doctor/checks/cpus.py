"""Checks the kubelet's exclusive CPUs under the Topology Manager policy ``none``.

Under that policy, a container's CPUs may be on another NUMA node than its devices. Also, the kubelet takes
CPUs from the lowest NUMA nodes first, so the strategy ``least-allocated`` may spread the devices less evenly.
``docs/internals/results.md``, "VF pods", has measurements.
"""

from collections.abc import Iterator

from numaplace.adapters.kubelet.config.read import KubeletSettings
from numaplace.config.schema import ClusterMode, Config
from numaplace.core.explain.remedies import aligning_remedy
from numaplace.core.model.names import CPU, Strategy
from numaplace.core.prediction.merge_cost import HintSources
from numaplace.core.topology_manager.options import PolicyName
from numaplace.doctor.findings import Finding

STATIC = "static"


def cpus_beside_devices(
    config: Config, settings: KubeletSettings, *, node: HintSources | None
) -> Iterator[Finding]:
    """Yield findings if the static CPU manager assigns CPUs without regard to numaplace's devices."""
    if settings.policy != PolicyName.NONE or settings.cpu_policy != STATIC or not config.serves:
        return
    yield _alignment_finding(config, node)
    if Strategy.LEAST_ALLOCATED in config.strategies:
        yield from _uneven(config, node)


def _alignment_finding(config: Config, node: HintSources | None) -> Finding:
    seen = (
        "cpuManagerPolicy static under topologyManagerPolicy none: the kubelet chooses CPUs without regard "
        "to devices"
    )
    if config.follow_cpus and config.cluster.enabled is not ClusterMode.OFF:
        return Finding.ok(
            "devices-follow-cpus",
            "devices are placed beside the exclusive CPUs that the kubelet will assign (followCPUs), if the "
            "daemon knows the pod's request and the kubelet's configuration",
            seen,
        )
    summary = "exclusive CPUs may be on another NUMA node than the devices"
    if not config.follow_cpus and Strategy.LEAST_ALLOCATED in config.strategies:
        # The user has accepted this price of an even spread. A warning would lead back to spread-reduced.
        return Finding.ok("cpus-not-aligned", f"{summary}, because followCPUs is false", seen)
    missing = "followCPUs is false" if not config.follow_cpus else "cluster.enabled is false"
    return Finding.warning(
        "cpus-not-aligned",
        summary,
        f"{seen}; {missing}",
        f"set followCPUs: true, and keep cluster.enabled on; or {aligning_remedy(node)}",
    )


def _uneven(config: Config, node: HintSources | None) -> Iterator[Finding]:
    follows = config.follow_cpus and config.cluster.enabled is not ClusterMode.OFF
    counted = config.weights.of(CPU) > 0
    if not (follows or counted):
        return
    causes = ["they follow"] * follows + ["their scores count"] * counted
    settings = ["followCPUs: false"] * follows + ["weights: {cpu: 0}"] * counted
    yield Finding.warning(
        "spread-reduced",
        f"devices are spread unevenly, because {' and '.join(causes)} the exclusive CPUs, which the kubelet "
        "takes from the lowest NUMA node first",
        "cpuManagerPolicy static under topologyManagerPolicy none",
        f"if far CPUs are acceptable, set {' and '.join(settings)}; see docs/strategies.md. For both an even "
        f"spread and near CPUs, {aligning_remedy(node)}",
    )
