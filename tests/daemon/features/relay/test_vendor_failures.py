"""A vendor's device plugin that fails before its first list, or during a call."""

import asyncio
from contextlib import asynccontextmanager
from unittest.mock import AsyncMock

import pytest
from grpc import StatusCode
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api.deviceplugin_pb2_grpc import add_DevicePluginServicer_to_server
from numaplace.adapters.kubelet.channel import new_server, serving, unix_target
from numaplace.daemon.features.relay.times import RelayTimes
from numaplace.daemon.features.relay.vendor import Vendor, VendorContext
from numaplace.daemon.features.relay.vendors.connection import VendorConnection
from numaplace.util.errors import PeerError
from personas import SRIOV
from personas.service import VendorService
from virtual_time import monotonic
from waiting import LIMIT_SECONDS


@pytest.fixture
def service():
    return VendorService(SRIOV, SRIOV.resource, SRIOV.devices((0,)), on_death=lambda _: None)


@asynccontextmanager
async def vendor_of(root, service, connect_seconds=LIMIT_SECONDS):
    server, socket = new_server(), root / "v.sock"
    add_DevicePluginServicer_to_server(service, server)
    server.add_insecure_port(unix_target(socket))
    context = VendorContext(lambda: (0,), monotonic, RelayTimes(connect=connect_seconds))
    vendor = Vendor(socket, pb.DevicePluginOptions(), context, on_change=lambda _: None)
    async with serving(server):
        try:
            yield vendor
        finally:
            await vendor.close()


@pytest.mark.parametrize("method", ["GetDevicePluginOptions", "ListAndWatch"])
async def test_a_plugin_that_fails_before_its_first_list_is_dropped(root, service, method):
    async def fail(_, context):
        await context.abort(StatusCode.UNAVAILABLE, "no driver")

    setattr(service, method, fail)
    async with vendor_of(root, service) as vendor:
        with pytest.raises(PeerError, match="no driver") as failed:
            await vendor.open()
        assert (failed.value.code, vendor.lives) == ("UNAVAILABLE", False)


async def test_a_plugin_that_sends_no_list_is_dropped(root, service, monkeypatch):
    service.running.clear()
    # The same limit applies to the options, which a busy machine would not deliver in time.
    monkeypatch.setattr(VendorConnection, "options", AsyncMock(return_value=service.options))
    async with vendor_of(root, service, connect_seconds=0.01) as vendor:
        with pytest.raises(PeerError, match="has not sent a device list") as failed:
            await vendor.open()
        assert (failed.value.code, vendor.lives) == ("UNAVAILABLE", False)


async def test_the_plugins_end_is_known_when_a_call_fails_just_before_it(root, service, monkeypatch):
    async def dies(_):
        service.end_streams()
        raise PeerError("connection reset", code="UNAVAILABLE")

    async with vendor_of(root, service) as vendor:
        await vendor.open()
        # On a busy machine the stream's end may take longer than the call waits for it.
        monkeypatch.setattr(asyncio, "timeout", lambda _, real=asyncio.timeout: real(LIMIT_SECONDS))
        with pytest.raises(PeerError, match="connection reset"):
            await vendor.call(dies)
        assert vendor.ended == "its ListAndWatch stream has ended"
