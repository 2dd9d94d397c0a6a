"""Time limits that do not count waits for a CPU."""

import asyncio
import time

import pytest
from numaplace.util import patience
from numaplace.util.patience import Stopwatch, ends_within, patient_timeout
from starving import lose_cpu
from virtual_time import monotonic


@pytest.mark.parametrize("seconds", [-1, 0, 0.001, 0.03])
async def test_a_limit_expires_and_not_early(seconds):
    began = monotonic()
    with pytest.raises(TimeoutError):
        async with patient_timeout(seconds):
            await asyncio.Event().wait()
    assert monotonic() - began >= seconds


async def test_a_wait_for_a_cpu_is_not_counted():
    async with patient_timeout(0.05) as stopwatch:
        lose_cpu(0.1)
        await asyncio.sleep(0.11)
    assert stopwatch.starved_seconds > 0.05


async def test_the_event_loops_own_work_is_counted():
    with Stopwatch() as stopwatch:
        until = time.thread_time() + 0.03
        while time.thread_time() < until:
            pass
    assert stopwatch.seconds > 0.025


async def test_waits_count_in_a_process_that_hardly_runs(monkeypatch):
    monkeypatch.setattr(patience, "MAX_UNCOUNTED_SECONDS", 0.01)
    with Stopwatch() as stopwatch:
        lose_cpu(0.1)
        await asyncio.sleep(0)
    assert stopwatch.seconds >= 0.09


async def test_a_late_task_is_left_running():
    release = asyncio.Event()
    task = asyncio.create_task(release.wait())
    assert not await ends_within(task, 0.01)
    release.set()
    assert await ends_within(task, 60)
    assert task.result()


async def test_a_stopwatch_leaves_no_timer_behind():
    steps = []
    with Stopwatch(steps.append):
        pass
    await asyncio.sleep(0.01)
    assert not steps
