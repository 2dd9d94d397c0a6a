"""The CPU manager's static policy options. Follows kubelet v1.37.2 ``cpumanager/policy_options.go``."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from numaplace.core.managers.cpu.topology import CpuTopology
from numaplace.core.topology_manager.options import BOOLEANS, V1_38, PolicyName, Stability
from numaplace.util.errors import OptionError

FULL_PCPUS_ONLY = "full-pcpus-only"
DISTRIBUTE_ACROSS_NUMA = "distribute-cpus-across-numa"
ALIGN_BY_SOCKET = "align-by-socket"
DISTRIBUTE_ACROSS_CORES = "distribute-cpus-across-cores"
STRICT_RESERVATION = "strict-cpu-reservation"
PREFER_UNCORE_CACHE = "prefer-align-cpus-by-uncorecache"


@dataclass(frozen=True, slots=True)
class CpuPolicyOptions:
    """How the static policy places exclusive CPUs.

    - ``full_pcpus_only``: assign whole cores, or reject the pod.
    - ``distribute_across_numa``: if one NUMA node is not enough, split the CPUs evenly.
    - ``align_by_socket``: CPUs count as aligned if they share a socket with a NUMA node of the topology hint.
    - ``distribute_across_cores``: take one CPU of each core first.
    - ``strict_reservation``: keep the reserved CPUs out of the shared pool.
    - ``prefer_uncore_cache``: use as few last-level caches as possible.

    ``since_1_38`` is not an option. It selects the rules of kubelet 1.38 and later.
    """

    full_pcpus_only: bool = False
    distribute_across_numa: bool = False
    align_by_socket: bool = False
    distribute_across_cores: bool = False
    strict_reservation: bool = False
    prefer_uncore_cache: bool = False
    since_1_38: bool = False

    @property
    def names(self) -> tuple[str, ...]:
        """The enabled options, as the kubelet's configuration spells them."""
        return tuple(name for name, option in CPU_OPTIONS.items() if getattr(self, option.field))


@dataclass(frozen=True, slots=True)
class CpuOption:
    """One known option: whether it is alpha, beta or stable, and its field in ``CpuPolicyOptions``."""

    stability: Stability
    field: str


CPU_OPTIONS: Mapping[str, CpuOption] = {
    FULL_PCPUS_ONLY: CpuOption(Stability.STABLE, "full_pcpus_only"),
    DISTRIBUTE_ACROSS_NUMA: CpuOption(Stability.BETA, "distribute_across_numa"),
    ALIGN_BY_SOCKET: CpuOption(Stability.ALPHA, "align_by_socket"),
    DISTRIBUTE_ACROSS_CORES: CpuOption(Stability.ALPHA, "distribute_across_cores"),
    STRICT_RESERVATION: CpuOption(Stability.STABLE, "strict_reservation"),
    PREFER_UNCORE_CACHE: CpuOption(Stability.STABLE, "prefer_uncore_cache"),
}

CONFLICTS: tuple[tuple[str, str], ...] = (
    (FULL_PCPUS_ONLY, DISTRIBUTE_ACROSS_CORES),
    (DISTRIBUTE_ACROSS_NUMA, DISTRIBUTE_ACROSS_CORES),
    (PREFER_UNCORE_CACHE, DISTRIBUTE_ACROSS_CORES),
    (PREFER_UNCORE_CACHE, DISTRIBUTE_ACROSS_NUMA),
)
"""The pairs of options that are mutually exclusive."""


def parse_cpu_options(
    options: Mapping[str, str], *, alpha: bool = False, beta: bool = True, minor: int = 0
) -> CpuPolicyOptions:
    """Parse ``cpuManagerPolicyOptions`` (``NewStaticPolicyOptions``).

    ``alpha`` and ``beta`` are the feature gates ``CPUManagerPolicyAlphaOptions`` and
    ``CPUManagerPolicyBetaOptions``, with the kubelet's defaults. Stable options need no feature gate.
    ``minor`` is the kubelet's minor version, or 0 if it is not known.

    Raises ``OptionError`` if an option is unknown, if its feature gate is off, or if its value is not a
    boolean. Options are checked in the order of their names, and the first error is raised. Two mutually
    exclusive options also raise ``OptionError``.
    """
    parsed = CpuPolicyOptions(since_1_38=minor >= V1_38)
    for name, text in sorted(options.items()):
        option = CPU_OPTIONS.get(name)
        if option is None:
            raise OptionError(
                f"unknown CPU Manager policy option {name!r} (known: {', '.join(sorted(CPU_OPTIONS))})"
            )
        option.stability.require_gate("CPU Manager", name, alpha=alpha, beta=beta)
        if text not in BOOLEANS:
            raise OptionError(
                f"CPU Manager policy option {name!r}: invalid value {text!r}: must be true or false"
            )
        parsed = replace(parsed, **{option.field: BOOLEANS[text]})
    _check_conflicts(parsed)
    return parsed


def _check_conflicts(options: CpuPolicyOptions) -> None:
    for one, other in CONFLICTS:
        if one in options.names and other in options.names:
            raise OptionError(
                f"CPU Manager policy options {one!r} and {other!r} are mutually exclusive: disable one"
            )


def check_cpu_options(
    options: CpuPolicyOptions, topology: CpuTopology, *, topology_manager_policy: str
) -> None:
    """Raise ``OptionError`` if the options do not suit the machine or the Topology Manager's policy.

    Reimplements ``ValidateStaticPolicyOptions``.
    """
    if not options.align_by_socket:
        return
    if topology_manager_policy == PolicyName.SINGLE_NUMA_NODE:
        raise OptionError(
            f"CPU Manager policy option {ALIGN_BY_SOCKET!r} cannot be combined with the Topology Manager "
            f"policy {topology_manager_policy!r}: it must be none, best-effort or restricted"
        )
    if topology.num_sockets > topology.num_numa:
        raise OptionError(
            f"CPU Manager policy option {ALIGN_BY_SOCKET!r} needs at most as many sockets as NUMA nodes: "
            f"this machine has {topology.num_sockets} sockets and {topology.num_numa} NUMA nodes"
        )
