"""Tasks outlive their failures."""

import asyncio

import pytest
from daemon_site import RecordedLog, until
from numaplace.util.supervise import supervise


class Task:
    """Ends in one way after the other, then runs for ever."""

    def __init__(self, *ends: BaseException | None) -> None:
        self.ends = list(ends)
        self.restarts: list[str] = []
        self.log = RecordedLog()

    async def run(self) -> None:
        if not self.ends:
            await asyncio.Event().wait()
        end = self.ends.pop(0)
        if end is not None:
            raise end

    def start(self) -> asyncio.Task[None]:
        return asyncio.create_task(
            supervise(
                "poller",
                self.run,
                log=self.log,
                restarted=lambda: self.restarts.append("poller"),
                first_backoff_seconds=0.001,
            )
        )


@pytest.mark.parametrize(
    "end",
    [None, ValueError("x"), ExceptionGroup("several", [OSError(24, "too many open files")]),
     asyncio.CancelledError()],
    ids=lambda end: type(end).__name__,
)  # fmt: skip
async def test_whatever_ends_it_it_starts_again(end: BaseException | None) -> None:
    """A CancelledError that nobody asked for comes from a closed gRPC channel."""
    task = Task(end, end)
    running = task.start()
    await until(lambda: not task.ends)
    await until(lambda: len(task.restarts) == 2)
    assert task.restarts == ["poller", "poller"]
    assert [line["task"] for line in task.log.troubles] == ["poller", "poller"]
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running


async def test_failures_become_rarer() -> None:
    task = Task(*[ValueError("again")] * 1000)
    running = task.start()
    await until(lambda: len(task.restarts) >= 5)
    assert len(task.restarts) < 12, "not a busy loop"
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)


async def test_a_cancellation_that_comes_with_a_failure_ends_it() -> None:
    """As from a task group, of which a task fails at that time."""

    async def fails() -> None:
        running.cancel()
        raise ValueError("x")

    async def group() -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(fails())

    restarts: list[str] = []
    run = supervise(
        "poller",
        group,
        log=RecordedLog(),
        restarted=lambda: restarts.append("poller"),
        first_backoff_seconds=0.001,
    )
    running = asyncio.create_task(run)
    await asyncio.wait({running}, timeout=20)
    assert running.cancelled()
    assert restarts == []


async def test_a_closed_channel_is_no_cancellation_after_a_task_group_has_failed() -> None:
    async def fails() -> None:
        raise ValueError("x")

    async def group() -> None:
        if len(task.restarts) == 1:
            raise asyncio.CancelledError
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(fails())

    task = Task()
    task.run = group  # type: ignore[method-assign]
    running = task.start()
    await until(lambda: len(task.restarts) >= 3)
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)
