"""Lets a caller with a clock end a computation that has none."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

Interrupt = Callable[[], None]
"""Called between the steps of a computation; it ends the computation by raising."""


def never() -> None:
    """Let a computation take as long as it needs."""


@dataclass(slots=True)
class Deadline:
    """An interrupt that raises ``TimeoutError`` once the clock has passed ``until_seconds``."""

    clock: Callable[[], float]
    until_seconds: float

    def __call__(self) -> None:
        if self.clock() > self.until_seconds:
            raise TimeoutError("the computation took too long")
