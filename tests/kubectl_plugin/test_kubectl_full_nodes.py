"""``doctor`` names the nodes on which an upgrade would evict a pod, and pods that lack room."""

import re

import pytest
from api_objects import changed, daemon, daemon_set, item, node, pod
from doubles.kubectl import FakeCluster

SURGE = {"maxSurge": "25%"}


def with_jobs(name, count, *, limit="4"):
    jobs = [pod(f"job-{name}-{number}", name) for number in range(count)]
    return [node(name, f"pods={limit}={limit}"), *jobs]


def named_by(cluster, command="doctor --all-nodes"):
    done = cluster.plugin(command)
    assert done.code == 0
    return " ".join(re.findall(r"\[upgrade-evicts\]: (.*)", done.err))


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("doctor --all-nodes", "full over"),
        ("doctor --all-nodes --output json", "full over"),
        ("doctor full", "full"),
        ("doctor roomy", ""),
        ("assess", "full over"),
    ],
)
def test_nodes_with_a_daemon_at_their_limit_of_pods_are_named(command, expected):
    cluster = FakeCluster(daemon_set(rolling=SURGE), *map(daemon, ("roomy", "full", "over", "large")))
    cluster.add(*with_jobs("roomy", 2), *with_jobs("full", 3), *with_jobs("over", 4))
    cluster.add(*with_jobs("large", 3, limit="1k"), *with_jobs("without-daemon", 4))
    assert named_by(cluster, command) == expected


def test_the_present_class_does_not_matter_because_the_upgrade_can_replace_it():
    harmless = changed(daemon("n1"), spec={"priority": 1_000_000_000, "preemptionPolicy": "Never"})
    assert named_by(FakeCluster(harmless, daemon_set(rolling=SURGE), *with_jobs("n1", 3))) == "n1"


@pytest.mark.parametrize(
    "rolling", [None, {"maxSurge": 0, "maxUnavailable": 1}], ids=["OnDelete", "no surge"]
)
def test_a_daemon_that_stops_first_evicts_nothing_until_a_goal_is_set(rolling):
    cluster = FakeCluster(daemon("n1"), daemon_set(rolling=rolling), *with_jobs("n1", 3))
    assert (named_by(cluster), named_by(cluster, "assess")) == ("", "n1")


def test_an_unreadable_strategy_is_taken_to_surge():
    cluster = FakeCluster(daemon("n1"), daemon_set(), *with_jobs("n1", 3))
    cluster.forbid("list daemonsets")
    assert named_by(cluster) == "n1"


def test_ended_pods_and_the_second_daemon_of_a_rollout_do_not_count():
    cluster = FakeCluster(daemon("n1"), daemon("n1", "new", generation=2), *with_jobs("n1", 2))
    cluster.add(daemon_set(rolling=SURGE), pod("done", "n1", phase="Succeeded"))
    cluster.add(changed(daemon("n1", "failed"), status={"phase": "Failed"}))
    assert named_by(cluster) == ""
    cluster.add(pod("one-more", "n1"))
    assert named_by(cluster) == "n1"


@pytest.mark.parametrize(
    ("reason", "advice"),
    [
        ("3 Insufficient memory", "starts by itself"),
        ("1 node(s) had untolerated taint(s)", "except those of a node's state"),
    ],
)
def test_a_gate_that_cannot_be_scheduled_is_explained(reason, advice):
    condition = {"type": "PodScheduled", "status": "False", "message": f"0/3 nodes are available: {reason}."}
    labels = {"app.kubernetes.io/name": "numaplace-gate"}
    gate = item("Pod", "gate", "numaplace", labels, status={"conditions": [condition]})
    done = FakeCluster(daemon("n1"), gate).plugin("doctor")
    assert (done.code, advice in done.err) == (1, True)
