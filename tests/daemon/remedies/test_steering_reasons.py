"""``doctor``, ``nodes`` and ``assess`` report exactly the reasons for not steering that have a remedy."""

import pytest
from daemon_site import GPU, SOURCES, until
from described_node import described_node
from numaplace.core.model.names import MARKER
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.steering.remedies import REMEDIES
from numaplace.core.steering.turn import MAX_CONTAINERS
from numaplace.daemon.features.steering.turns.contradiction import Contradiction
from numaplace.daemon.features.steering.turns.turns import Turns

MARKED = {GPU: 1, MARKER: 1}
SPREAD = {"kubelet": {"topologyManagerPolicy": "single-numa-node"}, "config": {"strategy": "least-allocated"}}
WITH_OWN_EVIDENCE = {Reason.OFF, Reason.HELD_OFF, Reason.CONTRADICTED}
"""``doctor`` does not find these in the list of reasons, but in the settings and in other fields."""


async def assert_reported(node, remedy, *, for_pod=False):
    """All three commands report a reason with this remedy. Without a remedy, none reports anything."""
    advice = [one["advice"] for one in (await node.warnings()).values()]
    (listed,) = (await node.document("nodes"))["nodes"]
    assessed = " ".join((await node.text("assess")).split())
    if not remedy:
        assert (advice, listed["off"], listed["unsteered"]) == ([], [], [])
        assert "change nothing" in assessed
        return
    assert len(advice) == 1, advice
    assert remedy in advice[0]
    assert [one["part"] for one in listed["off"]] == ([] if for_pod else ["steering"])
    (why,) = (*listed["unsteered"], *(one["why"] for one in listed["off"]))
    assert "the goal does not reach all pods" in assessed
    assert why in assessed


def test_each_reason_has_a_row():
    assert REMEDIES.keys() == set(Reason)


async def test_each_reason_for_the_node(root, monkeypatch):
    # doctor has better advice, because it knows that the kubelet's configuration can be read.
    refined = {Reason.POLICY_UNKNOWN: "restart the kubelet"}
    async with described_node(root, SPREAD) as node:
        with_remedy = {reason for reason, remedy in REMEDIES.items() if remedy.for_node}
        for reason in (*sorted(with_remedy - WITH_OWN_EVIDENCE), Reason.UNSAFE, Reason.UNANNOUNCED):
            refusal = Refusal(reason, what="of this test")
            monkeypatch.setattr(Turns, "refusal_at_rest", lambda *_, refusal=refusal, **__: refusal)
            await node.served.steerer.review()
            await assert_reported(node, refined.get(reason, REMEDIES[reason].for_node))


async def test_each_reason_for_a_pod(root):
    async with described_node(root, SPREAD, {"pods": {"first": MARKED}}) as node:
        context, unsteered = node.served.steerer.context, node.served.steerer.turns.report.unsteered
        pod = context.specs.pods["default", "first"]
        with_remedy = {reason for reason, remedy in REMEDIES.items() if remedy.for_pod}
        # A missing marker follows from the pod's spec, and not from its turn: test_unmarked_pods.py.
        for reason in (*sorted(with_remedy - {Reason.NOTHING_STEERABLE}), Reason.UNSAFE, Reason.OUT_OF_TIME):
            unsteered.admitted(pod, None, context.snapshot)
            unsteered.admitted(pod, Refusal(reason, mask=0b10, what="of this test"), context.snapshot)
            await assert_reported(node, REMEDIES[reason].for_pod, for_pod=True)


async def test_a_pod_that_has_opted_out_gets_neither_a_warning_nor_an_event(root):
    crowded = {GPU: 1, "others": [{}] * MAX_CONTAINERS}
    changes = {"pods": {"quiet": crowded, "named": crowded}, "optedOut": ["quiet"]}
    async with described_node(root, SPREAD, changes) as node:

        def told():
            events = [*node.api.events.values()]
            return [one["involvedObject"]["name"] for one in events if one["reason"] == "NUMANotSteered"]

        assert await until(told) == ["named"]
        assert [one["detail"] for one in (await node.warnings()).values()] == ["default/named"]


