"""The remedies for a container that is split over NUMA nodes, which several commands and Events print."""

ALIGNING_REMEDY = "use an aligning policy, such as topologyManagerPolicy: best-effort"
"""``nri.mode`` alone is no alternative: it is disabled while the kubelet assigns CPUs or memory."""

CLAIM_REMEDY = "request the devices in a claim with a constraint on their NUMA node (docs/dra.md)"

NRI_FOR_CLAIMS = (
    "set nri.mode: exclusive, and turn off the kubelet's CPU, memory and topology policies (docs/nri.md)"
)
"""No policy of the kubelet helps here, because its Topology Manager does not see claims."""
