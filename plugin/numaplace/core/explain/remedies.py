"""The advice that several commands and Events give if a container uses more NUMA nodes than it needs."""

from collections.abc import Collection

from numaplace.core.model.names import MARKER, ResourceName
from numaplace.core.model.prices import KUBELET_STEPS, MANY_NUMA_NODES_PAGE, SLOW_ADMISSIONS
from numaplace.core.prediction.merge_cost import HintSources, merges_quickly
from numaplace.core.topology_manager.options import DEFAULT_MAX_ALLOWABLE_NUMA_NODES

CLAIM_REMEDY = (
    "request the devices in a claim with a constraint on their NUMA node; the pod then stays Pending until "
    "one has room (docs/dra.md)"
)

NRI_FOR_CLAIMS = (
    "set nri.mode: exclusive, and turn off the kubelet's CPU, memory and topology policies (see "
    "docs/nri.md#limits, then follow docs/nri.md#move-from-static)"
)
"""The remedy for DRA claims. No kubelet policy helps, because the Topology Manager does not see claims."""


def aligning_remedy(node: HintSources | None, wanted: Collection[ResourceName] = ()) -> str:
    """Return the remedy for a node whose kubelet or device plugins assign resources without aligning them.

    It names ``best-effort``, because the stricter policies reject pods, and because numaplace's own pinning
    (``nri.mode``) is disabled beside the kubelet's static managers. Where that policy could stop or stall the
    kubelet, it names the manual's other choices. ``node`` is ``None`` if the machine is not known. ``wanted``
    are the resources of the pod that the advice is for.
    """
    if node is None:
        return "run doctor on the node, which checks whether an aligning policy suits that machine"
    if node.numa_nodes > DEFAULT_MAX_ALLOWABLE_NUMA_NODES:
        return (
            f"see {MANY_NUMA_NODES_PAGE}, because an aligning policy can stop a kubelet with "
            f"{node.numa_nodes} NUMA nodes"
        )
    if not merges_quickly(node, wanted):
        return (
            f"see {SLOW_ADMISSIONS} for NRI and single-numa-node, because the other aligning policies can "
            f"stall the kubelet with these resources on {node.numa_nodes} NUMA nodes"
        )
    return (
        "drain the node and set topologyManagerPolicy: best-effort; pods then follow the goal only with "
        f"{MARKER}, which makes them depend on the daemon ({KUBELET_STEPS})"
    )
