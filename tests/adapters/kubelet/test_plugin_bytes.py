"""Any bytes for each RPC: GetPreferredAllocation answers every message, and nothing ends the server.

A kubelet may also open streams of lists as often as it likes, read none of them, or be gone in the middle.
"""

import asyncio
import random
from contextlib import suppress

import pytest
from damaged import damaged
from effort import examples
from grpc import StatusCode, aio
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.channel import open_channel
from numaplace.adapters.kubelet.plugin.server import PluginServer
from plugin_handlers import Handler

METHODS = ("GetDevicePluginOptions", "GetPreferredAllocation", "Allocate", "PreStartContainer")
SERVICE = "/v1beta1.DevicePlugin/"
USUAL = {
    "GetPreferredAllocation": pb.PreferredAllocationRequest(
        container_requests=[
            pb.ContainerPreferredAllocationRequest(
                available_deviceIDs=["d0", "d1"], must_include_deviceIDs=["d1"], allocation_size=1
            )
        ]
    ),
    "Allocate": pb.AllocateRequest(container_requests=[pb.ContainerAllocateRequest(devices_ids=["d0"])]),
    "PreStartContainer": pb.PreStartContainerRequest(devices_ids=["d0"]),
}


def is_message(method: str, text: bytes) -> bool:
    try:
        type(USUAL[method]).FromString(text)
    except Exception:  # noqa: BLE001 - protobuf's own
        return False
    return True


@pytest.mark.parametrize("method", METHODS)
async def test_any_bytes(method: str, short_dir) -> None:
    chance = random.Random(method)
    server = PluginServer(Handler("d0", "d1"), short_dir, on_error=lambda *_: None, on_streams=lambda: None)
    await server.start()
    server.publish()
    channel = open_channel(server.path)
    try:
        call = channel.unary_unary(SERVICE + method)
        usual = USUAL[method].SerializeToString() if method in USUAL else b""
        for _ in range(examples(300)):
            text = damaged(chance, usual)
            try:
                await call(text, timeout=10)
            except aio.AioRpcError as error:
                code = error.code()
                assert code in (StatusCode.INTERNAL, StatusCode.NOT_FOUND, StatusCode.UNKNOWN), text
                assert method != "GetPreferredAllocation" or not is_message(method, text), text
        assert await call(usual, timeout=10) is not None
    finally:
        await channel.close()
        await server.stop(0)


async def test_any_use_of_streams(short_dir) -> None:
    chance = random.Random(1)
    handler = Handler("d0")
    server = PluginServer(handler, short_dir, on_error=lambda *_: None, on_streams=lambda: None)
    await server.start()
    server.publish()
    channels = []
    try:
        for number in range(examples(300)):
            if not channels or chance.random() < 0.1:
                channels.append(open_channel(server.path))
            channel = chance.choice(channels)
            stream = channel.unary_stream(SERVICE + "ListAndWatch")(chance.randbytes(chance.randrange(20)))
            if chance.random() < 0.7:
                with suppress(aio.AioRpcError):
                    assert await asyncio.wait_for(stream.read(), 10) is not None
            if chance.random() < 0.5:
                handler.publish(*(f"d{one}" for one in range(number % 7)))
            if chance.random() < 0.5:
                stream.cancel()
            elif chance.random() < 0.3:
                channels.remove(channel)
                await channel.close()
        for channel in channels:
            await channel.close()
        async with asyncio.timeout(20):
            while server.streams:  # noqa: ASYNC110 - the server's state
                await asyncio.sleep(0.01)
        channels = [open_channel(server.path)]
        stream = channels[0].unary_stream(SERVICE + "ListAndWatch")(b"")
        now = pb.ListAndWatchResponse.FromString(await asyncio.wait_for(stream.read(), 10))
        assert [device.ID for device in now.devices] == [
            one.id for one in handler.broadcaster.current.devices
        ]
    finally:
        for channel in channels:
            await channel.close()
        await server.stop(0)
