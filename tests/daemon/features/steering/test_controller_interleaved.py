"""Events while the controller waits: its earlier reports and device lists must not stay in force wrongly."""

import asyncio

import pytest
from numaplace.core.model.podresources import ContainerUse, DeviceBlock, PodUse
from numaplace.daemon.kubelet_probe import RETRY_SECONDS
from steering_world import AT_REST, DEVICES, GPU, ONE_GPU_USED, VF, World, plans_on_the_loop  # noqa: F401


@pytest.fixture
async def world():
    """A node at rest, with one GPU of NUMA node 0 in use. So the next GPU pod needs steering."""
    async with World() as made:
        await made.play(*ONE_GPU_USED)
        yield made


def published_from_now(world):
    """Whatever is withheld from now on, with what the settings say at that moment."""
    sent = []
    for one in world.published.values():
        publish = one.publish

        def noted(withheld, *, in_use, publish=publish):
            sent.append((world.settings.on, withheld))
            return publish(withheld, in_use=in_use)

        one.publish = noted
    return sent


def delivery_held_up(world):
    """Lists are not taken before the event is set."""
    go = asyncio.Event()

    async def wait(timeout_seconds):
        await go.wait()
        return True

    for one in world.published.values():
        one.delivered = wait
    return go


@pytest.fixture
async def unknown():
    """The same node, whose kubelet does not say how it is configured; it is about to be asked again."""
    async with World(known=False) as made:
        await made.play(*ONE_GPU_USED)
        assert made.reasons == {"policy-unknown"}
        made.known = True
        made.now += RETRY_SECONDS
        await made.live(timeout_seconds=1)
        yield made


async def test_switched_off_while_a_list_is_asked_for(world):
    """From then on nothing is withheld, not for a moment."""
    live = world.live

    async def listed(*, timeout_seconds):
        world.reload(on=False)
        await live(timeout_seconds=timeout_seconds)

    world.live = listed
    world.now += 1.1
    await withholds_nothing_once_off(world, ("announce", 0))


async def test_switched_off_while_the_configuration_is_asked_for(unknown):
    find = unknown.find

    async def found():
        unknown.reload(on=False)
        return await find()

    unknown.find = found
    await withholds_nothing_once_off(unknown, ("list", 0), ("announce", 0))


async def test_switched_off_while_a_pod_is_planned(world):
    """The plan was made with steering on."""
    planner = world.steerer.turns.planner
    plan = planner.plan

    async def planned(*args, **kwargs):
        turn = await plan(*args, **kwargs)
        if world.settings.on:
            assert turn.steers
            world.reload(on=False)
        return turn

    planner.plan = planned
    await withholds_nothing_once_off(world, ("announce", 0))


async def withholds_nothing_once_off(world, *steps):
    sent = published_from_now(world)
    await world.play(*steps)
    assert not world.settings.on
    assert not [withheld for on, withheld in sent if withheld and not on]
    assert world.requests[-1].result().reason == "steering-off"


async def test_switched_on_while_the_configuration_is_asked_for(unknown):
    """Nothing else has to happen for it to be decided on."""
    find = unknown.find
    unknown.reload(on=False)

    async def found():
        unknown.reload(on=True)
        return await find()

    unknown.find = found
    await unknown.steerer.review()
    assert unknown.reasons == {"gate-in-use"}


async def test_a_failure_is_not_over_because_an_older_list_was_taken(world):
    go = delivery_held_up(world)
    request = world.announce(GPU)
    await world.settle()
    assert (world.withheld, request.done()) == ({GPU: 1}, False)
    assert world.steerer.lost_alignment(GPU)
    go.set()
    assert (await request).reason == "failed"
    await world.play(("admit", 0), ("wait", 2), ("list", 0))
    assert world.log.events("steering works again") == []


async def test_a_failure_is_not_over_because_its_own_pod_was_steered(world):
    """The list that follows the pod's Allocate call is not taken."""
    await world.play(("announce", 0), ("stuck", 0), ("admit", 0), ("wait", 2), ("list", 0))
    assert not world.steerer.turns._shell.queue.has_pods
    assert (len(world.log.troubles), world.log.events("steering works again")) == (1, [])


