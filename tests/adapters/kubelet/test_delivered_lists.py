"""A writer of the device list can wait until every open stream has sent it."""

import asyncio

import pytest
from in_memory import short_folder
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as dp
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as dp_rpc
from numaplace.adapters.kubelet.channel import open_channel
from numaplace.adapters.kubelet.plugin.devicelist import DeviceList, DeviceListBroadcaster
from numaplace.adapters.kubelet.plugin.server import PluginServer
from numaplace.core.model.device import Device
from plugin_handlers import Handler
from waiting import until


@pytest.fixture
async def served():
    handler = Handler("a", "b")
    with short_folder() as folder:
        server = PluginServer(handler, folder, on_error=lambda *_: None, on_streams=lambda: None)
        await server.start()
        server.publish()
        channel = open_channel(server.path)
        yield handler, dp_rpc.DevicePluginStub(channel)
        await channel.close()
        await server.stop(0)


async def test_nothing_is_waited_for_without_a_stream():
    broadcaster = DeviceListBroadcaster(DeviceList(1))
    broadcaster.publish(broadcaster.current.replaced_by([Device("a")]))
    assert await broadcaster.delivered(0.01)


async def test_a_list_is_delivered_once_the_stream_has_written_it(served):
    handler, stub = served
    stream = stub.ListAndWatch(dp.Empty())
    await stream.read()
    assert await handler.broadcaster.delivered(5)
    handler.publish("a")
    assert await handler.broadcaster.delivered(5)
    assert [one.ID for one in (await stream.read()).devices] == ["a"]


async def test_every_open_stream_counts(served):
    handler, stub = served
    streams = [stub.ListAndWatch(dp.Empty()) for _ in range(3)]
    for stream in streams:
        await stream.read()
    handler.publish("c", "d")
    assert await handler.broadcaster.delivered(5)
    for stream in streams:
        assert [one.ID for one in (await stream.read()).devices] == ["c", "d"]
        stream.cancel()
    await until(lambda: not handler.broadcaster.followed)


async def test_a_stream_that_does_not_write_is_waited_for_in_vain():
    broadcaster = DeviceListBroadcaster(DeviceList(1))
    with broadcaster.following() as follower:
        assert not await broadcaster.delivered(0.01)
        broadcaster.written(follower, 1)
        assert await broadcaster.delivered(0.01)
        broadcaster.publish(broadcaster.current.replaced_by([Device("a")]))
        assert not await broadcaster.delivered(0.01)
        waiting = asyncio.create_task(broadcaster.delivered(5))
        await asyncio.sleep(0)
        broadcaster.written(follower, 2)
        assert await waiting
        broadcaster.publish(broadcaster.current.replaced_by([]))
        waiting = asyncio.create_task(broadcaster.delivered(5))
        await asyncio.sleep(0)
    assert await waiting, "a stream that has ended is not waited for"


async def test_a_list_that_is_sent_again_unchanged_counts_as_written(served):
    handler, stub = served
    stream = stub.ListAndWatch(dp.Empty())
    await stream.read()
    handler.broadcaster.publish(
        DeviceList(handler.broadcaster.current.version + 1, handler.broadcaster.current.devices)
    )
    assert await handler.broadcaster.delivered(5)
