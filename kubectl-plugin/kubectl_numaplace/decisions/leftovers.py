"""Which policies and labels an uninstallation or a rollback has left behind."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import Enum, auto

from kubectl_numaplace.records.admission import Policy
from kubectl_numaplace.records.daemons import DaemonSet
from kubectl_numaplace.records.nodes import Node
from kubectl_numaplace.records.survey import Survey


class Use(Enum):
    """Whether a daemon needs a policy. ``cleanup`` deletes only an unused policy."""

    USED = auto()
    DOUBTFUL = auto()
    UNUSED = auto()


def use_of_redirection(policy: Policy, daemon_sets: Sequence[DaemonSet]) -> Use:
    """Judge a policy that redirects device plugins.

    A policy that redirects to /var/lib/numaplace/plugins_registry is used by a DaemonSet of its release whose
    volume ``relay`` is /var/lib/numaplace. Pods do not count, because a daemon may be down for a while. The
    policy is unused if no DaemonSet mounts that directory, or if only other releases relay and its own
    DaemonSet does not. The chart names the policy after that DaemonSet, but Kustomize can rename both, so a
    name without a DaemonSet proves nothing.
    """
    owners = [one for one in daemon_sets if policy.name == f"{one.namespace}-{one.name}-redirect"]
    mounts = [
        (daemon_set, volume)
        for daemon_set in daemon_sets
        for volume, path in daemon_set.host_paths.items()
        if path.rstrip("/") in policy.relay_directories
    ]
    relays = [daemon_set for daemon_set, volume in mounts if volume == "relay"]
    if any(owner in relays for owner in owners):
        return Use.USED
    if any(relay.release == policy.release for relay in relays):
        return Use.DOUBTFUL if owners else Use.USED
    if len(mounts) > len(relays) or (relays and not owners):
        return Use.DOUBTFUL
    # Only the chart's own label and JSON prove that the policy is numaplace's, and was understood above.
    return Use.UNUSED if policy.is_from_chart and policy.relay_directories else Use.DOUBTFUL


def labelled_without_daemon(survey: Survey, nodes: Iterable[Node]) -> list[Node]:
    with_daemon = survey.nodes_with_daemon()
    return [node for node in nodes if node.fit_labels and node.name not in with_daemon]


def daemons_may_label(validating: Iterable[Policy]) -> bool:
    """Return whether the policy that confines the daemons to their labels exists, and is bound.

    Helm removes it with their permission. ``kubectl apply`` keeps it, so only its absence proves anything.
    """
    found = [one for one in validating if "-fit-labels" in one.name]
    return any(one.is_binding for one in found) and any(not one.is_binding for one in found)
