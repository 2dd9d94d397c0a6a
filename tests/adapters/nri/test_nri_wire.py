"""Bytes on the wire, against what the runtime in Go has read and written."""

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st
from numaplace.adapters.nri.api import nri_pb2 as pb
from numaplace.adapters.nri.api import ttrpc_pb2
from numaplace.adapters.nri.convert import encode_created, encode_updates
from numaplace.adapters.nri.messages import MAX_DATA_BYTES, REQUEST, RESPONSE, Assembler, Message
from numaplace.adapters.nri.mux import RUNTIME_STREAM, Sender
from numaplace.adapters.nri.plugin import SUBSCRIBED
from numaplace.adapters.nri.ttrpc import Client
from numaplace.adapters.nri.values import Adjustment, Update

REGISTER = (
    "000000020000000a00000046000000010100"
    "00000002000000460a1c6e72692e706b672e6170692e7631616c706861312e52756e74696d65120e5265676973746572506c"
    "7567696e1a100a0a6e756d612d616c69676e120239352080e497d012"
)
REGISTERED = "00000000000000010200"


class Writer:
    """Takes what a stream writer would send."""

    def __init__(self) -> None:
        self.written = b""

    def write(self, data: bytes) -> None:
        self.written += data

    async def drain(self) -> None:
        """Nothing waits."""


async def test_a_registration_is_what_the_runtime_has_accepted() -> None:
    writer = Writer()
    client = Client(Sender(writer, RUNTIME_STREAM))  # type: ignore[arg-type]
    request = pb.RegisterPluginRequest(plugin_name="numa-align", plugin_idx="95").SerializeToString()
    call = asyncio.create_task(
        client.call("nri.pkg.api.v1alpha1.Runtime", "RegisterPlugin", request, timeout_seconds=5)
    )
    await asyncio.sleep(0)
    client.receive(bytes.fromhex(REGISTERED))
    assert await call == b""
    assert writer.written.hex() == REGISTER


def test_answers_are_what_the_runtime_has_decoded() -> None:
    assert SUBSCRIBED == 0x68C | 0x42, "those of the recorded answer, PostStartContainer and StopPodSandbox"
    assert pb.ConfigureResponse(events=0x68C).SerializeToString().hex() == "108c0d"
    created = encode_created(Adjustment(cpus="0-7,16-23", mems="0"), ())
    assert created.hex() == "0a1432121210120e3209302d372c31362d32333a0130"
    updates = encode_updates(pb.UpdatesResponse, [Update("cid0", "0-7,16-23", "0")])
    assert updates.hex() == "0a1c0a046369643012120a10120e3209302d372c31362d32333a01301801"
    response = ttrpc_pb2.Response(status=ttrpc_pb2.Status(code=12, message="method X"))
    assert response.SerializeToString().hex() == "0a0c080c12086d6574686f642058"


@pytest.mark.parametrize(
    "message",
    [pb.CreateContainerResponse, pb.SynchronizeResponse, pb.UpdatesResponse, pb.UpdateContainersRequest],
)
def test_protobuf_decodes_updates_of_any_length(message) -> None:
    ids = ["", "ü", "ab", "cd", *("x" * length for length in (*range(100, 130), 16383, 16384))]
    changes = [("0-3", "", 0), ("0-3", "1", 0), ("0-3", "1", -1), ("", "", 400_000), ("0," * 200, "", 0)]
    updates = tuple(Update(id_, *change) for id_ in ids for change in changes)
    decoded = message.FromString(encode_updates(message, updates)).update
    changed = ((update.container_id, update.linux.resources.cpu) for update in decoded)
    assert tuple(Update(id_, cpu.cpus, cpu.mems, cpu.quota.value) for id_, cpu in changed) == updates


def test_a_message_is_sent_as_its_header_and_its_data() -> None:
    assert Message(3, RESPONSE, b"").payloads() == (bytes.fromhex("00000000000000030200"), b"")
    header, data = Message(1, REQUEST, b"x" * 8000).payloads()
    assert (len(header), len(data)) == (10, 8000)


@given(
    data=st.lists(st.binary(max_size=40), max_size=6),
    cuts=st.lists(st.integers(min_value=1, max_value=30), min_size=1, max_size=5),
)
def test_messages_are_put_together_however_they_are_cut(data: list[bytes], cuts: list[int]) -> None:
    sent = [Message(2 * number + 1, REQUEST, one) for number, one in enumerate(data)]
    stream = b"".join(b"".join(message.payloads()) for message in sent)
    assembler, got, at = Assembler(), [], 0
    while at < len(stream):
        size = cuts[len(got) % len(cuts)]
        got += assembler.feed(stream[at : at + size])
        at += size
    assert got == sent


def test_a_message_that_is_too_long_is_dropped_and_the_next_one_is_read() -> None:
    assembler = Assembler()
    header = (MAX_DATA_BYTES + 1).to_bytes(4, "big") + (1).to_bytes(4, "big") + bytes([REQUEST, 0])
    assert list(assembler.feed(header)) == [Message(1, REQUEST, None)]
    assert list(assembler.feed(b"x" * MAX_DATA_BYTES)) == []
    following = Message(3, REQUEST, b"ab")
    assert list(assembler.feed(b"x" + b"".join(following.payloads()))) == [following]
