"""The attacher's reading of the kubelet's sockets and capacity."""

from __future__ import annotations

import socket
from dataclasses import replace

import pytest
from attach_site import attach_site
from daemon_site import GPU, until
from personas import NVIDIA


@pytest.fixture
async def node(site, api):
    async with attach_site(site, api) as made:
        yield made


async def test_a_csi_drivers_socket_is_no_second_plugin(node):
    await node.vendor(NVIDIA)
    registry = node.kubelet.device_plugins_dir.with_name("plugins_registry")
    registry.mkdir()
    with socket.socket(socket.AF_UNIX) as driver:
        driver.bind(str(registry / "csi-reg.sock"))
        driver.listen()
        async with node.serving():
            await node.attached(GPU)


async def test_one_device_fails_while_another_recovers(node):
    """The kubelet's capacity has as many devices as before."""
    devices = NVIDIA.devices((0, 0, 1, 1))

    def with_unhealthy(sick):
        return [replace(device, healthy=device is not sick) for device in devices]

    plugin = await node.vendor(NVIDIA, with_unhealthy(devices[0]))
    async with node.serving() as served:
        await node.attached(GPU)
        plugin.service.set_devices(with_unhealthy(devices[-1]))

        def healthy():
            return {one.id for one in served.node.services.state.now.devices[GPU].values() if one.healthy}

        await until(lambda: healthy() == {one.id for one in devices[:-1]}, "the new healthy devices")
