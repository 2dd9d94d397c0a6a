"""Lets a caller put a time limit on a pure computation, which has no access to a clock."""

from collections.abc import Callable
from dataclasses import dataclass

Interrupt = Callable[[], None]
"""A computation calls this between its steps. It aborts the computation by raising an exception."""


def never() -> None:
    """Do nothing. This is the ``Interrupt`` for a computation without a time limit."""


@dataclass(slots=True)
class Deadline:
    """An interrupt that raises ``TimeoutError`` once the clock has passed ``until_seconds``."""

    clock: Callable[[], float]
    until_seconds: float

    def __call__(self) -> None:
        if self.clock() > self.until_seconds:
            raise TimeoutError("the computation took too long")
