"""Says which daemons wait for room on their nodes, and how to go on."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from kubectl_numaplace.commands import advice
from kubectl_numaplace.console import indented, printable
from kubectl_numaplace.decisions.rollout import Waiting, find_waiting, held_back, restarts_after_exit
from kubectl_numaplace.session import Session, some_of

_MAX_LINES = 20


def check_room(session: Session) -> bool:
    """Return false if one of the named nodes, or any, has no daemon because it is full."""
    named = session.arguments.nodes
    everywhere = find_waiting(session.optional(session.cluster.daemons) or ())
    waiting = [one for one in everywhere if not named or one.new.intended_node in named]
    without_daemon = [one for one in waiting if one.old is None]
    beside_old = [one for one in waiting if one.old is not None]
    lines = []
    if without_daemon:
        lines += ["problem: these nodes are full, and have no daemon yet:", _causes(without_daemon)]
    if beside_old:
        lines += ["warning: these nodes are full, so their old daemons keep serving:", _causes(beside_old)]
    if waiting:
        lines += [
            "A new daemon evicts no pod. It starts by itself when a pod on its node ends.",
            "Until then, kubectl rollout status and Helm's --wait do not succeed.",
            "To start it sooner, lower the chart's resources.requests.",
        ]
        lines += _replacement(session, beside_old)
    if everywhere:
        lines += _held_back(session)
    if lines:
        session.console.warn("\n".join(lines))
    return not without_daemon


def _causes(waiting: Sequence[Waiting]) -> str:
    lines = []
    for new, _ in waiting[:_MAX_LINES]:
        amounts = (f"{name} {new.request(name)}" for name in new.lacking)
        lines.append(
            f"node {new.intended_node}: pod {new.namespace}/{new.name} waits for {', '.join(amounts)}"
        )
    if rest := waiting[_MAX_LINES:]:
        lines.append(f"also: {some_of(one.new.intended_node for one in rest)}")
    return indented(map(printable, lines))


def _replacement(session: Session, waiting: Sequence[Waiting]) -> Iterator[str]:
    old = next((one.old for one in waiting if one.fits_instead_of_old), None)
    if old is None:
        return
    yield f"Or give it the old daemon's room. {old.node} then has no daemon for some seconds:"
    yield "  " + session.command_line("delete", "pod", "--namespace", old.namespace, old.name)
    restarts = restarts_after_exit(session.optional(session.cluster.all_nodes) or (), [old.node])
    if restarts:
        yield "When the new daemon is Ready, run:"
        yield advice.restart_commands(session, restarts)
        yield advice.FURTHER_STREAM


def _held_back(session: Session) -> Iterator[str]:
    named = session.arguments.nodes
    for owner in session.optional(session.cluster.daemon_sets) or ():
        if nodes := [one for one in held_back(owner, session.cluster.daemons()) if not named or one in named]:
            yield (
                f"warning: full nodes use up the maxSurge of {owner.max_surge} of DaemonSet "
                f"{owner.namespace}/{owner.name}, so these wait behind them: {some_of(nodes)}"
            )
            yield "To update them all at once, set the chart's updateStrategy.rollingUpdate.maxSurge to 100%."
