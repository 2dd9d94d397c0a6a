"""The Node's extended resources: few requests, a bounded wait, and none of a device plugin."""

import asyncio

import pytest
from numaplace.core.model.podresources import Allocatable, DeviceBlock
from numaplace.daemon.apiserver.node_resources import FRESH_SECONDS, WAIT_SECONDS, NodeResources
from numaplace.util.errors import PeerError

BRIDGE, GPU = "bridge.network.kubevirt.io/br1", "nvidia.com/gpu"


class Server:
    def __init__(self):
        self.now, self.requests, self.responses = 0.0, 0, asyncio.Queue()
        self.resources = NodeResources(self._fetch, lambda: self.now)

    async def _fetch(self):
        self.requests += 1
        if isinstance(response := await self.responses.get(), PeerError):
            raise response
        return response

    async def respond(self, response):
        self.responses.put_nowait(response)
        await self.resources.refresh()


@pytest.fixture
async def server():
    made = Server()
    yield made
    made.resources.close()


async def test_a_burst_shares_one_request(server):
    await asyncio.gather(server.respond({BRIDGE: 1}), *(server.resources.refresh() for _ in range(5)))
    await server.resources.refresh()
    assert (server.requests, server.resources.amounts) == (1, {BRIDGE: 1})


async def test_the_amounts_outlast_a_server_that_fails_or_hangs(server):
    await server.respond({BRIDGE: 1})
    server.now += FRESH_SECONDS
    await server.respond(PeerError("unavailable", code="503"))
    server.now += FRESH_SECONDS
    await server.resources.refresh(0.01)
    server.now += WAIT_SECONDS + FRESH_SECONDS
    await server.resources.refresh(3600)
    assert (server.requests, server.resources.amounts) == (3, {BRIDGE: 1})


async def test_the_resource_of_a_plugin_that_has_exited_is_missing_although_the_node_still_has_it(server):
    server.resources.listed(Allocatable((DeviceBlock(GPU, ("gpu-0",), (0,)),)))
    server.resources.listed(Allocatable())
    await server.respond({BRIDGE: 1, GPU: 8})
    assert server.resources.amounts == {BRIDGE: 1}
