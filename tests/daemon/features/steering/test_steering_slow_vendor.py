"""A container that a vendor's plugin holds up, while other pods come and go."""

import asyncio

import pytest
from daemon_site import GPU, until
from gated_site import ended, gated, homes, in_turn, spec, steered_turn
from numaplace.core.steering.hidden_devices import DECISION_TO_CALL_SECONDS
from numaplace.core.topology_manager.options import PolicyName
from numaplace.demo.emulator.admission import Admitter
from steering_site import gpu_site, hidden, home, placed, quiet_lists
from turn_requests import turn

ALIGNING = [PolicyName.SINGLE_NUMA_NODE, PolicyName.RESTRICTED, PolicyName.BEST_EFFORT]


@pytest.fixture
def held_up(monkeypatch):
    """The next container waits after the Topology Manager's look, until the event that is returned is set."""
    looked, go = asyncio.Event(), asyncio.Event()
    drive = Admitter._drive

    async def wait(self, steps, *, container):
        looked.set()
        await go.wait()
        return await drive(self, steps, container=container)

    def hold():
        monkeypatch.setattr(Admitter, "_drive", wait)
        return looked, go

    return hold


@pytest.mark.parametrize("policy", ALIGNING)
async def test_a_pod_ends_while_another_ones_vendor_is_slow(root, held_up, policy):
    """Its NUMA node was chosen before. The topology must stay as it is until the pod has its device."""
    site = gpu_site(root, policy=policy)
    async with gated(site) as served:
        await steered_turn(site, served)
        looked, go = held_up()
        coming = asyncio.ensure_future(site.kubelet.admit(spec("second")))
        await looked.wait()
        site.kubelet.end(("default", "first"))
        await quiet_lists(served)
        assert hidden(site, GPU) == {0}
        go.set()
        assert home(site, await coming) == {1}
        assert not served.count("numaplace_steering_failures_total")


@pytest.mark.parametrize("policy", ALIGNING)
async def test_the_next_turn_withholds_nothing_under_a_pod_that_is_held_up(root, held_up, policy):
    site = gpu_site(root, policy=policy)
    async with gated(site) as served:
        await turn(served, spec("first"))
        looked, go = held_up()
        coming = asyncio.ensure_future(site.kubelet.admit(spec("first")))
        await looked.wait()
        assert (await turn(served, spec("second")))["numaNodes"] == [1]
        await quiet_lists(served)
        assert hidden(site, GPU) == set()
        go.set()
        assert homes(await coming) + homes(await site.kubelet.admit(spec("second"))) == [0, 1]
        assert not served.count("numaplace_steering_failures_total")


async def overtaken_by_a_turn(site, served, held_up):
    """The Topology Manager chooses NUMA node 0 for a pod that bypassed the gate. Then a turn withholds it.

    Return the pod's admission to come, and the event that lets it go on.
    """
    await in_turn(site, served, "first", {GPU: 1})
    await ended(served, "admitted")
    looked, go = held_up()
    coming = asyncio.ensure_future(placed(site, "x", {GPU: 1}))
    await looked.wait()
    assert (await turn(served, spec("second")))["steered"]
    assert hidden(site, GPU) == {0}
    return coming, go


@pytest.mark.parametrize("policy", ALIGNING)
async def test_a_device_is_hidden_just_after_it_was_chosen(root, held_up, policy):
    """No slow plugin is needed for that: the list and the pod are on their way at the same time."""
    site = gpu_site(root, policy=policy)
    async with gated(site) as served:
        coming, go = await overtaken_by_a_turn(site, served, held_up)
        go.set()
        assert home(site, await coming) == {0}


async def test_what_was_hidden_just_after_the_choice_is_shown_again_before_the_question(
    root, held_up, monkeypatch
):
    """The kubelet's offer is as old as the choice: it has all devices, of which one node's are wanted."""
    site, prefer = gpu_site(root), Admitter._prefer

    async def shown_again(self, step, *, container):
        served.steerer.reset()
        await until(lambda: not hidden(site, GPU))
        return await prefer(self, step, container=container)

    async with gated(site) as served:
        coming, go = await overtaken_by_a_turn(site, served, held_up)
        monkeypatch.setattr(Admitter, "_prefer", shown_again)
        go.set()
        assert home(site, await coming) == {0}


async def test_a_set_that_came_under_a_container_is_noticed(root, held_up):
    """Its CPUs come from the node that it was placed on; so do its devices, hidden or not."""
    site = gpu_site(root)
    async with gated(site) as served:
        coming, go = await overtaken_by_a_turn(site, served, held_up)
        served.clock.skip(DECISION_TO_CALL_SECONDS)
        go.set()
        assert home(site, await coming) == {0}
        assert served.count("numaplace_steering_failures_total", reason="alignment") == 1
