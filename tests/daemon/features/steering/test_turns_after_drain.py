"""A drained node's kubelet restarts, and the node is uncordoned at once."""

import asyncio

import pytest
from cluster_site import env_of, known
from daemon_site import GPU, pod, until
from gated_site import TIMES, bind, bound, box, gated, spec
from numaplace.core.model.names import MARKER
from steering_site import gpu_site, write_checkpoint
from turn_requests import manifest, turn


async def test_a_binding_waits_until_the_kubelet_has_its_remaining_pods_again(root, api):
    """Until then, the evicted pods' entries in the checkpoint could be those of the remaining pods."""
    site, agent = gpu_site(root), pod("agent")
    async with gated(site, env=env_of(site, api)) as served:
        api.put(manifest(agent) | bound(manifest(agent)))
        await known(served, "agent")
        write_checkpoint(site, min(site.kubelet.allocatable(GPU)))
        served.steerer.kubelet_lost()
        await until(lambda: "does not yet show" in str(served.steerer.status.decision))

        assert served.steerer.suspension.is_about_to_end
        response = asyncio.create_task(turn(served, spec("new")))
        # The agent has no devices, so its admission calls no plugin.
        assert (await site.kubelet.admit(agent)).admitted
        assert (await response)["numaNodes"] == [0]


@pytest.mark.parametrize("is_steering_late", [False, True])
async def test_a_marked_pod_is_held_until_steering_begins_or_the_start_is_over(
    root, monkeypatch, is_steering_late
):
    site = gpu_site(root)
    first, second = (spec(name, box(devices={MARKER: 1})) for name in ("first", "second"))
    async with gated(site, marker=True) as served:
        assert await bind(site, served, first) == [0]
        monkeypatch.setattr(type(served.steerer.quiescence), "quiet", False)
        served.steerer.kubelet_lost()

        held = await turn(served, second, waitSeconds=0.2)
        assert (held["verdict"], held["cause"]) == (
            "unavailable",
            "its kubelet or its daemon has just started",
        )
        assert (await turn(served, second, check=True))["verdict"] == "allow"
        if is_steering_late:
            served.clock.skip(TIMES.start_seconds)
        else:
            monkeypatch.undo()
        assert await bind(site, served, second) == [0 if is_steering_late else 1]


async def test_a_pod_without_the_marker_keeps_its_reservation(root, monkeypatch):
    async with gated(gpu_site(root), marker=True) as served:
        monkeypatch.setattr(type(served.steerer.quiescence), "quiet", False)
        served.steerer.kubelet_lost()
        assert (await turn(served, spec("job"), waitSeconds=0.2))["verdict"] == "allow"
