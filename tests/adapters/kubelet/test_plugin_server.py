"""A server that leaves a kubelet before 1.37."""

import asyncio

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as rpc
from numaplace.adapters.kubelet.channel import open_channel
from numaplace.adapters.kubelet.plugin import server as module
from numaplace.adapters.kubelet.plugin import service
from plugin_handlers import Handler
from waiting import LIMIT_SECONDS


async def test_a_call_that_is_open_at_the_close_has_the_whole_time_limit(short_dir, monkeypatch):
    monkeypatch.setattr(module, "STREAMS_SECONDS", 0)
    monkeypatch.setattr(service, "LAST_CALL_SECONDS", 0)
    handler, called = Handler("d0"), asyncio.Event()

    async def slowly(*_):
        called.set()
        await asyncio.sleep(0.2)
        return ["d0"]

    handler.prefer = slowly
    server = module.PluginServer(handler, short_dir, on_error=lambda *_: None, on_streams=lambda: None)
    await server.start()
    server.publish()
    request = pb.PreferredAllocationRequest(
        container_requests=[{"available_deviceIDs": ["d0"], "allocation_size": 1}]
    )
    async with open_channel(server.path) as channel:
        call = rpc.DevicePluginStub(channel).GetPreferredAllocation(request)
        await called.wait()
        await server.close_between_calls(LIMIT_SECONDS)
        assert (await call).container_responses[0].deviceIDs == ["d0"]
    await server.stop(0)
