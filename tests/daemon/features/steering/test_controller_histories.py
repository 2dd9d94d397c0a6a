"""Whatever happens in whatever order: no exception, and nothing withheld without knowing the state."""

import asyncio

from effort import examples
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st
from numaplace.adapters.kubelet.config.model import KnownKubelet
from steering_world import AT_REST, GPU, ONE_GPU_USED, World, plans_on_the_loop  # noqa: F401

USUAL = ("announce", "announce", "announce", "admit", "admit", "list", "wait")
RARE = ("bypass", "pod", "delete", "refused", "lost", "returned", "reset", "away", "stuck", "unknown")
STEPS = st.tuples(st.sampled_from((*USUAL, *RARE, "off", "gate")), st.integers(0, 29))


@settings(max_examples=examples(80), suppress_health_check=list(HealthCheck))
@example([("unknown", 0), *AT_REST, ("announce", 0)])
@example([("announce", 0), ("away", 0), ("wait", 4)])
@given(st.lists(STEPS, max_size=25))
def test_any_history(steps):
    async def play():
        async with World() as world:
            await world.play(*ONE_GPU_USED, *steps)
        assert not [line for line in world.log.lines if line["exc"]]

    asyncio.run(play())


async def test_the_history_of_a_plain_day_steers():
    async with World() as world:
        await world.play(*ONE_GPU_USED, ("announce", 0))
        assert world.withheld == {GPU: 1}
        await world.play(("admit", 0))
        assert world.withheld == {}


async def test_a_controller_that_stops_during_a_turn_leaves_true_topology():
    async with World() as world:
        await world.play(*ONE_GPU_USED, ("announce", 0))
        running = asyncio.create_task(world.steerer.run())
        await world.settle()
        assert world.withheld == {GPU: 1}
        running.cancel()
        await asyncio.wait([running])
        assert (world.withheld, world.reasons) == ({}, {"state-unknown"})


async def test_after_a_list_that_was_not_taken_the_next_pod_is_steered():
    async with World() as world:
        await world.play(*ONE_GPU_USED, ("stuck", 0), ("announce", 0))
        assert (world.withheld, world.requests[-1].result().reason) == ({}, "failed")
        await world.play(("stuck", 0), ("admit", 0), ("wait", 2), ("list", 0), ("announce", 0))
        assert world.withheld == {GPU: 1}


async def test_a_kubelet_that_starts_while_the_one_before_is_asked_is_no_unknown_one():
    """Its configuration is asked for again; until then that is no reason to tell of."""
    world = World()
    find, lost = world.find, []

    async def find_while_it_restarts():
        if not lost:
            lost.append(world.now)
            world.probe.kubelet_restarted()
            world.steerer.kubelet_lost()
            return KnownKubelet(problem="of the former kubelet")
        return await find()

    world.find = find_while_it_restarts
    await world.step("list", 0)
    assert (len(lost), world.reasons) == (1, {"kubelet-just-started"})
    assert world.probe.known.problem == ""


async def test_a_look_at_the_kubelets_configuration_that_fails_is_repeated_soon():
    """One exception is not a reason to expose everything for a quarter of an hour."""
    world = World()
    find, asked = world.find, []

    async def fail():
        asked.append(world.now)
        raise RuntimeError("on purpose")

    world.find = fail
    for what, number in [("list", 0), ("wait", 2), ("list", 0), ("wait", 3), ("list", 0)]:
        await world.step(what, number)
        (refusal,) = world.steerer.status.decision.refusals
        assert refusal.reason.value == "policy-unknown"
        assert "RuntimeError('on purpose')" in refusal.what
        world.check()
    assert len(asked) == 3
    assert len(world.log.troubles) == 1
    assert 'numaplace_steering_failures_total{reason="error"} 3.0' in world.metrics.render()[0].decode()
    world.find = find
    async with world:
        await world.play(("wait", 3), *ONE_GPU_USED, ("announce", 0))
        assert world.withheld == {GPU: 1}
