"""Another device plugin serves a resource of ours: numaplace leaves it to that one."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator

from daemon_site import GPU, SIZES, VF, Served, Site, http_anywhere, pod, until
from demo.emulator.smallplugin import SmallPlugin, device
from numaplace.daemon.resources.other_plugin import (
    CERTAIN_LISTS,
    CERTAIN_SECONDS,
    RETURN_SECONDS,
    SETTLED_SECONDS,
)
from numaplace.demo.emulator import Faults


@contextlib.asynccontextmanager
async def vendor(site: Site, *ids: str) -> AsyncIterator[SmallPlugin]:
    """A plugin of another maker for the GPUs, known to the kubelet."""
    async with SmallPlugin(site.kubelet.device_plugins_dir, GPU, [device(one, [1]) for one in ids]) as plugin:
        await plugin.register()
        await site.kubelet.wait_registered(GPU, count=len(ids))
        yield plugin


async def noticed(served: Served) -> None:
    """Let the time pass after which it is certain."""
    served.clock.skip(CERTAIN_SECONDS)
    await until(lambda: served.node.resources.served_elsewhere)


def registrations(site: Site, resource: str) -> list[str]:
    return [one.endpoint for one in site.kubelet.registrations if one.resource == resource]


async def test_the_other_plugin_keeps_the_resource(site: Site) -> None:
    async with vendor(site, "g0", "g1") as plugin, site.serving(wait=False, http=http_anywhere()) as served:
        await site.registered(VF)
        await noticed(served)
        status, text = await served.page("/readyz")
        assert status == 503
        assert text.startswith(f"another device plugin serves {GPU}: numaplace waits until it exits")
        await served.shows(1, "numaplace_served_by_other_plugin", resource=GPU)
        await served.shows(0, "numaplace_served_by_other_plugin", resource=VF)
        await served.shows(0, "numaplace_registered", resource=GPU)
        _, state = await served.page("/state")
        assert {"part": "registration", "why": f"another device plugin serves {GPU}"} in json.loads(state)[
            "off"
        ]
        (told,) = served.log.troubles
        assert (told["resource"], "another device plugin" in told["event"]) == (GPU, True)

        admission = await site.admit("p", {GPU: 1, VF: 1})
        assert set(admission.containers["main"][GPU]) < {"g0", "g1"}
        assert len(plugin.allocated) == 1
        assert registrations(site, GPU) == ["small.sock"]


async def test_the_resource_is_served_once_the_other_plugin_has_gone(site: Site) -> None:
    async with contextlib.AsyncExitStack() as stack:
        plugin = await stack.enter_async_context(vendor(site, "g0"))
        served = await stack.enter_async_context(site.serving(wait=False, http=http_anywhere()))
        await noticed(served)
        await plugin.end_streams_and_wait()
        await site.kubelet.wait_registered(GPU, count=SIZES[GPU])
        await until(lambda: all(served.node.resources.registered.values()))
        assert (await served.page("/readyz"))[0] == 200
        await served.shows(0, "numaplace_served_by_other_plugin", resource=GPU)
        assert await site.nodes("p", {GPU: 1}) == {0}


async def test_the_other_plugin_may_return_after_a_restart_of_the_kubelet(site: Site) -> None:
    async with contextlib.AsyncExitStack() as stack:
        plugin = await stack.enter_async_context(vendor(site, "g0"))
        served = await stack.enter_async_context(site.serving(wait=False))
        await noticed(served)
        await site.kubelet.restart()
        await site.registered(VF)
        calls = site.kubelet.api_calls["GetAllocatableResources"]
        await until(lambda: site.kubelet.api_calls["GetAllocatableResources"] > calls + 1)
        assert registrations(site, GPU) == []
        again = SmallPlugin(plugin.folder, GPU, [device("g0", [1])], endpoint="again.sock")
        await stack.enter_async_context(again)
        await again.register()
        served.clock.skip(RETURN_SECONDS)
        calls = site.kubelet.api_calls["GetAllocatableResources"]
        await until(lambda: site.kubelet.api_calls["GetAllocatableResources"] > calls + 1)
        assert registrations(site, GPU) == ["again.sock"]

        # This time it does not.
        await site.kubelet.restart()
        await site.registered(VF)
        # The time counts from when the daemon sees the new kubelet: the first calls may be the poller's.
        calls = site.kubelet.api_calls["GetAllocatableResources"]
        await until(lambda: site.kubelet.api_calls["GetAllocatableResources"] > calls + 3)
        served.clock.skip(RETURN_SECONDS)
        await site.registered(GPU)


async def test_a_plugin_that_registers_later_is_noticed_by_its_pods(site: Site) -> None:
    """After a reboot numaplace may have been the first one."""
    async with site.serving(http=http_anywhere()) as served:
        await site.admit("ours", {GPU: 1})
        served.clock.skip(SETTLED_SECONDS)
        ids = [one for one in site.truth if one.startswith("GPU")]
        async with vendor(site, *ids) as plugin:
            for number in range(CERTAIN_LISTS):
                assert served.node.resources.served_elsewhere == []
                await site.admit(f"theirs-{number}", {GPU: 1})
                served.poller.refresh_allocatable()
                await served.listed(2)
            assert len(plugin.allocated) == CERTAIN_LISTS
            await until(lambda: served.node.resources.served_elsewhere == [GPU])
            assert (await served.page("/readyz"))[0] == 503
            await plugin.end_streams_and_wait()
            await until(lambda: [one.resource for one in site.kubelet.endpoints].count(GPU) == 1)
        await site.admit("ours-again", {GPU: 1})
        served.poller.refresh_allocatable()
        await until(lambda: served.node.resources.served_elsewhere == [])
        assert (await served.page("/readyz"))[0] == 200


async def test_without_podresources_the_resource_is_registered(site: Site) -> None:
    site.kubelet.faults = Faults(errors={"GetAllocatableResources": "UNAVAILABLE"})
    async with vendor(site, "g0"), site.serving(wait=False) as served:
        await until(lambda: all(served.node.resources.registered.values()))


async def test_a_removed_resource_is_not_waited_for(site: Site) -> None:
    async with vendor(site, "g0"), site.serving(wait=False) as served:
        await noticed(served)
        assert await served.node.apply(site.config(resources=[{"name": VF, "sriov": {"drivers": ["iavf"]}}]))
        assert served.node.resources.served_elsewhere == []
        await site.kubelet.wait_registered(VF, count=SIZES[VF])
        await asyncio.sleep(0)
        assert (await site.kubelet.admit(pod("p", {GPU: 1}))).admitted
