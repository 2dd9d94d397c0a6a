"""The part of ``report`` with each node's balance under the goal ``spread`` (``simulate.rebalancing``)."""

import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

from numaplace.cli.fleet.daemons import Fleet, FleetNode, problems_text
from numaplace.cli.output.cause import names_document
from numaplace.cli.output.table import NOTHING, filled, render_table
from numaplace.core.state.balance import Balance, Percents
from numaplace.simulate.rebalancing import OUT_OF_TIME, balance_of, current_balance

REPLAY_SECONDS = 20.0
"""The time for all nodes' replays, which share a daemon's container with that daemon."""

LEGEND = "IMBALANCE is the used share of the fullest NUMA node minus that of the emptiest."
IN_ORDER = "Recreate a node's pods one at a time, in the listed order."


class Balances:
    """Collects the nodes on which numaplace spreads pods."""

    def __init__(self) -> None:
        self._nodes: dict[str, Balance] = {}
        self._unsteered: list[FleetNode] = []

    def add(self, node: FleetNode) -> None:
        if node.state and node.view and (balance := current_balance(node.state, node.view)):
            self._nodes[node.name] = balance
            self._unsteered += (
                FleetNode(node.name, problem=f"not steered: {pods}; see kubectl numaplace doctor")
                for pods in node.state.unsteered
            )

    def replay(self, fleet: Fleet, *, clock: Callable[[], float] = time.monotonic) -> None:
        """Complete the balances, the most uneven node first, until the time is over."""
        until_seconds = clock() + REPLAY_SECONDS

        def is_late() -> bool:
            return clock() > until_seconds

        for name, now in sorted(self._nodes.items(), key=lambda one: -max(one[1].now.values())):
            node = FleetNode(name) if is_late() else fleet.node(name)
            found = (
                balance_of(node.state, node.view, should_stop=is_late) if node.state and node.view else None
            )
            self._nodes[name] = found or replace(now, problem=OUT_OF_TIME)

    def document(self) -> list[dict[str, Any]]:
        return [
            {
                "node": name,
                "imbalancePercent": _rounded(one.now),
                "goalImbalancePercent": _rounded(one.goal),
                "imbalanceAfterPercent": _rounded(one.after),
                "recreate": names_document(one.pods),
                "problem": one.problem,
            }
            for name, one in self._nodes.items()
        ]

    def paragraphs(self, *, colour: bool) -> Iterator[str]:
        if not self._nodes:
            return
        figures = ("IMBALANCE", "WITH THE GOAL", "AFTERWARDS")
        headings = ("NODE", "RESOURCE", *figures[:2], "PODS TO RECREATE", figures[2])
        yield render_table(headings, self._rows(), right=figures, colour=colour)
        has_pods = any(one.pods for one in self._nodes.values())
        yield filled(f"{LEGEND} {IN_ORDER}" if has_pods else LEGEND)
        problems = (FleetNode(name, problem=_with_remedy(one.problem)) for name, one in self._nodes.items())
        yield "\n".join(map(filled, problems_text((*problems, *self._unsteered)).splitlines()))

    def _rows(self) -> Iterator[tuple[str, ...]]:
        unsteered = {node.name for node in self._unsteered}
        for name, one in self._nodes.items():
            # The replay leaves pods without the marker in place. Its result would read as if the goal could
            # not help.
            goals = one.goal if one.pods or name not in unsteered else {}
            pods = ", ".join(map("/".join, one.pods)) or ("none" if goals else NOTHING)
            for resource in one.now:
                after = one.after if one.pods else {}
                now, goal, then = (_percent(found.get(resource)) for found in (one.now, goals, after))
                yield name, resource, now, goal, pods, then
                pods = ""


def _with_remedy(problem: str) -> str:
    return f"{problem}; name fewer nodes" if problem == OUT_OF_TIME else problem


def _percent(gap: float | None) -> str:
    return NOTHING if gap is None else f"{gap:.0f} %"


def _rounded(gaps: Percents) -> dict[str, float]:
    return {name: round(gap, 1) for name, gap in gaps.items()}
