"""When the Pods API is called, and how long a decision waits for it."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from numaplace.adapters.kubelet.podsapi.reader import PodsReader, ReaderTimes
from numaplace.core.model.observation import Observation
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.core.state.list_change import ListChange
from numaplace.util.errors import PeerError
from virtual_time import monotonic
from waiting import until

PATIENCE_SECONDS = 60.0


class Api:
    """A kubelet with these pods, by name; the UID says which call has shown it."""

    def __init__(self, *names: str) -> None:
        self.names = set(names)
        self.calls = 0
        self.fail = ""
        self.gate: asyncio.Event | None = None

    async def list(self, *, timeout_seconds: float) -> tuple[Pod, ...]:
        self.calls += 1
        pods = tuple(Pod(PodUid(f"{name}-{self.calls}"), "default", name, ()) for name in sorted(self.names))
        if self.gate is not None:
            await self.gate.wait()
        if self.fail:
            raise PeerError("told to fail", code=self.fail)
        return pods


class Side:
    """A reader and the Lists that it is shown."""

    def __init__(self, api: Api, *elsewhere: str) -> None:
        self.api = api
        self.read: list[PeerError | None] = []
        self.reader = PodsReader(
            api,  # type: ignore[arg-type]
            known_elsewhere=lambda: {("default", name) for name in elsewhere},
            on_read=self.read.append,
            clock=monotonic,
            times=ReaderTimes(settle_seconds=0.0, first_retry_seconds=0.01),
        )
        self._change = ListChange()

    def list(self, *names: str, holding: bool = False) -> None:
        block = (DeviceBlock("x/y", ("1",)),) if holding else ()
        pods = tuple(PodUse("default", name, (ContainerUse("main", block),)) for name in names)
        self._change = self._change.then(Observation(pods, Allocatable(), monotonic()))
        self.reader.listed(self._change)

    async def ask(self, *names: str, seconds: float = PATIENCE_SECONDS) -> list[str]:
        await self.reader.read([("default", name) for name in names], timeout_seconds=seconds)
        return self.known

    @property
    def known(self) -> list[str]:
        return sorted(pod.uid for pod in self.reader.pods.values())

    @asynccontextmanager
    async def running(self):
        task = asyncio.create_task(self.reader.run())
        try:
            yield
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)


async def test_a_call_is_made_only_for_what_is_not_known():
    side = Side(Api("a", "b", "not-listed"), "elsewhere")
    side.list("a", "b", "elsewhere")
    assert await side.ask("a") == ["a-1", "b-1"]
    assert await side.ask("a", "b", "elsewhere") == ["a-1", "b-1"]
    assert side.api.calls == 1


async def test_what_the_kubelet_does_not_show_is_asked_for_once():
    side = Side(Api("a"))
    side.list("a", "odd")
    await side.ask("odd")
    await side.ask("odd", "a")
    assert side.api.calls == 1


async def test_a_successor_of_the_same_name_is_read_anew():
    side = Side(Api("a"))
    side.list("a", holding=True)
    await side.ask("a")
    side.list("a")
    assert side.known == []
    assert await side.ask("a") == ["a-2"]
    side.list()
    assert side.known == []


async def test_a_reply_that_was_on_its_way_when_a_pod_came_is_followed_by_another():
    api = Api("a")
    api.gate = asyncio.Event()
    side = Side(api)
    side.list("a")
    first = asyncio.create_task(side.ask("a"))
    await until(lambda: api.calls == 1)
    api.names.add("b")
    side.list("a", "b")
    second = asyncio.create_task(side.ask("b"))
    await asyncio.sleep(0)
    api.gate.set()
    await first
    assert await second == ["a-2", "b-2"]


async def test_a_socket_that_hangs_costs_one_decision_its_patience():
    api = Api("a")
    api.gate = asyncio.Event()
    side = Side(api)
    side.list("a")
    assert await side.ask("a", seconds=0.01) == []
    started = monotonic()
    for _ in range(100):
        await side.ask("a", seconds=PATIENCE_SECONDS)
    assert monotonic() - started < PATIENCE_SECONDS
    assert api.calls == 1
    api.gate.set()
    await until(lambda: side.known == ["a-1"])


@pytest.mark.parametrize("code", ["NO_SOCKET", "UNIMPLEMENTED", "RESOURCE_EXHAUSTED"])
async def test_a_failure_is_found_to_be_over_in_the_background(code):
    api = Api("a")
    api.fail = code
    side = Side(api)
    side.list("a")
    assert await side.ask("a") == []
    await side.ask("a")
    assert api.calls == 1
    async with side.running():
        await until(lambda: api.calls >= 3)
        api.fail = ""
        await until(lambda: side.known)
        assert side.read[-1] is None
        side.list("a", "b")
        api.names.add("b")
        await until(lambda: len(side.known) == 2)


async def test_after_a_restart_of_the_kubelet_decisions_wait_again():
    api = Api("a")
    api.fail = "UNIMPLEMENTED"
    side = Side(api)
    side.list("a")
    await side.ask("a")
    api.fail = ""
    side.reader.kubelet_restarted()
    assert await side.ask("a") == ["a-2"]


async def test_a_call_that_was_made_for_a_pod_before_its_list_is_enough():
    api = Api("old")
    side = Side(api)
    side.list("old")
    api.names.add("new")
    side.reader.expect()
    await until(lambda: api.calls == 1)
    side.list("old", "new")
    assert await side.ask("new") == ["new-1", "old-1"]
    assert api.calls == 1


async def test_a_call_before_a_list_tells_nothing_of_a_successor_in_it():
    api = Api("a")
    side = Side(api)
    side.list("a", holding=True)
    side.reader.expect()
    await until(lambda: side.known)
    side.list("a")
    assert await side.ask("a") == ["a-2"]
