"""Reports each problem of a socket or directory only once."""

from __future__ import annotations

from collections.abc import Callable

from numaplace.util.recent import Recent

MAX_REMEMBERED = 256


class Troubles:
    """Calls ``on_trouble`` with a location and a message, once for each location and kind of problem."""

    def __init__(self, on_trouble: Callable[[str, str], None]) -> None:
        self._on_trouble = on_trouble
        self._said = Recent[tuple[str, str], None](limit=MAX_REMEMBERED)

    def say(self, where: str, reason: str, *, kind: str) -> None:
        key = (where, kind)
        if key not in self._said:
            self._on_trouble(where, reason)
        self._said.put(key, None)

    def over(self, where: str) -> None:
        """Forget the problems of this location, so that they are reported again if they recur."""
        for key in [key for key in self._said if key[0] == where]:
            del self._said[key]
