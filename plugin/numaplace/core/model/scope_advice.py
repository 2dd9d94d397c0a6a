"""The advice to use the Topology Manager's scope ``pod``, which several commands and Events print."""

POD_SCOPE_ADVICE = (
    "check that each pod fits one NUMA node, drain the node, and then set the kubelet's "
    "topologyManagerScope: pod (docs/steering.md)"
)
"""The steps must be done in this order.

A restarted kubelet admits its running pods again. Under the scope ``pod``, it rejects pods whose containers
are on different NUMA nodes, so the node must be drained first. The check comes before that, because
``single-numa-node`` with the scope ``pod`` never admits a pod that is larger than a NUMA node.
"""

NRI_POD_SCOPE_ADVICE = (
    "check that each pod fits one NUMA node, drain the node, and then set placement.scope: pod "
    "(docs/steering.md)"
)
"""The same advice for a node on which numaplace assigns the CPUs itself, through NRI."""
