"""Which parts of the rule a workload gets. The choices of its owner and of other programs come first."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum

CHOICE_LABEL = "numaplace.io/affinity"
"""On a pod or a namespace, it replaces the default choice."""
ADDED_LABEL = "numaplace.io/affinity-added"
"""On a pod that got terms at its creation: ``avoid`` or ``pack``."""
DEFAULT_SCHEDULER = "default-scheduler"
INDEX_LABEL = "apps.kubernetes.io/pod-index"
"""A StatefulSet gives each pod its ordinal in this label."""


class Choice(StrEnum):
    """``PACK`` includes ``AVOID``."""

    NONE = "none"
    AVOID = "avoid"
    PACK = "pack"


def may_have_siblings(owner_kinds: Iterable[str], *, index: str | None) -> bool:
    """Return whether the pod is a replica that must keep away from others. ``index`` is its ``INDEX_LABEL``.

    A pod does not show how many replicas its owner has. But a StatefulSet's pod 0 comes first, so the others
    keep away from it, and for a notebook it is the only one.
    """
    return any(
        kind in ("ReplicaSet", "ReplicationController") or (kind == "StatefulSet" and index != "0")
        for kind in owner_kinds
    )


def default_choice(
    *, is_replica: bool, has_spread_constraints: bool, has_kueue_topology: bool, scheduler: str
) -> Choice:
    """Pack, unless something else distributes the pods.

    The scheduler spreads replicas, so that a service survives the failure of a node. No weight packs them
    and keeps that: packing must outvote the preference for idle nodes, which can be stronger than the
    spreading. Another scheduler has its own scores, such as a gang's network topology.

    Kueue's topology-aware scheduling packs by itself, and can rank nodes by the terms before their room
    (``sortedDomains``). Terms that pack would then scatter a gang over the fullest nodes.
    """
    is_distributed_by_others = (
        is_replica or has_spread_constraints or has_kueue_topology or scheduler != DEFAULT_SCHEDULER
    )
    return Choice.AVOID if is_distributed_by_others else Choice.PACK
