"""A plugin's next process starts before the old one exits. The kubelet then turns to numaplace again."""

import asyncio

import pytest
from attach_site import attach_site
from daemon_site import GPU, pod, until
from personas import NVIDIA, NVIDIA_NEXT, SQUAT


@pytest.fixture
async def node(site, api):
    async with attach_site(site, api) as made:
        yield made


@pytest.mark.parametrize("end", ["kill", "terminate"])
@pytest.mark.parametrize("release", [NVIDIA, NVIDIA_NEXT], ids=lambda one: one.socket)
async def test_no_pod_is_rejected_and_the_new_process_serves_them(node, release, end):
    old = await node.vendor(release)
    async with node.serving() as served:
        first = await node.attached(GPU)
        new = await node.vendor(NVIDIA_NEXT)
        await until(lambda: node.endpoints(GPU)[0] == new.endpoint)
        ending = asyncio.create_task(getattr(old, end)())
        async with asyncio.timeout(30):
            while node.endpoints(GPU)[0] != first:  # noqa: ASYNC110 - the next pod must follow at once
                await asyncio.sleep(0)
        for number in range(3):
            await node.site.admit(f"p{number}", {GPU: 2})
        await ending
        assert served.log.events("decision"), "the kubelet has called numaplace"
        assert [len(new.asked(call)) for call in ("GetPreferredAllocation", "Allocate")] == [3, 3]
        await node.attached(GPU, but=first)
        assert [call.method for call in new.service.calls].count("ListAndWatch") == 1
    assert len(node.kubelet.allocatable(GPU)) == 8


async def test_another_resources_plugin_gets_no_call(node):
    old = await node.vendor(NVIDIA_NEXT)
    async with node.serving():
        await node.attached(GPU)
        other = await node.vendor(SQUAT)
        old.service.choosing.clear()
        admission = asyncio.create_task(node.kubelet.admit(pod("p", {GPU: 2})))
        await until(lambda: old.asked("GetPreferredAllocation"))
        await old.kill()
        assert not (await admission).admitted
        await until(lambda: not node.endpoints(GPU))
    assert not other.asked("Allocate") + other.asked("GetPreferredAllocation")
