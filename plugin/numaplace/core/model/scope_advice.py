"""The advice to use the Topology Manager's scope ``pod``, which several commands and Events print."""

POD_SCOPE_ADVICE = (
    "check that each pod fits one NUMA node, drain the node, and then set the kubelet's "
    "topologyManagerScope: pod (docs/steering.md)"
)
"""The order matters. A restarted kubelet admits its running pods again, and under the new scope it rejects
those whose containers are on different NUMA nodes. ``single-numa-node`` then never admits a pod that is
larger than a NUMA node.
"""
