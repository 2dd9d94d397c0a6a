"""Keeps a StatefulSet's packed pod 0 away from the StatefulSet's other pods, its *siblings*.

A new pod does not show whether it has siblings. So pod 0 is packed, as a notebook should be, and also gets
two preferences that only siblings bring into effect. The chart's ``affinity-policy.yaml`` repeats both.
"""

import re

from numaplace.core.scheduling.choice import REVISION_LABEL

_HOST, _ZONE = "kubernetes.io/hostname", "topology.kubernetes.io/zone"
_NAME_LABEL = "statefulset.kubernetes.io/pod-name"
_NAMED_SIBLINGS = 31
"""A selector has no patterns. A StatefulSet with more siblings hardly notices if two pods share a node."""


def names(revision: str) -> tuple[str, ...]:
    """Return the names of the possible siblings, or none if the revision is not that of a StatefulSet.

    A revision is the StatefulSet's name and a hash. Each name has to fit a label's 63 characters.
    """
    found = re.fullmatch(r"(.{1,60}-)[^-]+", revision)
    return tuple(f"{found[1]}{ordinal}" for ordinal in range(1, _NAMED_SIBLINGS + 1)) if found else ()


def spread_constraints(revision: str) -> list[dict[str, object]]:
    """Return the constraint that takes 200 points from a sibling's node. Packing gives it at most 167.

    It selects names, because siblings have other revisions in a partitioned update, or with ``OnDelete``.

    A constraint for zones cannot be added. The scheduler gives no points to a node that lacks the key of any
    constraint, so nothing would be spread in a cluster without zones.
    """
    selector = {"matchExpressions": [{"key": _NAME_LABEL, "operator": "In", "values": list(names(revision))}]}
    return [
        {"maxSkew": 1, "topologyKey": _HOST, "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": selector}
    ]


def anti_affinity_terms(revision: str) -> list[dict[str, object]]:
    """Return the preferred terms that replace the scheduler's default constraint for zones.

    A pod with a constraint of its own loses the default ones. Zones are balanced by the number of all
    siblings, so these terms select the pod's revision. A rolling update replaces pod 0 last.

    The scheduler also applies a running pod's terms to each new pod, which could then prefer a node that
    splits it. So these terms select only pods with a zone label. From Kubernetes 1.35, the API server copies
    that label from the node when it binds a pod.

    Scores are scaled, so a lone term for zones would be worth 200 points, and could draw the pod to a sibling
    in the zone with the fewest. The term for nodes reduces it to a third.
    """
    selector = {
        "matchLabels": {REVISION_LABEL: revision},
        "matchExpressions": [{"key": _ZONE, "operator": "Exists"}],
    }
    return [
        {"weight": weight, "podAffinityTerm": {"topologyKey": key, "labelSelector": selector}}
        for key, weight in ((_HOST, 100), (_ZONE, 50))
    ]
