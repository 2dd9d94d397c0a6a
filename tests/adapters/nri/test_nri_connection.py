"""A plugin at a runtime that is as strict as the one in Go."""

import asyncio
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from doubles.runtime import FakeRuntime
from doubles.runtime_connection import Behaviour
from nri_plugin import IDENTITY, NotingObserver, NotingPlugin, connected
from numaplace.adapters.nri.connection import serve
from numaplace.adapters.nri.mux import PLUGIN_STREAM, frame
from numaplace.adapters.nri.values import (
    Adjustment,
    Container,
    ContainerState,
    Created,
    Pod,
    Resources,
    Runtime,
    Update,
)
from numaplace.util.errors import PeerError
from numaplace.util.pacing import Backoff
from waiting import until


def runtime_at(root: Path, behaviour: Behaviour | None = None, *, containers: int = 0) -> FakeRuntime:
    runtime = FakeRuntime(root / "nri.sock", behaviour)
    runtime.pods["p"] = Pod("p", "default", "web", "uid-1", {"a": "b"}, "/kubepods/poduid-1")
    for number in range(containers):
        container = container_named(f"c{number}")
        runtime.containers[container.id] = container
    return runtime


def container_named(name: str) -> Container:
    return Container(name, "p", name, ContainerState.RUNNING, resources=Resources(cpu_shares=2048))


@pytest.mark.parametrize("own_calls", [True, False], ids=["calls", "state-change"])
async def test_the_life_of_a_container(root: Path, own_calls: bool) -> None:
    runtime = runtime_at(root, Behaviour(own_calls=own_calls), containers=1)
    plugin = NotingPlugin()
    plugin.created = Created(Adjustment("4-7", "1", {"numaplace.io/cpus": "4-7"}), [Update("c0", "0-3")])
    async with runtime.running(), connected(runtime.socket, plugin) as observer:
        await runtime.until_connected()
        assert runtime.plugin == IDENTITY
        assert observer.runtimes == [runtime.behaviour.runtime]
        assert plugin.listed == ([runtime.pods["p"]], [container_named("c0")])

        made = await runtime.create_container(container_named("new"))
        assert (made.resources.cpus, made.resources.mems) == ("4-7", "1")
        assert made.annotations == {"numaplace.io/cpus": "4-7"}
        assert runtime.containers["c0"].resources.cpus == "0-3"

        plugin.updates = [Update("new", "4-6")]
        changed = await runtime.update_container("new", Resources(cpu_shares=3072))
        assert (changed.resources.cpus, changed.resources.cpu_shares) == ("4-6", 3072)

        plugin.updates = [Update("c0", "0-7")]
        await runtime.remove_container("new")
        assert runtime.containers["c0"].resources.cpus == "0-7"
        await runtime.remove_pod("p")
    assert plugin.calls == [
        ("synchronize", "1"),
        ("create", "web/new"),
        ("update", "new 3072"),
        ("stop", "new"),
        ("remove", "new"),
        ("remove pod", "web"),
    ]
    assert not runtime.dropped
    assert {outcome for _, outcome in observer.outcomes} == {"ok"}


async def test_ten_thousand_containers_are_listed_in_parts(root: Path) -> None:
    runtime = runtime_at(root, Behaviour(request_timeout_seconds=60.0), containers=10_000)
    plugin = NotingPlugin()
    plugin.updates = [Update(f"c{number}", "0-63") for number in range(10_000)]
    async with runtime.running(), connected(runtime.socket, plugin):
        await runtime.until_connected()
    assert len(plugin.listed[1]) == 10_000
    assert all(one.resources.cpus == "0-63" for one in runtime.containers.values())
    assert not runtime.dropped


async def test_messages_of_four_mebibytes_in_both_directions(root: Path) -> None:
    runtime = runtime_at(root)
    plugin = NotingPlugin()
    big = {"big": "x" * ((4 << 20) - 2000)}
    plugin.created = Created(Adjustment("1", annotations=big))
    async with runtime.running(), connected(runtime.socket, plugin):
        await runtime.until_connected()
        made = await runtime.create_container(Container("c", "p", "c", annotations=big))
    assert made.resources.cpus == "1"
    assert not runtime.dropped


