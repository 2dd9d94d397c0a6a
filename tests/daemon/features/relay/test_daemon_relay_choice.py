"""How the relay calls GetPreferredAllocation of a vendor's plugin that is slow, broken or restarting."""

import asyncio
from dataclasses import replace

import pytest
from daemon_site import GPU, http_anywhere
from numaplace.daemon.features.relay.times import RelayTimes
from numaplace.util.errors import PeerError
from personas import NVIDIA
from relay_site import QUICK, SILENT_SECONDS, relay_site, settled, soon

LATE = "responds too late to GetPreferredAllocation"
FAILS = "fails GetPreferredAllocation"


@pytest.fixture
async def relay(site):
    async with relay_site(site) as made:
        yield made


async def connected(relay):
    """Start NVIDIA's plugin; return it, the relay's resource, and the ids in descending order."""
    plugin = await relay.vendor(NVIDIA)
    await relay.at_kubelet(GPU)
    ids = sorted((device.id for device in plugin.service.devices), reverse=True)
    return plugin, relay.served.relay.resources[GPU], ids


async def troubles(relay):
    return {entry["trouble"]: entry["detail"] for entry in (await relay.page())["troubles"]}


async def test_a_late_plugin_delays_one_pod_and_is_reported_until_it_responds_in_time(relay):
    async with relay.serving(NVIDIA, relay_times=RelayTimes(choice=0.5), http=http_anywhere()) as served:
        plugin, resource, ids = await connected(relay)
        plugin.service.choosing.clear()
        for _ in range(3):
            with pytest.raises(PeerError) as late:
                await resource.preferred(ids, (), 2)
            assert late.value.code == "DEADLINE_EXCEEDED"
        await soon(lambda: plugin.asked("GetPreferredAllocation"))
        assert plugin.asked("GetPreferredAllocation") == [(tuple(ids),)], "once, in the order given"
        assert "within 0.5 s" in (await troubles(relay))[LATE]
        (line,) = served.log.events(f"a vendor's device plugin {LATE}")
        assert "restart the plugin" in line["reason"]

        plugin.service.choosing.set()
        while LATE in await troubles(relay):
            await asyncio.gather(resource.preferred(ids, (), 2), return_exceptions=True)
        assert len(plugin.asked("GetPreferredAllocation")) > 1


async def test_a_failed_call_is_reported_with_the_error_of_the_plugin(relay):
    async with relay.serving(NVIDIA, http=http_anywhere()):
        plugin, resource, ids = await connected(relay)
        plugin.service.lose(ids[0])
        with pytest.raises(PeerError):
            await resource.preferred(ids[1:], (), 2)
        assert "the device is lost" in (await troubles(relay))[FAILS]


async def test_a_plugin_that_hangs_is_not_asked(relay):
    async with relay.serving(NVIDIA, relay_times=replace(QUICK, silent=SILENT_SECONDS, choice=600)):
        plugin, resource, ids = await connected(relay)
        plugin.stop()
        with pytest.raises(PeerError) as late:
            await resource.preferred(ids, (), 2)
        assert late.value.code == "DEADLINE_EXCEEDED"
        assert await resource.preferred(ids, (), 2) is None


async def test_a_plugin_that_restarts_still_chooses(relay):
    async with relay.serving(NVIDIA):
        plugin, resource, ids = await connected(relay)
        await plugin.kill()
        await soon(lambda: resource.state == "away")
        choosing = asyncio.ensure_future(resource.preferred(ids, (), 2))
        await settled()
        plugin.start()
        assert len(await choosing) == 2


async def test_a_response_for_no_container_is_not_a_failure(relay):
    """HAMi responds so if the GPU that its scheduler has booked is not offered."""
    async with relay.serving(NVIDIA, http=http_anywhere()):
        plugin, resource, ids = await connected(relay)
        plugin.service.vendor = replace(NVIDIA, prefer=None)
        assert await resource.preferred(ids, (), 1) == []
        assert await troubles(relay) == {}
