"""A list of callbacks."""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, ParamSpec

_P = ParamSpec("_P")


class Subscribers(Generic[_P]):
    """A callable that calls each subscriber, in the order in which they were added."""

    def __init__(self) -> None:
        self._callbacks: list[Callable[_P, object]] = []

    def add(self, callback: Callable[_P, object]) -> None:
        self._callbacks.append(callback)

    def __call__(self, *args: _P.args, **kwargs: _P.kwargs) -> None:
        for callback in self._callbacks:
            callback(*args, **kwargs)
