"""Logs a persistent problem once when it begins, and once when it ends."""

import math
from collections.abc import Callable

from numaplace.util.logs import EventLog


class ProblemLog:
    """Logs one kind of problem under the name ``event``. If ``over`` is given, it names the problem's end.

    A key distinguishes variants of the problem, such as error codes, and a new key is always logged. While
    the problem lasts, the same key is logged again after ``repeat_seconds``. If the problem ends and returns,
    it is logged at most once in ``quiet_seconds``. ``clock`` is monotonic, in seconds.
    """

    def __init__(
        self,
        log: EventLog,
        event: str,
        *,
        over: str = "",
        clock: Callable[[], float],
        repeat_seconds: float = math.inf,
        quiet_seconds: float = 0.0,
    ) -> None:
        self._log = log
        self._event = event
        self._over = over
        self._clock = clock
        self._repeat_seconds = repeat_seconds
        self._quiet_seconds = quiet_seconds
        self._key: str | None = None
        self._logged_at = 0.0
        self._is_ongoing = False

    @property
    def key(self) -> str | None:
        """The key of the most recent problem."""
        return self._key

    def happened(self, key: str = "", *, exc: BaseException | None = None, **fields: object) -> None:
        """Report that the problem has occurred. With ``exc``, it is logged as an error with a traceback."""
        now = self._clock()
        limit = self._repeat_seconds if self._is_ongoing else self._quiet_seconds
        if key == self._key and now - self._logged_at < limit:
            return
        self._key, self._logged_at, self._is_ongoing = key, now, True
        if exc is None:
            self._log.warning(self._event, **fields)
        else:
            self._log.error(self._event, exc=exc, **fields)

    def ended(self, **fields: object) -> None:
        if self._is_ongoing and self._over:
            self._log.info(self._over, **fields)
        self._is_ongoing = False
