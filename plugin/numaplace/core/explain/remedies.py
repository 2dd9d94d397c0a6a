"""The remedies for a container that is split over NUMA nodes, which several commands and Events print."""

ALIGNING_REMEDY = "use an aligning policy, such as topologyManagerPolicy: best-effort"
"""This remedy does not offer ``nri.mode``, which is disabled while the kubelet assigns CPUs or memory."""

CLAIM_REMEDY = "request the devices in a claim with a constraint on their NUMA node (docs/dra.md)"

NRI_FOR_CLAIMS = (
    "set nri.mode: exclusive, and turn off the kubelet's CPU, memory and topology policies (docs/nri.md)"
)
"""The remedy for DRA claims. No kubelet policy helps, because the Topology Manager does not see claims."""