@pytest.mark.parametrize("trouble", ["hangs", "breaks"])
async def test_a_container_starts_whatever_the_plugin_does(root: Path, trouble: str) -> None:
    runtime = runtime_at(root, Behaviour(request_timeout_seconds=0.4))
    plugin = NotingPlugin()
    plugin.created = Created(Adjustment("1"))
    getattr(plugin, trouble).update({"create", "update", "stop", "remove", "remove pod"})
    async with runtime.running(), connected(runtime.socket, plugin) as observer:
        await runtime.until_connected()
        made = await runtime.create_container(container_named("c"))
        assert made.resources.cpus == ""
        await runtime.update_container("c", Resources(cpu_shares=1))
        await runtime.remove_container("c")
        await runtime.remove_pod("p")
    outcome = {"hangs": "late", "breaks": "failed"}[trouble]
    assert observer.outcomes[2:] == [
        (method, outcome)
        for method in (
            "CreateContainer",
            "UpdateContainer",
            "StopContainer",
            "RemoveContainer",
            "RemovePodSandbox",
        )
    ]
    assert not runtime.dropped


@pytest.mark.parametrize("trouble", ["hangs", "breaks"])
async def test_a_plugin_that_has_missed_the_list_of_containers_gets_another(root: Path, trouble: str) -> None:
    """Until then it is asked nothing: it would give out CPUs that others have."""
    runtime = runtime_at(root, Behaviour(request_timeout_seconds=1.0), containers=1)
    plugin = NotingPlugin()
    plugin.created = Created(Adjustment("1"))
    getattr(plugin, trouble).add("synchronize")
    async with runtime.running(), connected(runtime.socket, plugin) as observer:
        await until(lambda: len(observer.outcomes) > 1)
        assert (await runtime.create_container(container_named("meanwhile"))).resources.cpus == ""
        getattr(plugin, trouble).clear()
        await until(lambda: observer.runtimes)
        await runtime.until_connected()
        assert (await runtime.create_container(container_named("later"))).resources.cpus == "1"


