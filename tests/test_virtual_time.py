"""The tests' timeouts count work and idle waits, but not the time in which the process does not run."""

import asyncio
import time
from itertools import repeat

import pytest
from virtual_time import STEP_SECONDS, monotonic


async def test_a_timeout_outlasts_a_pause_of_the_process():
    async with asyncio.timeout(0.2) as limit:
        asyncio.get_running_loop().call_soon(time.sleep, 0.25)
        await asyncio.sleep(STEP_SECONDS)
    assert not limit.expired()


def test_a_loop_that_a_command_starts_has_the_same_clock():
    async def loop_time():
        return asyncio.get_running_loop().time()

    assert monotonic() <= asyncio.run(loop_time()) <= monotonic()


@pytest.mark.parametrize("pause_seconds", [0, 1000], ids=["working", "idle"])
async def test_a_timeout_expires(pause_seconds):
    async def never_end():
        for seconds in repeat(pause_seconds):
            await asyncio.sleep(seconds)

    with pytest.raises(TimeoutError):
        await asyncio.wait_for(never_end(), 3 * STEP_SECONDS)
