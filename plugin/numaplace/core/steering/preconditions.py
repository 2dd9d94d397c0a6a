"""Conditions that rule out steering from the start.

*Steering* publishes some free devices without topology, so that the kubelet picks the NUMA node that the
strategy prefers (``core.steering``).
"""

from collections.abc import Iterable

from numaplace.core.model.names import ResourceName, Strategy
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.topology_manager.options import PolicyName


def node_refusal(node: KubeletModel) -> Refusal | None:
    """Return why this kubelet cannot be steered, whatever its state and the requests are."""
    if len(node.topology.nodes) < 2:
        return Refusal(Reason.ONE_NODE)
    if node.policy == PolicyName.NONE:
        return Refusal(Reason.POLICY_NONE)
    if node.policy is None or node.cpu is None or node.memory is None:
        unknown = {"Topology Manager": node.policy, "CPU Manager": node.cpu, "Memory Manager": node.memory}
        names = ", ".join(name for name, known in unknown.items() if known is None)
        return Refusal(Reason.POLICY_UNKNOWN, what=node.problem or f"the policy of the {names} is not known")
    if node.options.strategy is not Strategy.NONE:
        return Refusal(Reason.KUBELET_STRATEGY)
    return None


def shares_refusal(
    node: KubeletModel, requested: Iterable[ResourceName], settings: PlacementSettings
) -> Refusal | None:
    """Refuse to steer a pod that requests shares of a card, if a vendor's plugin chooses those shares.

    A share is one of several devices that stand for the same card, such as a time slice of a GPU. NUMA scores
    do not show a card's load, so steering could move the pod to a busier card. The risk exists even if
    numaplace does not steer the shares themselves. If it steers another resource of the pod to a NUMA node,
    the pod's shares come from that NUMA node too.
    """
    own = (node.steerable - settings.vendor_chooses) | settings.numaplace_chooses
    shared = node.shared.intersection(requested) - own
    return Refusal(Reason.SHARED_CARDS, shared) if shared else None
