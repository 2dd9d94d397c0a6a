"""Tells ``/state`` which running pods numaplace would spread if they were recreated."""

from numaplace.api.state import Spreading
from numaplace.core.model.marker import has_zero_limit
from numaplace.core.model.names import Strategy
from numaplace.core.model.pod import Pod
from numaplace.core.steering.preconditions import node_refusal
from numaplace.core.steering.unmarked import MarkerNeeds, bypasses_gate
from numaplace.daemon.features.steering.context import SteeringContext


def spreading_of(context: SteeringContext, *, pins: bool) -> Spreading | None:
    """Return ``None`` unless steering spreads pods here, or NRI if it ``pins`` containers' CPUs."""
    settings, model = context.settings, context.model
    choice, snapshot = settings.choice, context.snapshot
    if snapshot is None or Strategy.LEAST_ALLOCATED not in (choice.strategy, *choice.strategies.values()):
        return None
    if not pins and (not settings.on or not settings.gate or node_refusal(model)):
        return None
    rule, specs = MarkerNeeds(model, snapshot, choice), context.specs.pods

    def is_spread(pod: Pod) -> bool:
        if pod.declines_marker or has_zero_limit(pod) or choice.options_for(pod) != choice.options:
            return False
        is_skipped = bypasses_gate(pod) or pod.namespace == settings.gate_namespace
        return pins or (not is_skipped and rule.is_steered(pod))

    pods = tuple(use.key for use in snapshot.pods if use.key in specs and is_spread(specs[use.key]))
    return Spreading(pods, dict(choice.weights.entries), choice.headroom.cpus, choice.headroom.memory_bytes)
