"""Remembers the clients whose requests for a turn keep being forbidden.

The API server reuses its connection to one replica of the gate. So a daemon can accept one replica and forbid
the other, for example behind NAT, while neither its totals nor a test binding show that pods go unsteered.
"""

from collections.abc import Callable

from numaplace.util.recent import Recent

FORGET_SECONDS = 30.0
"""A client that is silent for this long is forgotten. A forbidden replica probes every 10 seconds."""

MOST_CLIENTS = 64


class ForbiddenClients:
    """Counts forbidden requests by address. ``clock`` is monotonic, in seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        # The time of each address's last request, and its count.
        self._clients = Recent[str, tuple[float, int]](limit=MOST_CLIENTS)

    def note(self, address: str, *, allowed: bool) -> None:
        if allowed:
            self._clients.pop(address, None)
        else:
            self._clients.put(address, (self._clock(), self.counts().get(address, 0) + 1))

    def counts(self) -> dict[str, int]:
        """Return the number of consecutive forbidden requests by address."""
        since = self._clock() - FORGET_SECONDS
        return {address: count for address, (at, count) in self._clients.items() if at > since}
