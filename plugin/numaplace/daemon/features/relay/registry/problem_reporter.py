"""Reports each problem of a socket or directory only once."""

from collections.abc import Callable

from numaplace.util.recent import Recent

MAX_REMEMBERED = 256


class ProblemReporter:
    """Calls ``on_problem`` with a location and a message, once for each location and kind of problem."""

    def __init__(self, on_problem: Callable[[str, str], None]) -> None:
        self._on_problem = on_problem
        self._reported = Recent[tuple[str, str], None](limit=MAX_REMEMBERED)

    def report(self, location: str, reason: str, *, kind: str) -> None:
        key = (location, kind)
        if key not in self._reported:
            self._on_problem(location, reason)
        self._reported.put(key, None)

    def forget(self, location: str) -> None:
        """Forget the problems of this location, so that they are reported again if they recur."""
        for key in [key for key in self._reported if key[0] == location]:
            del self._reported[key]
