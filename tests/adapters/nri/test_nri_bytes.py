"""Any bytes from the runtime: at most they end one connection, and the next one is served."""

import asyncio
import random
from collections.abc import Mapping
from contextlib import nullcontext, suppress
from pathlib import Path

import pytest
from damaged import damaged
from doubles.runtime import FakeRuntime
from doubles.runtime_messages import container_message, pod_message
from effort import examples
from google.protobuf.message import Message
from hypothesis import given
from hypothesis import strategies as st
from nri_plugin import NotingObserver, NotingPlugin, connected
from numaplace.adapters.nri import messages
from numaplace.adapters.nri.answers import MAX_LISTED, PLUGIN_SERVICE, Answers
from numaplace.adapters.nri.api import nri_pb2 as pb
from numaplace.adapters.nri.api import ttrpc_pb2
from numaplace.adapters.nri.messages import REQUEST, RESPONSE
from numaplace.adapters.nri.mux import PLUGIN_STREAM, RUNTIME_STREAM, frame
from numaplace.adapters.nri.ttrpc import MAX_CALLS, Call
from numaplace.adapters.nri.values import Container, Pod, Resources
from numaplace.util.errors import PeerError
from numaplace.util.pacing import Backoff

POD = pod_message(Pod("p", "default", "web", "uid-1", {"a": "b"}, "/kubepods/poduid-1"))
CONTAINER = container_message(Container("c", "p", "main", resources=Resources(cpu_shares=2048, cpus="0-3")))
SUBJECT = pb.ContainerRequest(pod=POD, container=CONTAINER)
CALLS: Mapping[str, Message] = {
    "Configure": pb.ConfigureRequest(runtime_name="containerd", runtime_version="2.4.2"),
    "Synchronize": pb.SynchronizeRequest(pods=[POD], containers=[CONTAINER]),
    "CreateContainer": SUBJECT,
    "UpdateContainer": SUBJECT,
    "StopContainer": SUBJECT,
    "RemoveContainer": SUBJECT,
    "RemovePodSandbox": SUBJECT,
    "StateChange": pb.StateChangeEvent(event=11, pod=POD, container=CONTAINER),
}
OUTCOMES = {"ok", "late", "undecodable", "unknown"}
"""Without ``failed``: no message may bring about an exception."""


def call(number: int, method: str, payload: bytes, *, service: str = PLUGIN_SERVICE) -> bytes:
    request = ttrpc_pb2.Request(service=service, method=method, payload=payload, timeout_nano=2 * 10**9)
    message = messages.Message(number, REQUEST, request.SerializeToString())
    return b"".join(frame(PLUGIN_STREAM, one) for one in message.payloads())


def conversation(chance: random.Random) -> bytes:
    """Return what a runtime says, damaged at one of its layers: frames, calls or messages."""
    layer = chance.choice(["frames", "message", "none of it"])
    if layer == "none of it":
        return chance.randbytes(chance.randrange(200))
    said = frame(RUNTIME_STREAM, b"".join(messages.Message(1, RESPONSE, b"").payloads()))
    for number, (method, message) in enumerate(chance.sample(sorted(CALLS.items()), 3)):
        payload = message.SerializeToString()
        said += call(2 * number + 1, method, damaged(chance, payload) if layer == "message" else payload)
    return damaged(chance, said) if layer == "frames" else said


async def test_any_bytes(root: Path) -> None:
    chance = random.Random(1)
    left = [conversation(chance) for _ in range(examples(300))]
    count = len(left)
    over = asyncio.Event()

    async def talk(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if left:
            writer.write(left.pop())
            writer.write_eof()
            await reader.read()
        else:
            over.set()
        writer.close()

    pauses = Backoff(first_seconds=0.0001, longest_seconds=0.0001)
    async with connected(root / "nri.sock", NotingPlugin(), pauses=pauses) as observer:
        async with asyncio.timeout(60), await asyncio.start_unix_server(talk, root / "nri.sock"):
            await over.wait()
        assert len([one for one in observer.reasons if "No such file" not in one]) >= count
        assert {outcome for _, outcome in observer.outcomes} <= OUTCOMES, observer.errors
        (root / "nri.sock").unlink(missing_ok=True)
        runtime = FakeRuntime(root / "nri.sock")
        async with runtime.running():
            await runtime.until_connected()


@pytest.mark.parametrize("method", CALLS)
def test_any_message_has_an_answer(method: str) -> None:
    usual = CALLS[method].SerializeToString()

    async def answered(payloads: list[bytes]) -> None:
        observer = NotingObserver()
        answers = Answers(NotingPlugin(), observer)
        for payload in payloads:
            # Without a list of containers the connection ends.
            with suppress(PeerError) if method == "Synchronize" else nullcontext():
                assert isinstance(await answers.answer(Call(PLUGIN_SERVICE, method, payload, 2.0)), bytes)
        assert {outcome for _, outcome in observer.outcomes} <= OUTCOMES, observer.errors

    @given(st.randoms(use_true_random=False), st.binary(max_size=60))
    def one(chance: random.Random, text: bytes) -> None:
        asyncio.run(answered([text, damaged(chance, usual), usual]))

    one()


async def test_a_runtime_that_takes_no_answers_is_left(root: Path) -> None:
    """Each call would take memory until it is answered."""
    plugin = NotingPlugin()
    plugin.hangs.add("create")
    calls = (call(2 * one + 1, "CreateContainer", SUBJECT.SerializeToString()) for one in range(10_000))

    writers = []

    async def talk(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writers.append(writer)
        writer.writelines(calls)

    async with asyncio.timeout(20), await asyncio.start_unix_server(talk, root / "nri.sock"):
        async with connected(root / "nri.sock", plugin) as observer:
            while not observer.reasons:  # noqa: ASYNC110 - the state of another object
                await asyncio.sleep(0.01)
        for writer in writers:
            writer.transport.abort()
    assert observer.reasons[0] == f"more than {MAX_CALLS} calls at a time"
    assert len(plugin.calls) <= MAX_CALLS


async def test_more_than_any_node_has_is_not_listed() -> None:
    plugin, observer = NotingPlugin(), NotingObserver()
    request = pb.SynchronizeRequest(pods=[pb.PodSandbox()] * (MAX_LISTED + 1), containers=[CONTAINER])
    answers = Answers(plugin, observer)
    with pytest.raises(PeerError, match="not processed"):
        await answers.answer(Call(PLUGIN_SERVICE, "Synchronize", request.SerializeToString(), 2.0))
    assert plugin.calls == []
    assert observer.errors == [f"Synchronize: the runtime lists more than {MAX_LISTED} pods and containers"]
