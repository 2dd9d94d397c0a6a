"""Runs long computations on the event loop in short time slices, between which other tasks can run.

A computation is a generator that yields wherever it may be paused.
"""

import asyncio
import time
from collections.abc import Generator

SLICE_SECONDS = 0.001


async def in_slices[T](steps: Generator[None, None, T]) -> T:
    """Run the generator in slices, and return its result.

    The generator must yield often, because other tasks cannot run between two of its yields.
    """
    clock = time.perf_counter
    while True:
        end = clock() + SLICE_SECONDS
        try:
            while clock() < end:
                next(steps)
        except StopIteration as done:
            return done.value  # type: ignore[no-any-return]
        await asyncio.sleep(0)


def at_once[T](steps: Generator[None, None, T]) -> T:
    """Run the generator to its end without pausing, and return its result."""
    while True:
        try:
            next(steps)
        except StopIteration as done:
            return done.value  # type: ignore[no-any-return]
