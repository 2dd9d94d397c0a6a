"""Limits the resources that admission reviews in flight use, so that no namespace can exhaust a replica."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager


class Budget:
    """A total amount that all namespaces share. A single namespace may take only a part of it."""

    def __init__(self, most: int, *, most_of_namespace: int) -> None:
        self._most, self._most_of_namespace = most, most_of_namespace
        self.taken: Counter[str] = Counter()

    @contextmanager
    def taking(self, namespace: str, amount: int = 1) -> Iterator[bool]:
        """Hold the amount during the block if it fits; yield whether it does."""
        fits = amount <= min(self._most - self.taken.total(), self._most_of_namespace - self.taken[namespace])
        held = Counter({namespace: amount} if fits else {})
        self.taken += held
        try:
            yield fits
        finally:
            self.taken -= held
