"""Rate limits and back-offs. They read no clock and never sleep: the caller does both."""

import random
from collections.abc import Callable, Hashable

from numaplace.util.recent import Recent

SLOW_GROWTH = 1.05
"""With this ``growth``, a ``Backoff`` pauses for its first pause plus a twentieth of the outage so far."""


class TokenBucket:
    """Allows ``burst`` calls at once and ``rate_per_second`` in the long run."""

    def __init__(self, *, rate_per_second: float, burst: int, now_seconds: float) -> None:
        self._rate = rate_per_second
        self._burst = float(burst)
        self._tokens = self._burst
        self._at = now_seconds

    def take(self, now_seconds: float) -> float:
        """Take a token and return 0.0. If there is none, return the seconds until there will be one."""
        self._tokens = min(self._burst, self._tokens + (now_seconds - self._at) * self._rate)
        self._at = now_seconds
        if self._tokens >= 1.0:
            self._tokens -= 1.0
            return 0.0
        return (1.0 - self._tokens) / self._rate


class TokenBuckets:
    """One ``TokenBucket`` for each recently used key."""

    def __init__(self, *, rate_per_second: float, burst: int) -> None:
        self._rate = rate_per_second
        self._burst = burst
        self._buckets = Recent[Hashable, TokenBucket]()

    def take(self, key: Hashable, now_seconds: float) -> float:
        """Return the result of ``TokenBucket.take`` for the key's bucket. A new bucket is full."""
        full = TokenBucket(rate_per_second=self._rate, burst=self._burst, now_seconds=now_seconds)
        bucket = self._buckets.get(key, full)
        self._buckets.put(key, bucket)
        return bucket.take(now_seconds)


class Backoff:
    """Computes the pauses between retries. They grow from ``first_seconds`` up to ``longest_seconds``.

    Each pause is ``growth`` times the previous one.

    ``chance`` returns random numbers from 0 to 1. If it is given, each pause is multiplied by a factor from
    0.5 to 1.5, so that the nodes of a cluster do not all retry at once.
    """

    def __init__(
        self,
        *,
        first_seconds: float,
        longest_seconds: float,
        growth: float = 2.0,
        chance: Callable[[], float] | None = None,
    ) -> None:
        self._growth = growth
        self._first = first_seconds
        self._longest = longest_seconds
        self._chance = chance
        self._next_seconds = first_seconds

    def pause(self, *, longest_seconds: float | None = None) -> float:
        """Return the seconds to wait after one more failure.

        ``longest_seconds`` replaces the upper limit for this pause only.
        """
        pause = min(self._next_seconds, self._longest if longest_seconds is None else longest_seconds)
        self._next_seconds = pause * self._growth
        return pause if self._chance is None else pause * (0.5 + self._chance())

    def reset(self) -> None:
        """Begin with the first pause again."""
        self._next_seconds = self._first


class Retries(Backoff):
    """The back-off of every loop that calls the API server. Its pauses always have jitter."""

    def __init__(
        self,
        *,
        first_seconds: float,
        longest_seconds: float,
        growth: float = 2.0,
        chance: Callable[[], float] = random.random,
    ) -> None:
        super().__init__(
            first_seconds=first_seconds, longest_seconds=longest_seconds, growth=growth, chance=chance
        )

    def after(self, retry_after_seconds: float, *, longest_seconds: float | None = None) -> float:
        """Return the seconds to wait: the server's ``Retry-After``, and then the next ``pause``."""
        return retry_after_seconds + self.pause(longest_seconds=longest_seconds)
