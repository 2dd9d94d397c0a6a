"""Checks whether the machine has too many NUMA nodes for the settings of numaplace or the kubelet."""

from collections.abc import Iterator

from numaplace.adapters.kubelet.config.read import KubeletSettings
from numaplace.adapters.kubelet.versions import minor_number
from numaplace.config.schema import NriMode
from numaplace.core.model.mask import MAX_ENUMERATED_NODES
from numaplace.core.model.prices import KUBELET_STEPS, MANY_NUMA_NODES_PAGE, SLOW_ADMISSIONS
from numaplace.core.pinning.allocator import MAX_PINNED_NUMA_NODES
from numaplace.core.prediction.merge_cost import (
    FEWER_DEVICE_HINTS_FROM_MINOR,
    MERGING_POLICIES,
    merges_quickly,
)
from numaplace.core.topology_manager.options import MAX_ALLOWABLE_NUMA_NODES, PolicyName, parse_options
from numaplace.doctor.checks.slow_admissions import slow_admissions
from numaplace.doctor.facts import Facts
from numaplace.doctor.findings import Finding
from numaplace.doctor.hint_sources import hint_sources
from numaplace.util.errors import InputError

POLICY_NONE = (
    "drain the node and set topologyManagerPolicy: none; NRI can then place the CPUs "
    f"({MANY_NUMA_NODES_PAGE})"
)


def too_many_numa_nodes(facts: Facts) -> Iterator[Finding]:
    with_cpus, allowed = len(facts.topology.nodes_with_cpus), facts.config.max_allowable_numa_nodes
    if facts.config.nri.mode is NriMode.EXCLUSIVE and allowed < with_cpus <= MAX_PINNED_NUMA_NODES:
        yield Finding.warning(
            "numaplace-limit-exceeded",
            f"{with_cpus} NUMA nodes with CPUs are more than maxAllowableNUMANodes ({allowed})",
            "nri.mode exclusive pins no container",
            f"set maxAllowableNUMANodes: {with_cpus}, if slower decisions are acceptable",
        )
    settings, found = facts.kubelet.settings, len(facts.topology.nodes)
    if settings is None:
        yield from slow_admissions(facts)
        return
    if settings.memory_policy == "Static" and found > MAX_ENUMERATED_NODES:
        yield Finding.warning(
            "memory-manager-limit-exceeded",
            f"memoryManagerPolicy Static enumerates all 2^{found} sets of NUMA nodes for each container: "
            "the kubelet hangs",
            "NUMA nodes without memory count, too",
            "drain the node, set memoryManagerPolicy: None, and delete memory_manager_state. The kubelet "
            f"then pins no memory ({KUBELET_STEPS})",
            sets_kubelet=True,
        )
    if settings.policy != PolicyName.NONE:
        yield from _under_aligning_policy(facts, settings)


def _under_aligning_policy(facts: Facts, settings: KubeletSettings) -> Iterator[Finding]:
    try:
        limit = parse_options(settings.options, alpha=True).max_allowable_numa_nodes
    except InputError:
        return  # Reported by the check kubelet-config.
    found, hang = len(facts.topology.nodes), _cause_of_hang(facts, settings)
    if found > limit:
        if not hang and settings.policy in MERGING_POLICIES and not merges_quickly(hint_sources(facts)):
            hang = f"it tries too many combinations of NUMA nodes for a pod ({SLOW_ADMISSIONS})"
        higher_limit = (
            f"With a higher limit, the kubelet can hang: {hang}"
            if hang
            else "Or, if slower admissions are acceptable, set topologyManagerPolicyOptions: "
            f'{{{MAX_ALLOWABLE_NUMA_NODES}: "{found}"}}'
        )
        yield Finding.problem(
            "topology-manager-limit-exceeded",
            f"{found} NUMA nodes are more than the kubelet allows ({limit}) under policy "
            f"{settings.policy}: it does not start",
            f"the limit is the policy option {MAX_ALLOWABLE_NUMA_NODES}",
            f"{POLICY_NONE}. {higher_limit}",
            sets_kubelet=True,
        )
    elif hang:
        # Not a problem, because the version does not show whether a distribution has backported the fix.
        yield Finding.warning(
            "topology-manager-limit-exceeded",
            f"the kubelet can hang under policy {settings.policy}, so that pods never start",
            hang,
            POLICY_NONE,
            sets_kubelet=True,
        )
    else:
        yield from slow_admissions(facts)


def _cause_of_hang(facts: Facts, settings: KubeletSettings) -> str:
    """Return why the kubelet would take too long to compute hints, or an empty string.

    A kubelet of unknown version counts as old.
    """
    found, with_cpus = len(facts.topology.nodes), len(facts.topology.nodes_with_cpus)
    if settings.cpu_policy == "static" and with_cpus > MAX_ENUMERATED_NODES:
        return f"it enumerates all 2^{with_cpus} sets of NUMA nodes for each request of exclusive CPUs"
    if found > MAX_ENUMERATED_NODES and minor_number(facts.kubelet_version) < FEWER_DEVICE_HINTS_FROM_MINOR:
        return (
            f"before 1.{FEWER_DEVICE_HINTS_FROM_MINOR}, it enumerates all 2^{found} sets of NUMA nodes for "
            "each device request, unless its distribution has backported the fix of "
            "kubernetes/kubernetes#135541"
        )
    return ""
