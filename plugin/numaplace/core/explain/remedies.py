"""The advice that several commands and Events give if a container uses more NUMA nodes than it needs."""

from __future__ import annotations

from numaplace.core.model.names import MARKER
from numaplace.core.model.prices import KUBELET_STEPS, MANY_NUMA_NODES
from numaplace.core.model.topology import NumaTopology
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


def aligning_remedy(topology: NumaTopology | None) -> str:
    """Return the remedy for a node whose kubelet or device plugins assign resources without aligning them.

    It names ``best-effort``, because the stricter policies reject pods. It does not suggest numaplace's own
    pinning (``nri.mode``), because that is disabled beside the kubelet's static managers.
    ``topology`` is ``None`` if the machine is not known.
    """
    if topology is not None and len(topology.nodes) > DEFAULT_MAX_ALLOWABLE_NUMA_NODES:
        return (
            f"see {MANY_NUMA_NODES}, because an aligning policy can stop a kubelet with "
            f"{len(topology.nodes)} NUMA nodes"
        )
    return (
        "drain the node and set topologyManagerPolicy: best-effort; pods then follow the goal only with "
        f"{MARKER}, which makes them depend on the daemon ({KUBELET_STEPS})"
    )
