"""The queue of turns, on a clock that the test moves."""

from __future__ import annotations

import asyncio

import pytest
from numaplace.daemon.steering.turn_queue import TurnQueue


async def settle():
    for _ in range(5):
        await asyncio.sleep(0)


@pytest.mark.parametrize(
    ("turn_seconds", "may_deny", "staying"),
    [(0.008, True, 30), (0.04, True, 23), (0.04, False, 30), (0.5, True, 10)],
)
@pytest.mark.parametrize("arrives_later", [False, True])
async def test_pods_whose_turn_would_be_late_are_sent_away_at_once(
    monkeypatch, turn_seconds, may_deny, staying, arrives_later
):
    queue, now = TurnQueue(longest_seconds=0.1), [asyncio.get_running_loop().time()]
    monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: now[0])

    async def burst(seconds):
        pods = [asyncio.ensure_future(queue.enter(seconds, may_deny=may_deny)) for _ in range(30)]
        await settle()
        return pods

    assert await queue.enter(1, may_deny=True)
    pods = [] if arrives_later else await burst(turn_seconds + 0.975)
    now[0] += turn_seconds
    queue.leave()
    if arrives_later:
        assert await queue.enter(1, may_deny=True)
        pods = await burst(0.975)
        queue.leave()
    await settle()
    assert [pod.result() for pod in pods[staying:]] == [False] * (30 - staying)
    for pod in pods[:staying]:
        assert await pod
        queue.leave()
    assert not queue.busy