async def test_the_list_of_containers_may_take_longer_than_other_answers(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Else a slow node would never connect, however long its runtime is told to wait."""
    monkeypatch.setattr("numaplace.adapters.nri.answers.LONGEST_SECONDS", 0.0)
    runtime = runtime_at(root, Behaviour(request_timeout_seconds=30.0, per_message=5000), containers=5000)
    async with runtime.running(), connected(runtime.socket, NotingPlugin()) as observer:
        await until(lambda: len(observer.outcomes) > 1)
    assert observer.outcomes[1] == ("Synchronize", "ok")


async def miss_an_update(runtime: FakeRuntime, plugin: NotingPlugin) -> None:
    """Have the plugin give CPUs 0-3 to the container ``slow`` while that starts."""
    await runtime.until_connected()
    await runtime.create_container(container_named("slow"))
    async with runtime.starting("slow"):
        plugin.created = Created(updates=[Update("slow", "0-3", "0")])
        await runtime.create_container(container_named("other"))
        assert runtime.containers["slow"].resources.cpus == ""


async def test_an_update_of_a_container_that_starts_is_repeated_when_it_runs(root: Path) -> None:
    runtime, plugin = runtime_at(root), NotingPlugin()
    async with runtime.running(), connected(runtime.socket, plugin):
        await miss_an_update(runtime, plugin)
        await until(lambda: runtime.containers["slow"].resources.cpus == "0-3")


async def test_so_is_that_of_one_that_starts_while_the_plugin_connects(root: Path) -> None:
    runtime, plugin = runtime_at(root), NotingPlugin()
    plugin.updates = [Update("slow", "0-3")]
    await runtime.create_container(container_named("slow"))
    async with runtime.running(), connected(runtime.socket, plugin):
        async with runtime.starting("slow"):
            await runtime.until_connected()
        await until(lambda: runtime.containers["slow"].resources.cpus == "0-3")


async def test_a_repeated_update_does_not_undo_a_newer_one(root: Path) -> None:
    runtime, plugin = runtime_at(root), NotingPlugin()
    async with runtime.running(), connected(runtime.socket, plugin):
        await miss_an_update(runtime, plugin)
        plugin.updates = [Update("slow", "0-7")]
        await runtime.stop_container("other")
        await until(lambda: runtime.containers["slow"].resources.mems == "0")
        await until(lambda: runtime.containers["slow"].resources.cpus == "0-7")


@pytest.mark.parametrize("version", ["", "v0.10.0", "v0.12.0"])
async def test_an_older_runtime_gets_it_with_the_next_answer(root: Path, version: str) -> None:
    runtime = runtime_at(root, Behaviour(Runtime("containerd", "v2.0.0", version), own_calls=False))
    plugin = NotingPlugin()
    async with runtime.running(), connected(runtime.socket, plugin):
        await miss_an_update(runtime, plugin)
        await runtime.remove_pod("p")
        assert runtime.containers["slow"].resources.cpus == ""
        await runtime.stop_container("other")
        assert runtime.containers["slow"].resources.cpus == "0-3"


async def test_a_restarted_runtime_is_found_again(root: Path) -> None:
    runtime = runtime_at(root)
    plugin = NotingPlugin()
    async with connected(runtime.socket, plugin) as observer:
        await until(lambda: observer.reasons)
        assert observer.reasons[0] == f"{runtime.socket}: No such file or directory"
        async with runtime.running():
            await runtime.until_connected()
        await runtime.create_container(container_named("meanwhile"))
        async with runtime.running():
            await runtime.until_connected()
            assert [one.name for one in plugin.listed[1]] == ["meanwhile"]
            runtime.drop()
            await runtime.until_connected(connected=False)
            await runtime.until_connected()
    assert [call for call, _ in plugin.calls] == ["synchronize"] * 3
    assert "the runtime has closed the connection" in observer.reasons


@pytest.mark.parametrize(
    "said",
    [
        b"HTTP/1.1 400 Bad Request\r\n\r\n",
        b"\0\0\0\1",
        frame(PLUGIN_STREAM, b"\0\0\0\4\0\0\0\1\1\0\xff\xff\xff\xff"),
        frame(PLUGIN_STREAM, b"\xff\xff\xff\xff\0\0\0\1\1\0"),
        frame(PLUGIN_STREAM, b"\0\0\0\2\0\0\0\1\1\0\x12\0"),
        frame(7, b"of no stream"),
        b"",
    ],
    ids=["http", "half-a-header", "no-request", "endless", "no-method", "unknown-stream", "silent"],
)
async def test_nonsense_ends_in_a_new_attempt(root: Path, said: bytes) -> None:
    attempts = 0

    async def nonsense(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal attempts
        attempts += 1
        writer.write(said)
        await reader.read(100)
        writer.close()

    server = await asyncio.start_unix_server(nonsense, root / "nri.sock")
    async with server, connected(root / "nri.sock", NotingPlugin()) as observer:
        await until(lambda: attempts > 2 and len(observer.reasons) > 1)
    assert not observer.runtimes


async def test_a_cancellation_that_comes_with_the_loss_of_the_connection_ends_it(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cancelled = 0

    async def lost(*_: object) -> None:
        nonlocal cancelled
        cancelled += 1
        task.cancel()
        raise PeerError("the connection is lost", code="UNAVAILABLE")

    monkeypatch.setattr("numaplace.adapters.nri.registration.read_frames", lost)
    server = await asyncio.start_unix_server(lambda _, writer: writer.close(), root / "nri.sock")
    pauses = Backoff(first_seconds=0.01, longest_seconds=0.05)
    async with server:
        serving = serve(
            root / "nri.sock",
            NotingPlugin(),
            IDENTITY,
            observer=NotingObserver(),
            pauses=pauses,
            until_harmless=AsyncMock(),
        )
        task = asyncio.create_task(serving)
        await asyncio.wait({task}, timeout=20)
    assert task.cancelled()
    assert cancelled == 1


async def test_events_and_services_that_are_not_known(root: Path) -> None:
    runtime = runtime_at(root)
    async with runtime.running(), connected(runtime.socket, NotingPlugin()) as observer:
        await runtime.until_connected()
        assert await runtime.send("SomethingOfNextYear", b"\x0a\x00") == b""
        assert await runtime.send("CreateContainer", b"\xff") == b""
        assert await runtime.send("StateChange", b"\x08\x63") == b""
    assert observer.outcomes[2:] == [
        ("other", "unknown"),
        ("CreateContainer", "undecodable"),
        ("StateChange", "ok"),
    ]
