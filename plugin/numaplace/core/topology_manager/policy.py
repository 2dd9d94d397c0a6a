"""The Topology Manager's policies. Follows kubelet ``policy_*.go`` and the checks of ``NewManager``."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import cached_property, partial

from numaplace.core.model.prices import MANY_NUMA_NODES_PAGE
from numaplace.core.model.topology import NumaTopology
from numaplace.core.topology_manager.compare import Rule, best_of, criteria_for
from numaplace.core.topology_manager.fast_merge import DEFAULT_LIMITS, Limits, fast_merge
from numaplace.core.topology_manager.hint import NO_NODE, Hint, preferred_of
from numaplace.core.topology_manager.merge import (
    Merged,
    ProvidersHints,
    ResourceHints,
    filter_providers_hints,
    merge_preferred,
)
from numaplace.core.topology_manager.options import MAX_ALLOWABLE_NUMA_NODES, PolicyName, PolicyOptions
from numaplace.core.topology_manager.select import Selection
from numaplace.util.errors import InputError


@dataclass(frozen=True)
class PolicyResult:
    """Whether the pod or container is admitted, and the hint that the resource managers follow.

    ``preferred`` holds the merged hints that are preferred. Such a hint always beats a hint that is not
    preferred. Merging the non-preferred hints too takes about 100 times as long on 8 NUMA nodes. So that full
    merge runs only when ``selection`` is read, or when ``hint`` is read and no merged hint is preferred.
    """

    admit: bool
    preferred: Sequence[Hint]
    _best: Hint | None
    _merge_all: Callable[[], Merged] = field(compare=False, repr=False)

    @cached_property
    def _full(self) -> Merged:
        return self._merge_all()

    @property
    def hint(self) -> Hint:
        return self._best or self._full.hint

    @property
    def selection(self) -> Selection | None:
        """All candidates and the deciding rule, for explanations; ``None`` without a candidate."""
        return self._full.selection

    @property
    def rule(self) -> Rule:
        """The rule that decided; ``no-candidate`` without a selection."""
        return self.selection.rule if self.selection else Rule.NO_CANDIDATE


def merge(
    policy: PolicyName,
    hints: ProvidersHints,
    topology: NumaTopology,
    options: PolicyOptions,
    *,
    limits: Limits = DEFAULT_LIMITS,
) -> PolicyResult:
    """Merge the providers' hints under a policy. Never raises.

    As in kubelet 1.38, the preferred hints are merged first.

    ``none`` aligns nothing. ``best-effort`` always admits. ``restricted`` admits only with a preferred hint,
    and ``single-numa-node`` only with a preferred hint of one NUMA node.
    """
    if policy == PolicyName.NONE:
        return PolicyResult(admit=True, preferred=(), _best=NO_NODE, _merge_all=lambda: Merged(NO_NODE, None))
    single = policy == PolicyName.SINGLE_NUMA_NODE
    filtered = single_node_hints(filter_providers_hints(hints)) if single else filter_providers_hints(hints)
    preferred = merge_preferred(filtered, topology.mask, options.weights)
    criteria = criteria_for(topology, policy, options=options, best_non_preferred=0)
    best = best_of(preferred, criteria) if preferred else None
    if single and (best is None or best.mask == topology.mask):
        best = Hint(None, preferred=bool(preferred))
    full = partial(fast_merge, filtered, topology=topology, policy=policy, options=options, limits=limits)
    return PolicyResult(bool(preferred) or policy == PolicyName.BEST_EFFORT, preferred, best, full)


def single_node_hints(filtered: Sequence[ResourceHints]) -> tuple[ResourceHints, ...]:
    """Keep the preferred hints that name one NUMA node or have no affinity (``filterSingleNumaHints``)."""
    return tuple(
        ResourceHints(
            entry.resource,
            tuple(
                hint for hint in preferred_of(entry.hints) if hint.mask is None or hint.mask.bit_count() == 1
            ),
        )
        for entry in filtered
    )


def policy_for(name: str, *, topology: NumaTopology, options: PolicyOptions) -> PolicyName:
    """Return the policy of that name, checked against the machine (``NewManager``).

    Raises ``InputError`` if the name is unknown. It does the same if the machine has more NUMA nodes than the
    options allow, unless the policy is ``none``.
    """
    if name not in tuple(PolicyName):
        raise InputError(f"invalid Topology Manager policy {name!r}: must be one of {', '.join(PolicyName)}")
    policy = PolicyName(name)
    limit = options.max_allowable_numa_nodes
    if policy is not PolicyName.NONE and len(topology.nodes) > limit:
        raise InputError(
            f"Topology Manager policy {policy.value!r} supports at most {limit} NUMA nodes, this "
            f"machine has {len(topology.nodes)} (use 'none', or read {MANY_NUMA_NODES_PAGE} before you "
            f"raise the policy option {MAX_ALLOWABLE_NUMA_NODES})"
        )
    return policy