async def test_steering_that_is_switched_off(root):
    async with described_node(root, SPREAD, {"config": {"steering": {"mode": "off"}}}) as node:
        await assert_reported(node, "mode: auto")


async def test_a_daemon_without_the_gate(root):
    own = {"gate": None, "resources": [{"name": GPU, **SOURCES[GPU]}]}
    async with described_node(root, SPREAD, {"plugins": {GPU: None}, "config": own}) as node:
        assert REMEDIES[Reason.NO_GATE].for_node in (await node.warnings())["steering no-gate"]["advice"]
        (listed,) = (await node.document("nodes"))["nodes"]
        assert [one["part"] for one in listed["off"]] == ["steering"]
        assert "--set goal=spread" in await node.text("assess")


async def test_an_open_circuit_breaker(root):
    async with described_node(root, SPREAD) as node:
        node.served.steerer.suspension.trip(("default", "p"))
        await node.served.steerer.review()
        await assert_reported(node, REMEDIES[Reason.HELD_OFF].for_node)


async def test_a_contradicted_model(root, monkeypatch):
    async with described_node(root, SPREAD) as node:
        monkeypatch.setattr(Contradiction, "check", lambda _: "the kubelet admitted pod default/p")
        await assert_reported(node, REMEDIES[Reason.CONTRADICTED].for_node)


async def test_a_state_that_stays_unknown_is_reported_before_any_turn(root):
    """The kubelet's checkpoint has a GPU that PodResources does not list, and no pod explains that."""
    async with described_node(root, SPREAD, {"pods": {"first": MARKED}}) as node:
        context = node.served.steerer.context
        unlisted = {GPU: frozenset({max(node.kubelet.allocatable(GPU))})}
        context.node.written(unlisted, since=context.state)
        await until(lambda: "may hold" in str(node.served.steering_status.decision))
        await assert_reported(node, REMEDIES[Reason.STATE_UNKNOWN].for_node)


@pytest.mark.parametrize("forgets_turns", [False, True], ids=["after the turns", "after a restart"])
async def test_pods_that_an_init_container_places_are_named_while_they_run(root, forgets_turns):
    copying = MARKED | {"init": {GPU: 1}}
    async with described_node(root, SPREAD, {"pods": {"first": copying, "second": copying}}) as node:
        if forgets_turns:
            await node.forget_turns()
        # The kubelet's choice for the first pod was also the strategy's, which only its turn shows.
        expected = "default/first, default/second" if forgets_turns else "default/second"
        assert (await node.warnings())["steering placed-by-init-container"]["detail"] == expected
        await until(lambda: any(one["reason"] == "NUMANotSteered" for one in [*node.api.events.values()]))
        (event,) = (one for one in node.api.events.values() if one["reason"] == "NUMANotSteered")
        assert event["involvedObject"]["name"] == "second"
        assert "init container init by itself, not on NUMA 1" in event["message"]
        assert "drain the node, and then set the kubelet's topologyManagerScope: pod" in event["message"]
        for name in ("first", "second"):
            await node.delete(name)
        assert await node.warnings() == {}


@pytest.mark.parametrize(
    ("gpus", "goal", "warns"),
    [
        pytest.param(2, "least-allocated", True, id="one NUMA node could hold the pod"),
        pytest.param(3, "least-allocated", False, id="the pod is larger than a NUMA node"),
        pytest.param(2, "most-allocated", False, id="packing keeps it together"),
    ],
)
async def test_separated_containers_are_reported_if_the_scope_pod_would_help(root, gpus, goal, warns):
    container = {GPU: gpus, MARKER: 1}
    changes = {"config": {"strategy": goal}, "pods": {"two": container | {"others": [container]}}}
    async with described_node(root, SPREAD, changes) as node:
        assert list(await node.warnings()) == ["steering pods-separated"] * warns
