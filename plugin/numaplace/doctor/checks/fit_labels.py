"""Checks the Node's fit labels, which tell the scheduler what still fits on one NUMA node.

The scheduler uses the labels only to rank nodes, so no finding has the level ``problem``.
"""

from collections.abc import Iterator

from numaplace.api.fit_labels import FitLabelsStatus
from numaplace.core.scheduling.keys import MAX_DOMAIN_LENGTH, MAX_RESOURCES
from numaplace.doctor.findings import Finding

_STALE = "the Node's fit labels are stale or missing, so the scheduler may misjudge this node"


def fit_labels(status: FitLabelsStatus | None) -> Iterator[Finding]:
    if status is None:
        advice = (
            "make sure that the daemon uses the API server. If cluster.fitLabels was set after the daemon "
            "started, restart the daemon"
        )
        yield Finding.warning("fit-labels-stale", _STALE, "the daemon has no endpoint /fit-labels", advice)
    elif status.problem:
        advice = status.advice or "see the daemon's log; it retries at least every 90 seconds"
        yield Finding.warning("fit-labels-stale", _STALE, status.problem, advice)
    else:
        yield Finding.ok("fit-labels-current", "the Node's fit labels are up to date")
    if status is not None and status.unlabelled:
        yield Finding.warning(
            "fit-labels-incomplete",
            "some resources have no fit labels, so the scheduler cannot use labels to pack these resources, "
            "or to avoid this node when a request does not fit",
            ", ".join(status.unlabelled),
            f"use at most {MAX_RESOURCES} resources on a node, with domains of at most {MAX_DOMAIN_LENGTH} "
            "characters",
        )
