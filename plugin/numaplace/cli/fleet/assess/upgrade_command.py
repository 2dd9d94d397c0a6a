"""Builds the ``helm upgrade`` command that ``assess`` prints last, and chooses the daemon's CPU request."""

from __future__ import annotations

import json
import shlex
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from numaplace.core.model.names import CPU
from numaplace.core.model.text import listed
from numaplace.doctor.rollout import Rollout

CPU_REQUESTS_MILLIS = (250, 100)
"""The daemon's recommended CPU request (docs/examples/values.yaml), and a smaller request for full nodes."""
DOCUMENTED_NAME = "numaplace"
ROOM_UNKNOWN = (
    "The daemon's CPU request stays as it is. To choose one, run kubectl numaplace assess for all nodes, "
    "with permission to list Nodes and the pods of all namespaces."
)
NO_ROOM = (
    "The upgrade will wait on {nodes}, where a second daemon pod does not fit, until a pod there ends. See "
    "docs/upgrade.md#on-a-full-node."
)
PREEMPTS = "The daemons' priority class evicts pods on full nodes, so the command sets the chart's own."
OWN_CLASS = ("priorityClassName=auto", "gate.priorityClassName=auto")
CPU_CHOSEN = "A CPU request of {millis}m fits twice on each node now, as a rollout of the daemons requires."
APPLY = (
    "Run this command in numaplace's source directory. Also put its values into your values.yaml, or the "
    "next upgrade with that file undoes them."
)


def upgrade_lines(values: Mapping[str, Any], rollouts: Sequence[Rollout]) -> Iterator[str]:
    """Yield notes and then the command, for each Helm release.

    Nothing is yielded for daemons that were installed without the chart.
    """
    releases: dict[tuple[str, str], list[Rollout]] = defaultdict(list)
    for one in rollouts:
        if one.daemon.release:
            releases[one.daemon.namespace, one.daemon.release].append(one)
    if not rollouts:
        releases[DOCUMENTED_NAME, DOCUMENTED_NAME] = []
    for (namespace, release), own in sorted(releases.items()):
        settings = list(_settings(values))
        is_room_known = bool(own) and all(one.free is not None for one in own)
        if not is_room_known:
            yield ROOM_UNKNOWN
        if is_room_known and (millis := _cpu_request(own)):
            settings.append(f"resources.requests.cpu={millis}m")
            yield CPU_CHOSEN.format(millis=millis)
        elif full := [one.daemon.node for one in own if one.lacking()]:
            yield NO_ROOM.format(nodes=listed(full))
        if any(one.daemon.preempts for one in own):
            settings += OWN_CLASS
            yield PREEMPTS
        yield APPLY
        helm = shlex.join(("helm", "upgrade", release, "charts/numaplace", "--namespace", namespace))
        options = (f"    --set {shlex.quote(one)}" for one in settings)
        # --reuse-values would also keep the installed chart's defaults, and --wait fail beside a full node.
        yield " \\\n".join((f"  {helm} --reset-then-reuse-values", *options))


def _cpu_request(rollouts: Sequence[Rollout]) -> int | None:
    """Return the largest CPU request with which two daemon pods fit on each node.

    During a rollout, the old and the new pod run side by side. Return ``None`` if the present request should
    be kept.
    """
    # Keep the request if the daemon has a CPU limit. A request above the limit would be invalid, and a
    # request below it could change the pod's QoS class.
    if any(one.daemon.has_cpu_limit for one in rollouts):
        return None
    present = max(one.daemon.requests.get(CPU, 0) for one in rollouts)
    fitting = (
        millis
        for millis in (*CPU_REQUESTS_MILLIS, present)
        if not any(one.lacking(cpu_millis=millis) for one in rollouts)
    )
    largest = max(fitting, default=present)
    return None if largest == present else largest


def _settings(values: Mapping[str, Any], prefix: str = "") -> Iterator[str]:
    """Yield each value in the syntax of Helm's ``--set``."""
    for key, value in values.items():
        if isinstance(value, Mapping):
            yield from _settings(value, f"{prefix}{key}.")
        elif isinstance(value, list):
            yield f"{prefix}{key}={{{','.join(value)}}}"
        else:
            yield f"{prefix}{key}={value if isinstance(value, str) else json.dumps(value)}"
