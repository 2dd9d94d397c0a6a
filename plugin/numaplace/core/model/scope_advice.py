"""The advice to use the Topology Manager's scope ``pod``, which several commands and Events print.

The steps must be done in the given order. A restarted kubelet admits its running pods again. Under the scope
``pod``, it rejects pods whose containers are on different NUMA nodes, so the node must be drained first. A
check of the pods' sizes comes before that, because ``single-numa-node`` with the scope ``pod`` never admits a
pod that is larger than a NUMA node.
"""

from numaplace.core.model.prices import KUBELET_STEPS


def pod_scope_advice(*, single_numa_node: bool, nri: bool = False) -> str:
    """Return the steps. With ``nri``, numaplace assigns the CPUs, so the policy and the scope are its own."""
    check = "check that each pod fits one NUMA node, " if single_numa_node else ""
    if nri:
        return f"{check}drain the node, and then set placement.scope: pod (docs/nri.md#exclusive-cpus)"
    return f"{check}drain the node, and then set the kubelet's topologyManagerScope: pod ({KUBELET_STEPS})"


POD_SCOPE_ADVICE = (
    f"check that the policy admits each pod as a whole, {pod_scope_advice(single_numa_node=False)}"
)
"""The advice where the policy is not known."""
