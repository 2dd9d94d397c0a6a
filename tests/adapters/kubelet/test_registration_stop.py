"""Stopping, and what is left behind."""

import asyncio
import os
import socket
from contextlib import AsyncExitStack, suppress
from dataclasses import replace

import grpc
import pytest
from grpc import aio
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as dp
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as dp_rpc
from numaplace.util.errors import InputError
from registrar_site import QUICK, Plugin, own_sockets, running, settled
from waiting import until


async def test_stopping_ends_the_stream_without_an_empty_list_and_removes_the_socket(short_dir, kubelet):
    plugin = Plugin(short_dir)
    async with running(plugin):
        await settled(kubelet, plugin, registrations=1)
    await until(lambda: kubelet.last.stream_ended)
    assert kubelet.last.lists == [["d0", "d1"]]
    assert not own_sockets(short_dir)
    assert not plugin.registrar.registered


async def test_stopping_lets_an_allocation_in_flight_finish(short_dir, kubelet):
    plugin = Plugin(short_dir)
    release, asked = asyncio.Event(), asyncio.Event()

    async def prefer(available, must, size):
        asked.set()
        await release.wait()
        return available[:size]

    plugin.handler.prefer = prefer
    channel = None
    async with running(plugin):
        await settled(kubelet, plugin, registrations=1)
        channel = aio.insecure_channel(f"unix:{short_dir / kubelet.last.endpoint}")
        request = dp.PreferredAllocationRequest()
        request.container_requests.add(available_deviceIDs=["d0", "d1"], allocation_size=1)
        call = dp_rpc.DevicePluginStub(channel).GetPreferredAllocation(request, timeout=10)
        waiting = asyncio.ensure_future(call.code())
        await asyncio.wait_for(asked.wait(), 10)
        asyncio.get_running_loop().call_later(0.05, release.set)
    assert await waiting == grpc.StatusCode.OK
    assert list((await call).container_responses[0].deviceIDs) == ["d0"]
    await channel.close()


async def test_the_kubelets_connection_lasts_as_long_as_a_call(short_dir, kubelet):
    """A kubelet whose stream ends closes the connection, and with it the call that a pod waits for."""
    plugin = Plugin(short_dir, times=replace(QUICK, stop_grace_seconds=30.0))
    asked, ended_before_answer = asyncio.Event(), False

    async def prefer(available, must, size):
        nonlocal ended_before_answer
        asked.set()
        with suppress(AssertionError):
            await until(lambda: kubelet.last.stream_ended, limit_seconds=0.3)
            ended_before_answer = True
        return available[:size]

    plugin.handler.prefer = prefer
    async with AsyncExitStack() as stack:
        async with running(plugin):
            await settled(kubelet, plugin, registrations=1)
            target = f"unix:{short_dir / kubelet.last.endpoint}"
            channel = await stack.enter_async_context(aio.insecure_channel(target))
            request = dp.PreferredAllocationRequest()
            request.container_requests.add(available_deviceIDs=["d0", "d1"], allocation_size=1)
            call = dp_rpc.DevicePluginStub(channel).GetPreferredAllocation(request, timeout=30)
            await asyncio.wait_for(asked.wait(), 30)
        assert await call.code() == grpc.StatusCode.OK
    await until(lambda: kubelet.last.stream_ended)
    assert not ended_before_answer


async def test_stopping_while_no_kubelet_is_there(short_dir):
    async with running(Plugin(short_dir)):
        await asyncio.sleep(0)


async def test_sockets_of_killed_processes_are_removed(short_dir, kubelet):
    plugin = Plugin(short_dir)
    async with running(plugin):
        await settled(kubelet, plugin, registrations=1)
        prefix = kubelet.last.endpoint.rsplit("-", 1)[0]
    dead = short_dir / f"{prefix}-00000000.sock"
    with socket.socket(socket.AF_UNIX) as bound:
        bound.bind(str(dead))
    os.utime(dead, (1, 1))
    async with running(Plugin(short_dir)):
        await until(lambda: not dead.exists())


def test_a_directory_that_leaves_no_room_is_the_users_error(tmp_path):
    with pytest.raises(InputError, match="107"):
        Plugin(tmp_path / ("x" * 90))


async def test_stopping_in_the_middle_of_a_handover(short_dir, kubelet):
    for number in range(20):
        plugin = Plugin(short_dir)
        accepted = len(kubelet.accepted)
        async with running(plugin):
            await until(lambda before=accepted: len(kubelet.accepted) > before and kubelet.last.lists)
            (short_dir / kubelet.last.endpoint).unlink()
            await until(lambda before=accepted: len(kubelet.accepted) > before + 1)
            for _ in range(number):
                await asyncio.sleep(0)
        assert not own_sockets(short_dir)


async def test_stopping_at_any_moment_of_a_registration(short_dir, kubelet, caplog):
    for number in range(40):
        plugin = Plugin(short_dir)
        async with running(plugin):
            for _ in range(number):
                await asyncio.sleep(0)
        assert not own_sockets(short_dir)
        assert not [record.getMessage() for record in caplog.records if record.name == "asyncio"]
