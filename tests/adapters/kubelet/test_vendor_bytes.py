"""Any bytes from a vendor's device plugin, for each call: an answer, or an error that names the reason."""

import random
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any

import pytest
from any_text import any_text
from damaged import damaged
from effort import examples
from google.protobuf.message import Message
from grpc import (
    method_handlers_generic_handler,
    unary_stream_rpc_method_handler,
    unary_unary_rpc_method_handler,
)
from hypothesis import given
from hypothesis import strategies as st
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.calls import TOO_LARGE
from numaplace.adapters.kubelet.channel import new_server, serving, unix_target
from numaplace.adapters.kubelet.constants import HEALTHY, LIST_LIMIT_BYTES
from numaplace.core.model.names import DeviceId
from numaplace.daemon.features.relay.vendors.connection import VendorConnection
from numaplace.daemon.features.relay.vendors.device_list import VendorList, VendorLists
from numaplace.util.errors import PeerError

CONTAINER = pb.ContainerAllocateResponse(
    envs={"A": "b"},
    mounts=[pb.Mount(container_path="/a", host_path="/b")],
    devices=[pb.DeviceSpec(container_path="/dev/a", host_path="/dev/a", permissions="rw")],
    cdi_devices=[pb.CDIDevice(name="a.com/x=1")],
)
USUAL: Mapping[str, Message] = {
    "GetDevicePluginOptions": pb.DevicePluginOptions(pre_start_required=True),
    "Allocate": pb.AllocateResponse(container_responses=[CONTAINER]),
    "PreStartContainer": pb.PreStartContainerResponse(),
    "GetPreferredAllocation": pb.PreferredAllocationResponse(
        container_responses=[pb.ContainerPreferredAllocationResponse(deviceIDs=["a", "b"])]
    ),
}
Call = Callable[[VendorConnection], Awaitable[object]]
CALLS: Mapping[str, Call] = {
    "GetDevicePluginOptions": lambda plugin: plugin.options(timeout_seconds=10),
    "Allocate": lambda plugin: plugin.allocate(pb.AllocateRequest(), timeout_seconds=10),
    "PreStartContainer": lambda plugin: plugin.pre_start(pb.PreStartContainerRequest(), timeout_seconds=10),
    "GetPreferredAllocation": lambda plugin: plugin.preferred([DeviceId("a")], [], 1, timeout_seconds=10),
}


class Raw:
    """A device plugin that answers each call with ``says``, and sends ``lists``."""

    def __init__(self) -> None:
        self.says = b""
        self.lists: list[bytes] = []

    async def answer(self, request: bytes, context: object) -> bytes:
        return self.says

    async def send(self, request: bytes, context: object) -> AsyncIterator[bytes]:
        for one in self.lists:
            yield one


@pytest.fixture
async def plugin(short_dir: Path) -> AsyncIterator[tuple[Raw, VendorConnection]]:
    raw, server = Raw(), new_server()
    handlers: dict[str, Any] = {name: unary_unary_rpc_method_handler(raw.answer) for name in CALLS}
    handlers["ListAndWatch"] = unary_stream_rpc_method_handler(raw.send)
    server.add_generic_rpc_handlers((method_handlers_generic_handler("v1beta1.DevicePlugin", handlers),))
    server.add_insecure_port(unix_target(short_dir / "vendor.sock"))
    async with serving(server):
        connection = VendorConnection(short_dir / "vendor.sock", connect_seconds=60)
        try:
            yield raw, connection
        finally:
            await connection.close()


async def code_of(call: Awaitable[object]) -> str:
    try:
        await call
    except PeerError as error:
        return error.code
    return "OK"


@pytest.mark.parametrize("method", CALLS)
async def test_any_answer(method: str, plugin: tuple[Raw, VendorConnection]) -> None:
    raw, connection = plugin
    chance = random.Random(method)
    usual = USUAL[method].SerializeToString()
    for _ in range(examples(300)):
        raw.says = damaged(chance, usual)
        assert await code_of(CALLS[method](connection)) in ("OK", "DECODE"), raw.says
    raw.says = usual
    await CALLS[method](connection)


@pytest.mark.parametrize(
    "says",
    [b"\x0a\x00" * (LIST_LIMIT_BYTES // 2), b"\x12\x00" * LIST_LIMIT_BYTES, b"\x0a\x02\x12\x00" * 500_000],
    ids=["two million containers", "8 MiB", "a million messages in messages"],
)
async def test_an_answer_that_is_made_to_take_memory(
    says: bytes, plugin: tuple[Raw, VendorConnection]
) -> None:
    raw, connection = plugin
    raw.says = says
    with pytest.raises(PeerError, match=r"Allocate: the response of vendor\.sock has") as refused:
        await CALLS["Allocate"](connection)
    assert refused.value.code == TOO_LARGE


async def test_any_lists(plugin: tuple[Raw, VendorConnection]) -> None:
    raw, connection = plugin
    chance = random.Random(1)
    raw.lists = [chance.randbytes(chance.randrange(300)) for _ in range(examples(300))]
    assert [message async for message in connection.lists()] == raw.lists


ids = any_text(max_size=3) | any_text(min_size=60, max_size=70)
numbers = st.integers(-2, 4) | st.integers(-(2**63), 2**63 - 1)
devices = st.builds(
    pb.Device,
    ID=ids,
    health=st.sampled_from([HEALTHY, "Unhealthy", "", "healthy"]),
    topology=st.none()
    | st.builds(pb.TopologyInfo, nodes=st.lists(st.builds(pb.NUMANode, ID=numbers), max_size=4)),
)


@given(st.lists(devices, max_size=5), st.none() | st.integers(0, 1000))
def test_what_is_taken_of_a_list_is_fit_for_the_kubelet(some: list[pb.Device], seed: int | None) -> None:
    message = pb.ListAndWatchResponse(devices=some).SerializeToString()
    read = VendorLists().read(
        message if seed is None else damaged(random.Random(seed), message), known_nodes=(0, 2)
    )
    assert isinstance(read, VendorList) or seed is not None
    if isinstance(read, VendorList):
        found = [device.id for device in read.devices]
        assert len(found) == len(set(found))
        assert "" not in found
        assert all(device.nodes in ((), (0,), (2,), (0, 2)) for device in read.devices)


@pytest.mark.parametrize(
    "message",
    [b"\x0a\x00" * 2_000_000, b"\x0a\xfe\xff\x7f\x1a\xfa\xff\x7f" + b"\x0a\x00" * 1_048_573],
    ids=["devices", "NUMA nodes"],
)
def test_a_list_that_is_made_to_take_memory_is_refused(message: bytes) -> None:
    assert len(message) <= LIST_LIMIT_BYTES
    assert "fields" in VendorLists().read(message, known_nodes=(0,))
