"""The words that a shell offers, for ``kubectl_complete-numaplace``. The shell filters them."""

from __future__ import annotations

from collections.abc import Sequence

from kubectl_numaplace.arguments import FORMATS
from kubectl_numaplace.errors import CommandError
from kubectl_numaplace.session import Session
from kubectl_numaplace.usage import COMMANDS
from kubectl_numaplace.vendors import POD_LABELS

# The last line is one of Cobra's directives.
_FILES, _NO_FILES, _NO_FILES_OR_SPACE = ":0", ":4", ":6"
_AFTER = {
    "": [*COMMANDS, _NO_FILES],
    "config": ["check", _NO_FILES],
    "fit": ["nvidia.com/gpu=", _NO_FILES_OR_SPACE],
    "--vendor": [*POD_LABELS, _NO_FILES],
    "--strategy": ["pack", "spread", "most-allocated", "least-allocated", _NO_FILES],
    "--goal": ["pack", "spread", _NO_FILES],
    "-o": [*FORMATS, _NO_FILES],
    "--output": [*FORMATS, _NO_FILES],
    "-f": [_FILES],
    "--filename": [_FILES],
}


def offers(session: Session, words: Sequence[str]) -> list[str]:
    """Take the words after ``numaplace``, of which the last is incomplete."""
    previous, current = ["", "", *words][-2:]
    if previous in _AFTER:
        return _AFTER[previous]
    if previous == "explain":
        pods = session.kubectl.run("get", "pods", "--output", "name").out.split()
        return [*(pod.removeprefix("pod/") for pod in pods), _NO_FILES]
    if previous == "--node" or (current and not current.startswith("-")):
        return [*_nodes(session), _NO_FILES]
    nodes = [] if words[0] in ("cleanup", "version") else _nodes(session)
    return [*nodes, "--all-nodes", "--namespace", "--output", "--watch", _NO_FILES]


def _nodes(session: Session) -> list[str]:
    try:
        return list(session.daemons)
    except CommandError:
        return []
