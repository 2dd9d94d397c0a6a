"""Limits how much the webhook's concurrent admission reviews may use, in total and per namespace.

The webhook may delay the binding of a pod to a node (``gate.decide``). One budget counts the bindings that
wait, and another counts the bytes of large pod specs. The limit per namespace keeps the pods of one namespace
from exhausting a replica of the webhook.
"""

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
        """Reserve the amount during the ``with`` block, if both limits allow it. Yield whether they do."""
        fits = amount <= min(self._most - self.taken.total(), self._most_of_namespace - self.taken[namespace])
        held = Counter({namespace: amount} if fits else {})
        self.taken += held
        try:
            yield fits
        finally:
            self.taken -= held
