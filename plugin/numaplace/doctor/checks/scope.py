"""Checks whether the containers of a running pod are on different NUMA nodes.

That can happen under the Topology Manager scope ``container``, which aligns each container separately.
"""

from collections.abc import Iterator

from numaplace.core.model.names import Strategy
from numaplace.core.model.scope_advice import pod_scope_advice
from numaplace.core.model.text import counted, listed
from numaplace.core.topology_manager.options import PolicyName
from numaplace.doctor.facts import Facts
from numaplace.doctor.findings import Finding


def separated_pods(facts: Facts) -> Iterator[Finding]:
    steering = facts.daemon.steering if facts.daemon else None
    if steering is None or not steering.separated_pods or facts.config.strategies <= {Strategy.NONE}:
        return
    # If the Topology Manager's policy is none, numaplace has placed the containers itself, through NRI. The
    # advice then names numaplace's setting for the scope, and not the kubelet's setting.
    by_kubelet = facts.policy not in ("", PolicyName.NONE)
    policy = facts.policy if by_kubelet else facts.config.placement.policy
    advice = pod_scope_advice(single_numa_node=policy == PolicyName.SINGLE_NUMA_NODE, nri=not by_kubelet)
    pods = counted(len(steering.separated_pods), "running pod")
    yield Finding.warning(
        "pods-separated",
        f"the scope container has put the containers of {pods} on different NUMA nodes",
        listed(steering.separated_pods, most=5),
        f"if they share memory or hugepages, {advice}",
        sets_kubelet=by_kubelet,
    )
