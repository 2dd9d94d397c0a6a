import asyncio
import time

from numaplace.util.paced import Paced
from virtual_time import monotonic, skip
from waiting import until


async def test_a_call_that_is_wanted_all_the_time_leaves_the_others_their_time() -> None:
    calls: list[int] = []
    wanted = 0

    def slow() -> None:
        calls.append(wanted)
        end = time.thread_time() + 0.005
        while time.thread_time() < end:
            pass

    paced = Paced(slow)
    paced()
    assert calls == [0], "the first one is at once"
    end = monotonic() + 0.3
    while monotonic() < end:
        wanted += 1
        paced()
        await asyncio.sleep(0)
    assert len(calls) <= 8
    await until(lambda: calls[-1] == wanted, "the last one counts")
    paced()
    paced()
    paced.close()


async def test_a_call_that_only_waited_for_a_cpu_is_followed_by_no_pause(monkeypatch):
    monkeypatch.setattr(time, "thread_time", lambda: 0.0)
    calls = []
    paced = Paced(lambda: calls.append(skip(0.02)))
    paced()
    paced()
    assert len(calls) == 2
