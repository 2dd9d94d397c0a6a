"""One value for all that is known of the node."""

from itertools import permutations

import pytest
from numaplace.core.model.device import Device
from numaplace.core.model.observation import Observation
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.attribution import NO_SPECS
from numaplace.core.state.node_state import NodeState
from numaplace.core.state.requester import Requester

GPU = "example.com/gpu"
DEVICES = [Device(f"g{number}", (number // 2,)) for number in range(4)]
START = NodeState(NumaTopology((0, 1))).with_devices(GPU, DEVICES)


def pod(name, *ids):
    blocks = (DeviceBlock(GPU, ids),) if ids else ()
    return PodUse("default", name, (ContainerUse("main", blocks),))


def see(state, *pods, at=1.0, devices=()):
    return state.observed(Observation(pods, Allocatable(devices=devices), at))


def attributed(state):
    return state.attribute_preference(GPU, 1, specs=NO_SPECS)


def requester_of(state, attribution):
    return state.requester(GPU, 1, attribution=attribution, snapshot=state.snapshot())


def test_nothing_is_in_use_before_the_first_list():
    assert START.snapshot() is None
    assert requester_of(START, attributed(START)) == Requester()


def test_an_attribution_changes_nothing():
    state = see(START, pod("a"))
    assert attributed(state).pod_key == ("default", "a")
    assert attributed(state) == attributed(state)


def test_without_an_attribution_nothing_is_known_of_the_container():
    nic = DeviceBlock("example.com/nic", ("n0",))
    state = see(START, PodUse("default", "a", (ContainerUse("main", (nic,)),)))
    assert requester_of(state, attributed(state)).allocated == {"example.com/nic": {"n0"}}
    assert requester_of(state, None) == Requester()


@pytest.mark.parametrize(("has_nic", "rest"), [(False, {"example.com/nic": 1}), (True, {})])
def test_a_usual_companion_that_the_container_has_is_not_expected_again(has_nic, rest):
    nics = [DeviceBlock("example.com/nic", (f"n{number}",)) for number in range(2)]
    earlier = PodUse("default", "a", (ContainerUse("main", (DeviceBlock(GPU, ("g0",)), nics[0])),))
    asking = PodUse("default", "b", (ContainerUse("main", (nics[1],) if has_nic else ()),))
    state = see(see(START, earlier), earlier, asking, at=2.0)
    assert requester_of(state, attributed(state)).pending == rest


def test_an_answer_says_whose_the_grant_is_and_since_when_a_list_shows_it():
    state = see(START, pod("a"), at=1.0)
    attribution = attributed(state)
    state = state.preferred(GPU, ("g0",), attribution=attribution, called_at_seconds=0.9, now_seconds=1.1)
    first = state.granted(GPU, ("g0",), now_seconds=1.2)
    assert (first.ledger.latest.pod, first.ledger.latest.shown_since_seconds) == (("default", "a"), 0.9)
    others = [
        first.granted(GPU, ("g0",), now_seconds=1.3),
        state.granted(GPU, ("g1",), now_seconds=1.3),
        state.kubelet_lost(now_seconds=1.2).granted(GPU, ("g0",), now_seconds=1.3),
    ]
    for other in others:
        assert (other.ledger.latest.pod, other.ledger.latest.shown_since_seconds) == (None, 1.3)


def test_the_checkpoint_does_not_keep_the_grant_of_a_pod_that_ended_before_any_list_showed_it():
    state = see(START, pod("a"), at=1.0)
    attribution = attributed(state)
    state = state.preferred(GPU, ("g0",), attribution=attribution, called_at_seconds=0.9, now_seconds=1.1)
    state = state.granted(GPU, ("g0",), now_seconds=1.2)
    state = state.written({GPU: frozenset({"g0"})}, since=state)
    assert see(state, pod("a"), at=2.0).unlisted_or_in_flight() == {GPU: {"g0"}}
    assert see(state, at=2.0).unlisted_or_in_flight() == {}


def test_a_resource_that_goes_takes_its_devices_with_it():
    """Another one may have them; nothing of them is counted."""
    state = see(START, pod("a"))
    assert state.owners(but="example.com/other") == {device.id: GPU for device in DEVICES}
    state = state.with_devices(GPU, None)
    assert state.owners(but="example.com/other") == {}
    assert GPU not in state.snapshot().resources


def version_after(change):
    before = see(START, pod("a"), at=1.0)
    after = change(before)
    return after.version != before.version


@pytest.mark.parametrize(
    ("change", "differs"),
    [
        (lambda state: see(state, pod("a"), at=2.0), False),
        (lambda state: see(state, pod("a", "g0"), at=2.0), True),
        (lambda state: see(state, at=2.0), True),
        (lambda state: see(state, pod("a"), at=2.0, devices=(DeviceBlock("x", ("x0",), (0,)),)), True),
        (lambda state: state.granted(GPU, ("g0",), now_seconds=2.0), True),
        (lambda state: state.with_devices(GPU, DEVICES[:1]), True),
        (lambda state: state.kubelet_lost(now_seconds=2.0), False),
    ],
)
def test_the_version_differs_if_a_snapshot_may(change, differs):
    assert version_after(change) is differs


def test_versions_differ_however_short_lived_the_answers_of_the_kubelet_were():
    state, versions = START, []
    for number in range(30):
        state = see(state, devices=(DeviceBlock("vendor.com/x", (f"x{number}",), (0,)),))
        versions.append(state.version)
    assert all(one != other for one, other in permutations(versions, 2))


def test_a_value_keeps_its_own_snapshot():
    before = see(START, pod("a"))
    one, other = (before.granted(GPU, (gpu,), now_seconds=2.0) for gpu in ("g0", "g1"))
    assert [state.in_use(GPU) for state in (before, one, other)] == [set(), {"g0"}, {"g1"}]
    assert before.snapshot() is before.snapshot()


def test_another_kubelet_admits_all_pods_again():
    state = see(see(START, pod("a"), at=1.0), pod("a"), pod("b"), at=2.0)
    assert state.complete == {("default", "a")}
    state = state.kubelet_restarted(now_seconds=3.0)
    assert state.complete == set()
    again = see(state, pod("a"), at=4.0)
    assert again.complete == set()
    assert again.changing_pods == {("default", "a")}


def test_what_another_kubelet_no_longer_lists_changes_the_version_and_has_been_freed():
    """Even if it lists nothing at all."""
    state = see(START, pod("a", "g0"), at=1.0)
    after = see(state.kubelet_restarted(now_seconds=2.0), at=3.0)
    assert after.in_use(GPU) == set()
    assert after.version != state.version
    assert after.ledger.freed_at(GPU) == {"g0": 3.0}


def test_what_another_kubelet_does_not_list_yet_may_be_held():
    state = see(START, pod("a", "g0"), at=1.0)
    state = state.written({GPU: frozenset(("g0",))}, since=state)
    state = state.kubelet_restarted(now_seconds=2.0)
    assert see(state, at=3.0).unlisted == {GPU: {"g0"}}


@pytest.mark.parametrize("checkpoint", [{}, {GPU: frozenset(("g0",))}], ids=["lost", "recorded"])
def test_only_the_checkpoint_keeps_a_grant_to_a_killed_kubelet(checkpoint):
    state = see(START, at=1.0).granted(GPU, ("g0",), now_seconds=2.0)
    assert see(state, at=3.0).unlisted_or_in_flight() == {GPU: {"g0"}}
    state = state.written(checkpoint, since=state).kubelet_restarted(now_seconds=3.0)
    assert see(state, at=4.0).unlisted_or_in_flight() == checkpoint


def test_a_decision_made_for_a_kubelet_that_has_gone_breaks_nothing():
    """Its answer comes between the start of the next kubelet and its first, empty List."""
    state = see(START, pod("a"), pod("b", "g0"), at=1.0)
    attribution = attributed(see(state, pod("a"), pod("b", "g0"), pod("c"), at=2.0))
    state = state.kubelet_restarted(now_seconds=3.0)
    state = state.preferred(GPU, ("g1",), attribution=attribution, called_at_seconds=1.5, now_seconds=3.0)
    assert see(state, at=4.0).complete == set()
