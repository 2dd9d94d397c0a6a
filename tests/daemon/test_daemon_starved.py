"""A daemon that waits for a CPU for longer than its deadline still places and steers the pod."""

import pytest
from daemon_site import GPU, VF
from gated_site import bind, box, gated, spec
from numaplace.adapters.kubelet.podresources.client import SocketPodResources
from numaplace.adapters.kubelet.podsapi.client import PodsApi
from starving import starved
from steering_site import gpu_site

DEADLINE, STARVED_SECONDS = "400ms", 0.45


@pytest.mark.parametrize("client", [SocketPodResources, PodsApi])
async def test_decisions_have_the_list_and_the_spec(site, monkeypatch, client):
    site.pods_api, site.resources = True, (VF,)
    async with site.serving(deadline=DEADLINE) as served:
        await site.admit("idle", {VF: 1})
        with monkeypatch.context() as patch:
            patch.setattr(client, "list", starved(client.list, STARVED_SECONDS))
            await site.admit("starved", {VF: 2})
        await site.admit("next", {VF: 3})
    assert [line["request"] for line in served.log.events("decision")] == [{VF: 1}, {VF: 2}, {VF: 3}]
    assert served.count("numaplace_fallbacks_total") == 0
    assert served.count("numaplace_starved_decisions_total", resource=VF) >= 1


async def test_the_topology_for_the_next_container_is_delivered(root, monkeypatch):
    site = gpu_site(root)
    async with gated(site, deadline=DEADLINE) as served:
        broadcaster = served.steerer.context.resources()[GPU].broadcaster
        monkeypatch.setattr(broadcaster, "delivered", starved(broadcaster.delivered, STARVED_SECONDS))
        assert await bind(site, served, spec("two", box("a"), box("b"))) == [0, 1]
        assert served.count("numaplace_steering_failures_total") == 0
