"""The exceptions that numaplace raises on purpose.

They are classified by how the caller handles them. The user must fix an ``InputError`` (exit code 2). A
``PeerError`` is the failure of another component, which numaplace counts and survives. Any exception that is
not a ``NumaplaceError`` is a bug.
"""

import re
import unicodedata
from collections.abc import Iterable
from typing import ClassVar

_PLACE = re.compile(r"[^:]*:([0-9]{1,9}):")
INVISIBLE = re.compile(r"[\u00a0\u00ad\u2000-\u200f\u202a-\u202f\u205f\u2060\u3000\ufeff]")
"""Characters that look like a space, or like nothing. Text pasted from a web page often contains them."""


class NumaplaceError(Exception):
    """Base of all errors raised on purpose."""


class InputError(NumaplaceError):
    """The user gave an invalid file, key, flag or value. The message says where, and what is allowed."""


MAX_PROBLEMS = 50
MAX_PROBLEM_LENGTH = 1000


class Problems(list[str]):
    """The problems found in an input, each as a complete sentence.

    Only the first ``MAX_PROBLEMS`` are kept, and long ones are truncated. ``total`` counts all of them.
    """

    def __init__(self, problems: Iterable[str] = ()) -> None:
        super().__init__()
        self.total = 0
        self.extend(problems)

    @property
    def full(self) -> bool:
        """Whether further problems are only counted, so that the caller need not build their messages."""
        return len(self) >= MAX_PROBLEMS

    @property
    def sentences(self) -> tuple[str, ...]:
        """The kept problems sorted by line, followed by a sentence that says how many were left out."""
        more = self.total - len(self)
        return (*sorted(self, key=_line_of), *([f"... and {more} more"] if more else ()))

    def append(self, problem: str) -> None:
        self.total += 1
        if not self.full:
            super().append(visible(cut(problem, MAX_PROBLEM_LENGTH)))

    def extend(self, problems: Iterable[str]) -> None:
        for problem in problems:
            self.append(problem)


def visible(text: str) -> str:
    """Replace each invisible character with its code point and name, for use in a message."""
    return INVISIBLE.sub(lambda found: f"<U+{ord(found[0]):04X} {unicodedata.name(found[0]).lower()}>", text)


def cut(text: str, length: int) -> str:
    """Truncate a text that exceeds ``length``, and append its original length, for use in a message."""
    return text if len(text) <= length else f"{text[:length]}… ({len(text)} characters)"


class ConfigError(InputError):
    """A user's file is invalid. ``problems`` has one sentence for each problem, in the file's order.

    ``total`` is the number of problems. Only the first 50 are listed, and a last sentence counts the others.
    """

    subject: ClassVar[str] = "the configuration"

    def __init__(self, problems: Iterable[str]) -> None:
        found = problems if isinstance(problems, Problems) else Problems(problems)
        self.total = found.total
        self.problems = found.sentences
        super().__init__("\n".join(self.problems))


def _line_of(problem: str) -> int:
    """Return the line number at the start of a problem (``file:12: ...``), or 0 if it has none."""
    match = _PLACE.match(problem)
    return int(match[1]) if match else 0


class ScenarioError(ConfigError):
    """A scenario file of the simulator is invalid."""

    subject = "the scenario"


class OptionError(InputError):
    """A Topology Manager policy option is unknown, not enabled, or has a wrong value."""


class PodRefusedError(NumaplaceError):
    """numaplace rejects a pod, as its configuration requires. The message names the setting and the cause."""


NO_PEER_ANSWERS = "NO_PEER_ANSWERS"
"""The ``PeerError.code`` if none of the other nodes' daemons can be reached from here."""


class PeerError(NumaplaceError):
    """A peer (kubelet, vendor plugin, API server) has failed, or has sent an invalid response.

    ``retry_after_seconds`` is the pause that the peer has requested with ``Retry-After``, or 0.
    """

    def __init__(self, message: str, *, code: str = "UNKNOWN", retry_after_seconds: float = 0.0) -> None:
        self.code = code
        self.retry_after_seconds = retry_after_seconds
        super().__init__(message)

    @property
    def is_lasting(self) -> bool:
        """Whether the request lacks a permission or its target does not exist, so that waiting is useless.

        401 does not last: a kubelet responds with it while it cannot reach the API server.
        """
        return self.code in ("403", "404")


class AllocationError(NumaplaceError):
    """A resource manager cannot allocate a container's devices, CPUs or memory.

    ``reason`` is the manager's error code, a value of ``AllocationFailure``, ``CpuRefusal`` or
    ``MemoryRefusal``. In the kubelet emulator, it may instead be the resource's name.

    From Kubernetes 1.38, the kubelet reports a lack of exclusive CPUs or of memory as ``OutOf<resource>``.
    ``out_of`` is set in that case.
    """

    def __init__(self, message: str, *, reason: str) -> None:
        self.reason = reason
        self.out_of = ""
        super().__init__(message)
