"""When a pod's holdings are released."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from numaplace.core.model.pod import Container, Pod
from numaplace.core.model.podresources import ContainerUse, DeviceBlock, PodUse
from numaplace.daemon.features.pinning.pod_lives import ADMISSION_SECONDS, PodLives

STOPPED, RUNNING, WAITING = ("default", "stopped"), ("default", "running"), ("default", "waiting")
GPU = "nvidia.com/gpu"


def listing(*pods):
    return SimpleNamespace(entries=dict.fromkeys(pods, ()), taken_at_seconds=1.0)


def test_a_sandbox_that_stops_while_the_kubelet_starts_releases_nothing():
    sandbox = SimpleNamespace(id="s", uid="uid", namespace="default", name="stopped", annotations={})
    specs = SimpleNamespace(pods={STOPPED: SimpleNamespace(uid="uid")})
    running = SimpleNamespace(started_pods={"other": RUNNING})
    lives = PodLives(lambda: 0.0)
    lives.runs_in(sandbox)
    lives.stopped(sandbox)
    lists = (listing(STOPPED, RUNNING), listing(), listing(STOPPED, RUNNING), listing(RUNNING))
    ended = [lives.take_ended(running, listed, lambda: specs) for listed in lists]
    assert ended == [set(), set(), set(), {"uid"}]


@pytest.mark.parametrize("order", [("old", "new"), ("new", "old")])
def test_a_force_deleted_pod_does_not_end_its_successor(order):
    """The successor's container has crashed, and waits for its restart."""
    specs = SimpleNamespace(pods={STOPPED: SimpleNamespace(uid="new")})
    lives = PodLives(lambda: 0.0)
    for uid in order:
        lives.runs_in(SimpleNamespace(id=uid, uid=uid, namespace="default", name="stopped", annotations={}))
    running = SimpleNamespace(started_pods={"old": STOPPED})
    assert lives.take_ended(running, listing(STOPPED), lambda: specs) == set()
    running.started_pods = {}
    lives.stopped(SimpleNamespace(id="old", uid="old"))
    assert lives.take_ended(running, listing(STOPPED), lambda: specs) == {"old"}


def test_an_outdated_spec_does_not_keep_a_replaced_pod():
    specs = SimpleNamespace(pods={STOPPED: SimpleNamespace(uid="old")})
    lives = PodLives(lambda: 0.0)
    for uid in ("old", "new"):
        lives.runs_in(SimpleNamespace(id=uid, uid=uid, namespace="default", name="stopped", annotations={}))
    lives.stopped(SimpleNamespace(id="old", uid="old"))
    assert lives.take_ended(SimpleNamespace(started_pods={}), listing(STOPPED), lambda: specs) == {"old"}


def planned_pod_has_ended(*lists, spec=None):
    """Return for each pair of a List's time and entries whether the pod has ended by then."""
    specs = SimpleNamespace(pods={WAITING: spec} if spec else {})
    running = SimpleNamespace(started_pods={"other": RUNNING})
    lives = PodLives(lambda: 0.0)
    lives.planned("uid", WAITING)
    listings = (SimpleNamespace(entries=entries, taken_at_seconds=seconds) for seconds, entries in lists)
    return [bool(lives.take_ended(running, listed, lambda: specs)) for listed in listings]


def with_devices(*devices):
    return {RUNNING: (), WAITING: (PodUse(*WAITING, (ContainerUse("main", devices),)),)}


def spec_with(**init_limits):
    return Pod("uid", *WAITING, (Container("main", {}, {}),), (Container("init", {}, init_limits),))


@pytest.mark.parametrize("spec", [None, spec_with(cpu=1)], ids=["no spec", "outdated spec"])
def test_a_planned_pod_lasts_as_long_as_its_devices(spec):
    """Kubelets before 1.34 keep a rejected pod in the List, but without devices."""
    lists = (1, with_devices()), (3600, with_devices(DeviceBlock(GPU, ("0",)))), (3601, with_devices())
    assert planned_pod_has_ended(*lists, spec=spec) == [False, False, True]


def test_a_planned_pod_may_have_devices_that_only_its_init_container_requests():
    lists = (3600, with_devices()), (3601, {RUNNING: ()})
    assert planned_pod_has_ended(*lists, spec=spec_with(**{GPU: 1})) == [False, True]


def test_a_planned_pod_outlasts_the_list_of_a_starting_kubelet():
    assert planned_pod_has_ended((1, with_devices()), (2, {}), (3, {RUNNING: ()})) == [False, False, True]


def test_a_force_deleted_pod_that_cannot_be_killed_keeps_a_deleted_planned_pod_for_two_minutes():
    lists = (1, with_devices()), (1000, {}), (1120, {}), (1121, {})
    assert planned_pod_has_ended(*lists) == [False, False, False, True]


def test_a_planned_pod_without_devices_lasts_as_long_as_an_admission_may_take():
    lists = (ADMISSION_SECONDS, with_devices()), (ADMISSION_SECONDS + 1, with_devices())
    assert planned_pod_has_ended(*lists) == [False, True]


def test_the_init_container_of_a_later_pod_of_that_name_keeps_no_planned_pod():
    later = replace(spec_with(**{GPU: 1}), uid="later")
    assert planned_pod_has_ended((3600, with_devices()), spec=later) == [True]


def test_one_container_with_devices_keeps_a_planned_pod():
    containers = ContainerUse("plain"), ContainerUse("main", (DeviceBlock(GPU, ("0",)),))
    assert planned_pod_has_ended((3600, {WAITING: (PodUse(*WAITING, containers),)})) == [False]
    assert planned_pod_has_ended((3600, with_devices()), spec=spec_with(cpu=1, **{GPU: 1})) == [False]
