"""The advice that several commands and Events give if a container uses more NUMA nodes than it needs."""

ALIGNING_REMEDY = "use an aligning policy, such as topologyManagerPolicy: best-effort"
"""The remedy for a node whose kubelet assigns CPUs or memory without aligning them.

It does not suggest numaplace's own pinning (``nri.mode``), because that is disabled on such a node.
"""

CLAIM_REMEDY = "request the devices in a claim with a constraint on their NUMA node (docs/dra.md)"

NRI_FOR_CLAIMS = (
    "set nri.mode: exclusive, and turn off the kubelet's CPU, memory and topology policies (docs/nri.md)"
)
"""The remedy for DRA claims. No kubelet policy helps, because the Topology Manager does not see claims."""
