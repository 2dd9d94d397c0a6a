"""Checks whether pods like the running ones stall the kubelet (``core.prediction.merge_cost``)."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence

from numaplace.core.managers.admission import Scope
from numaplace.core.model.names import CPU, MEMORY, ResourceName
from numaplace.core.model.podresources import ContainerUse, amounts_in
from numaplace.core.model.prices import KUBELET_STEPS, SLOW_ADMISSIONS
from numaplace.core.model.text import listed
from numaplace.core.prediction.merge_cost import MERGING_POLICIES, STALL_SECONDS, HintSources, merge_seconds
from numaplace.core.state.snapshot import Snapshot
from numaplace.doctor.facts import Facts
from numaplace.doctor.findings import Finding
from numaplace.doctor.hint_sources import hint_sources, kubelets_view


def slow_admissions(facts: Facts) -> Iterator[Finding]:
    if facts.policy not in MERGING_POLICIES:
        return
    node, snapshot = hint_sources(facts), kubelets_view(facts).snapshot
    whole_pods, seconds = facts.scope == Scope.POD, {}
    for pod in snapshot.pods:
        units = [pod.containers] if whole_pods else [(one,) for one in pod.containers]
        seconds[f"{pod.namespace}/{pod.name}"] = sum(_seconds(node, snapshot, unit) for unit in units)
    # The kubelet does not list a pod while it stalls on it. So also try the simplest Guaranteed pod.
    simplest = merge_seconds(node, {CPU: 1, MEMORY: 1}, aligned=True)
    slow = sorted(name for name in seconds if seconds[name] > STALL_SECONDS)
    if slow or simplest > STALL_SECONDS:
        yield Finding.warning(
            "topology-manager-limit-exceeded",
            f"under policy {facts.policy}, one pod can stall the kubelet for "
            f"{_duration(max([simplest, *seconds.values()]))}, and no other pod starts meanwhile",
            f"the kubelet compares every combination of the {node.numa_nodes} NUMA nodes for each resource; "
            f"estimated for {listed(slow) if slow else 'a Guaranteed pod with whole CPUs'} on the empty node",
            "if each pod fits one NUMA node, drain the node and set topologyManagerPolicy: single-numa-node "
            f"({KUBELET_STEPS}). Otherwise set topologyManagerPolicy: none; NRI can then place the CPUs "
            f"({SLOW_ADMISSIONS})",
            sets_kubelet=True,
        )


def _seconds(node: HintSources, snapshot: Snapshot, containers: Sequence[ContainerUse]) -> float:
    """Estimate the merge for containers that the Topology Manager places together."""
    masks: defaultdict[ResourceName, int] = defaultdict(int)
    for container in containers:
        for name, mask, _ in snapshot.held(container):
            masks[name] |= mask
    aligned = len({mask for name, mask in masks.items() if name in node.sizes}) <= 1
    return merge_seconds(node, sum(map(amounts_in, containers), Counter()), aligned=aligned)


def _duration(seconds: float) -> str:
    if seconds < 120:
        return f"about {seconds:.0f} seconds"
    return f"about {seconds / 60:.0f} minutes" if seconds < 7200 else "hours"
