"""Runs blocking calls, such as reads of the host or subprocesses, in threads that are abandoned if they hang.

``asyncio.to_thread`` is not suitable: it uses a small pool of threads that the whole process shares, and the
process cannot exit until these threads have finished.
"""

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial

MAX_LEFT_BEHIND = 16
_LEFT_BEHIND = "left behind: "


def in_thread[T](function: Callable[[], T], *, name: str) -> asyncio.Future[T]:
    """Run the function in a new daemon thread, and return a future for its result or exception.

    If the future is cancelled, the thread is *left behind*: it keeps running, and its result is ignored. If
    ``MAX_LEFT_BEHIND`` such threads of this name are still running, the function is not called, and the
    future gets a ``TimeoutError``.
    """
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()
    hanging = _left_behind(name)
    if hanging >= MAX_LEFT_BEHIND:
        future.set_exception(TimeoutError(f"{name}: {hanging} earlier calls still hang"))
        return future

    def settle(call: Callable[[], None]) -> None:
        if not future.done():
            call()

    def run() -> None:
        try:
            call = partial(future.set_result, function())
        except BaseException as exc:  # noqa: BLE001 - it is passed on to the caller
            call = partial(future.set_exception, exc)
        # If the event loop has been closed, nothing waits for the result any more.
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(settle, call)

    def done(_: asyncio.Future[T]) -> None:
        if future.cancelled():
            thread.name = _LEFT_BEHIND + name
        else:
            # Mark the exception as retrieved. The waiting task may have just been cancelled, and asyncio
            # would then log the exception.
            future.exception()

    thread = threading.Thread(target=run, name=name, daemon=True)
    future.add_done_callback(done)
    thread.start()
    return future


async def in_thread_until_done[T](
    function: Callable[[], T], *, name: str, late_seconds: float, on_late: Callable[[], object]
) -> T:
    """Like ``in_thread``, but start another call whenever none has finished within ``late_seconds``.

    The time limit doubles with each new call. A call can be late because it hangs, or because the process is
    short of CPU time. In the second case, each new call would be late too. So the earlier calls keep running,
    and the first result of any call is returned.
    """
    calls: list[asyncio.Future[T]] = []
    try:
        while True:
            if _left_behind(name) < MAX_LEFT_BEHIND:
                calls.append(in_thread(function, name=name))
            if calls:
                done, _ = await asyncio.wait(calls, timeout=late_seconds, return_when=asyncio.FIRST_COMPLETED)
                if done:
                    return done.pop().result()
            else:
                await asyncio.sleep(late_seconds)
            on_late()
            late_seconds *= 2
    finally:
        for call in calls:
            call.cancel()


def _left_behind(name: str) -> int:
    return sum(thread.name == _LEFT_BEHIND + name for thread in threading.enumerate())
