"""Renders why a pod is rejected and what would help, as text and as JSON, for ``explain`` and ``fit``."""

from collections.abc import Iterable, Mapping
from typing import Any

from numaplace.core.explain.cause import Cause
from numaplace.core.explain.cause_text import why_rejected, would_help
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import Amounts, PodKey
from numaplace.core.prediction.rejection import Need
from numaplace.util.manual import with_installed_paths

MOST_ADVISED_NODES = 20
"""The maximum number of nodes for which a command gives advice about a rejected pod.

To give advice, the command searches for changes that would get the pod admitted. That search is limited,
because the command runs in a daemon's container, and shares the daemon's CPU and memory.
"""


def cause_lines(cause: Cause) -> list[str]:
    return [with_installed_paths(line) for line in (*why_rejected(cause), *would_help(cause))]


def cause_document(cause: Cause) -> dict[str, Any]:
    """Return the keys that ``docs/internals/json.md`` describes."""
    rejection = cause.rejection
    return {
        "admitted": None if cause.prediction is None else cause.admitted,
        "reason": "" if rejection is None or cause.unschedulable else rejection.reason,
        "container": None if rejection is None else rejection.container or None,
        "resources": [] if rejection is None else [_need_document(need) for need in rejection.needs],
        "why": list(why_rejected(cause)),
        "resize": [
            {"container": one.container, "resource": one.resource, "from": one.before, "to": one.after}
            for one in cause.resize
        ],
        "leaving": pods_document(cause.evict),
        "policy": cause.policy,
        "wouldHelp": list(would_help(cause)),
        "noExclusiveCpus": dict(cause.shared),
    }


def _need_document(need: Need) -> dict[str, Any]:
    return {
        "name": need.resource,
        "requested": need.amount,
        "prefersNumaNodes": need.prefers or None,
        "fitsOn": None if need.fits is None else [list(nodes_of(mask)) for mask in need.fits],
        "free": [{"numa": list(nodes_of(mask)), "amount": amount} for mask, amount in need.free.items()],
    }


def names_document(pods: Iterable[PodKey]) -> list[dict[str, str]]:
    return [{"namespace": namespace, "name": name} for namespace, name in pods]


def pods_document(held: Mapping[PodKey, Amounts]) -> list[dict[str, Any]]:
    return [{"namespace": key[0], "name": key[1], "holds": dict(has)} for key, has in held.items()]
