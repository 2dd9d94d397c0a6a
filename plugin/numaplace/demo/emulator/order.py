"""Emulates the random order in which Go iterates over maps and sets, repeatably from a seed."""

import random
from collections.abc import Iterable, Sequence

from numaplace.core.model.names import DeviceId


class MapOrder:
    """A seeded shuffle."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)  # noqa: S311 - a repeatable order, not a secret

    def ids(self, ids: Iterable[DeviceId]) -> Sequence[DeviceId]:
        # Python's own set order differs from process to process.
        return self.walk(sorted(ids))

    def walk[T](self, items: Iterable[T]) -> list[T]:
        walked = list(items)
        self._random.shuffle(walked)
        return walked
