"""Compares numaplace's placement strategy with that of the kubelet.

From 1.38, the Topology Manager can follow a strategy itself (KEP-6007). The findings name the kubelet options
that are equivalent to numaplace's strategy and weights.
"""

from collections.abc import Iterator

from numaplace.adapters.kubelet.config.read import KubeletSettings
from numaplace.config.placement import placement_settings
from numaplace.core.model.names import (
    CPU,
    MARKER,
    MEMORY,
    ResourceName,
    Strategy,
    is_extended_resource,
    is_memory,
)
from numaplace.core.model.prices import KUBELET_STEPS
from numaplace.core.topology_manager.options import (
    NUMA_ALLOCATION_STRATEGY,
    NUMA_SCORE_WEIGHTS,
    V1_38,
    PolicyName,
    PolicyOptions,
)
from numaplace.doctor.facts import Facts
from numaplace.doctor.findings import Finding
from numaplace.util.errors import OptionError


def kubelet_strategy(facts: Facts, settings: KubeletSettings) -> Iterator[Finding]:
    """Yield at most one finding. ``settings.minor`` is the kubelet's minor version, or 0 if it is unknown."""
    placement = placement_settings(facts.config)
    strategies = {placement.strategy, *placement.strategies.values()} - {Strategy.NONE}
    ours = placement.strategy if len(strategies) != 1 else next(iter(strategies))
    try:
        theirs = settings.policy_options()
    except OptionError:
        return  # Reported as a reason why the kubelet does not start.
    if theirs.strategy is not Strategy.NONE:
        yield _own_strategy(facts, settings, theirs, ours=ours)
    elif ours is not Strategy.NONE:
        missing = ["a Topology Manager policy other than none"] * (settings.policy == PolicyName.NONE)
        missing += ["kubelet 1.38"] * (settings.minor < V1_38)
        subject = f"with {' and '.join(missing)}, the kubelet" if missing else "this kubelet"
        limit = (
            "; it has no strategies per resource or pod"
            if placement.strategies or placement.pod_overrides
            else ""
        )
        yield Finding.ok(
            "strategy-available",
            f"{subject} (see {KUBELET_STEPS}) can follow {ours} itself: {_equivalent(facts, ours)}{limit}",
        )


def _own_strategy(
    facts: Facts, settings: KubeletSettings, theirs: PolicyOptions, *, ours: Strategy
) -> Finding:
    summary = f"the kubelet follows a strategy itself ({NUMA_ALLOCATION_STRATEGY}: {theirs.strategy})"
    if not settings.minor:
        return Finding.warning(
            "strategy-support-unknown",
            f"{summary}, which needs kubelet 1.38",
            "the kubelet's version is not known here; an older one does not start with the option",
            "check kubelet --version",
        )
    unscored = [name for name in _resources(facts) if not theirs.weights.of(name)]
    detail = f"weights {theirs.weights.text}" + (f"; not scored: {', '.join(unscored)}" if unscored else "")
    weights = facts.config.weights
    same = ours is theirs.strategy and all(
        theirs.weights.of(name) == weights.of(name) for name in _resources(facts)
    )
    if same or ours is Strategy.NONE:
        return Finding.ok("strategy-in-use", summary, detail)
    return Finding.warning(
        "strategy-differs",
        f"{summary}; numaplace's strategy and weights differ, and do not choose the NUMA nodes",
        detail,
        "give numaplace the kubelet's strategy and weights. Or, "
        f"for the same choice as numaplace's, set {_equivalent(facts, ours)}",
        sets_kubelet=True,
    )


def _equivalent(facts: Facts, strategy: Strategy) -> str:
    """Return the kubelet settings that are equivalent to numaplace's strategy and weights.

    The settings name the weight of every resource, because the kubelet's default weight is 0.
    """
    weights = facts.config.weights
    named = {name for name, _ in weights.entries if is_memory(name) or is_extended_resource(name)}
    text = ",".join(f"{name}={weights.of(name)}" for name in sorted({*_resources(facts), *named}))
    options = f'{NUMA_ALLOCATION_STRATEGY}: {strategy}, {NUMA_SCORE_WEIGHTS}: "{text}"'
    gates = "TopologyManagerPolicyAlphaOptions: true"
    return f"topologyManagerPolicyOptions: {{{options}}}, featureGates: {{{gates}}}"


def _resources(facts: Facts) -> list[ResourceName]:
    """Return the resources that can have a score on this node."""
    capacity = facts.pod_resources.capacity
    names = {CPU, MEMORY, *(resource.name for resource in facts.config.resources)}
    names.update(type_ for sizes in facts.memory.values() for type_, size in sizes.items() if size)
    names.update(block.resource for block in (capacity.devices if capacity else ()) if block.nodes)
    return sorted(names - {MARKER})