async def test_an_allocate_that_is_given_up_leaves_true_topology(world):
    """The list for the next pod may have been sent only in part."""
    await world.play(("announce", 0), ("announce", 0), ("announce", 0), ("admit", 0))
    (name, _), device = world.allowed[0], world.chosen(GPU)
    world.begin_admission(name, GPU, device)
    delivery_held_up(world)
    call = asyncio.create_task(world.steerer.deliver_next(GPU, {device}))
    await world.settle()
    assert (world.withheld, call.done()) == ({GPU: 1}, False)
    call.cancel()
    await asyncio.wait({call})
    assert call.cancelled()
    assert (world.withheld, world.reasons) == ({}, {"admission-under-way"})


async def test_devices_of_an_admission_that_failed_may_be_free(world):
    """It fails just after our answer, for another plugin's resource. No plan may rest upon its devices."""
    await world.admit("p", VF, DEVICES[VF][0].id)
    del world.pods["p"]
    await world.play(("wait", 2), ("list", 0), ("wait", 2), ("list", 0), ("announce", 0))
    assert (world.withheld, world.requests[-1].result().reason) == ({}, "state-unknown")
    await world.play(("admit", 0), *AT_REST, *AT_REST)
    (refusal,) = world.steerer.status.decision.refusals
    assert refusal.what == f"the kubelet may hold 1 {VF} for a container that PodResources does not show"
    await world.play(("wait", 4), *AT_REST, ("announce", 0))
    assert world.withheld == {GPU: 1}, "it is as if nothing had been"


async def test_a_checkpoint_that_cannot_be_read_in_time_is_waited_for():
    """After a boot: the pods that hold devices are not listed yet, and must find their topology."""
    world = World()
    held = frozenset(one.id for one in DEVICES[GPU][:1])
    refresh, slow = world.checkpoint.refresh, [True]

    async def refreshed():
        if slow:
            raise TimeoutError
        return await refresh()

    world.checkpoint.refresh = refreshed
    world.checkpoint.written = {GPU: held}
    block = DeviceBlock(VF, (DEVICES[VF][0].id,))
    world.pods["other"] = PodUse("default", "other", (ContainerUse("c", (block,)),))
    for _ in range(4):
        await world.step("list", 0)
        await world.step("wait", 3)
    assert world.reasons == {"kubelet-just-started"}
    slow.clear()
    await world.step("list", 0)
    assert world.reasons == {"kubelet-just-started"}
    world.pods["held"] = PodUse("default", "held", (ContainerUse("c", (DeviceBlock(GPU, tuple(held)),)),))
    for _ in range(8):
        await world.step("list", 0)
        await world.step("wait", 3)
    assert "kubelet-just-started" not in world.reasons


async def test_a_list_that_comes_while_the_checkpoint_is_read(world):
    """It shows that a pod with another plugin's device has gone; the checkpoint was written before."""
    vendor, refresh = "vendor.com/x", world.checkpoint.refresh
    world.pods["v"] = PodUse("default", "v", (ContainerUse("c", (DeviceBlock(vendor, ("x0",)),)),))
    await world.step("list", 0)

    async def refreshed():
        changed = await refresh()
        if world.pods.pop("v", None):
            await world.live(timeout_seconds=1)
        return changed

    world.checkpoint.refresh = refreshed
    world.checkpoint.written = {vendor: frozenset(("x0",))}
    await world.steerer.review()
    assert world.node_state.now.unlisted == {}


async def test_resources_that_a_reload_changes_during_an_allocate(world):
    """The next pod's plan was made for the resources that were in service before."""
    await world.play(("announce", 0), ("announce", 0), ("announce", 0), ("admit", 0))
    go = delivery_held_up(world)
    call = asyncio.create_task(world.admit(world.allowed[0][0], GPU, world.chosen(GPU)))
    await world.settle()
    assert world.withheld == {GPU: 1}
    del world.published[VF]
    world.reload()
    go.set()
    await call
    assert (world.withheld, world.log.troubles) == ({}, [])
