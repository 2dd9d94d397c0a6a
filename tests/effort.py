"""The share of seeds and examples that tests try: a sixth, or all with NUMAPLACE_TEST_SEEDS=1, as in CI.

``make test T=PATH`` also tries all. A larger number tries more, for fuzzing: NUMAPLACE_TEST_SEEDS=20.
"""

import math
import os
from collections.abc import Iterable
from fractions import Fraction
from itertools import cycle, islice, product
from random import Random
from typing import Any

import pytest

EFFORT = Fraction(os.environ.get("NUMAPLACE_TEST_SEEDS") or "1/6")
LEAST_EXAMPLES = 10


def part(count: int) -> int:
    """Return how many of ``count`` seeds to try."""
    return math.ceil(count * EFFORT)


def examples(count: int) -> int:
    """Return how many of ``count`` hypothesis examples to try."""
    return max(part(count), LEAST_EXAMPLES)


def sample[T](cases: Iterable[T], *, seed: str = "") -> list[T]:
    """Return the tried part of an exhaustive list of cases: a seeded sample, or all of them."""
    every = list(cases)
    return every if EFFORT >= 1 else Random(seed).sample(every, part(len(every)))


def combinations_of(*axes: Iterable[Any]) -> list[tuple[Any, ...]]:
    """Return all combinations at full effort; otherwise the fewest that include each value of each axis."""
    values = [list(axis) for axis in axes]
    if EFFORT >= 1:
        return list(product(*values))
    return list(islice(zip(*map(cycle, values), strict=True), max(map(len, values))))


def in_chunks(count: int, *, size: int, least: int = 1) -> pytest.MarkDecorator:
    """Parametrize a test with ``seeds``: ranges of ``size`` that cover the tried part of ``count`` seeds.

    If fewer are tried, the single range is shorter, down to ``least`` seeds: some tests count rare events.
    """
    size = min(size, max(part(count), least))
    ranges = [range(first, first + size) for first in range(0, part(count), size)]
    return pytest.mark.parametrize("seeds", ranges, ids=lambda one: f"{one.start}-{one.stop - 1}")
