"""``doctor`` names the nodes on which a daemon waits for room, and says how to go on."""

import pytest
from api_objects import changed, daemon, daemon_set, item, node
from doubles.kubectl import FakeCluster
from numaplace.doctor.cluster_objects import parse_cluster_objects

OWN_CLASS = {"priority": 1_000_000_000, "preemptionPolicy": "Never"}
CRITICAL = {"priority": 2_000_001_000, "preemptionPolicy": "PreemptLowerPriority"}
DELETE = "kubectl delete pod --namespace numaplace np-full"


def unscheduled(reasons):
    message = f"0/3 nodes are available: {reasons}. preemption: not eligible due to preemptionPolicy=Never."
    return {"conditions": [{"type": "PodScheduled", "status": "False", "message": message}]}


def waiting(on="full", reasons="1 Insufficient cpu", *, cpu="250m", priority=OWN_CLASS):
    made = daemon(None, f"new-{on}", state="pending", generation=2)
    terms = [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [on]}]}]
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}
    made["spec"]["containers"][0]["resources"]["requests"]["cpu"] = cpu
    return changed(
        made, spec={"affinity": {"nodeAffinity": required}, **priority}, status=unscheduled(reasons)
    )


@pytest.mark.parametrize(
    ("reasons", "awaited"),
    [
        ("1 Insufficient cpu", "cpu 250m"),
        ("1 Insufficient cpu, 1 Too many pods, 2 node(s) didn't satisfy plugin(s)", "cpu 250m, pods 1"),
    ],
)
def test_an_upgrade_that_waits_is_only_a_warning(reasons, awaited):
    done = FakeCluster(daemon("full"), waiting(reasons=reasons)).plugin("doctor --all-nodes")
    assert (done.code, "problem" in done.err) == (0, False)
    assert f"node full: pod numaplace/new-full waits for {awaited}\n" in done.err
    assert DELETE in done.err


@pytest.mark.parametrize(("kubelet", "is_advised"), [("v1.36.0", True), ("v1.37.2", False)])
def test_an_old_kubelet_needs_a_restart_of_the_plugin_after_the_deletion(kubelet, is_advised):
    cluster = FakeCluster(daemon("full"), waiting(), node("full", "nvidia.com/gpu=8=8", kubelet=kubelet))
    assert ("restart-plugins full --vendor nvidia" in cluster.plugin("doctor").err) == is_advised


def test_the_old_daemon_is_not_sacrificed_for_a_larger_one():
    said = FakeCluster(daemon("full"), waiting(cpu="500m")).plugin("doctor").err
    assert ("waits for cpu 500m" in said, "kubectl delete" in said) == (True, False)


@pytest.mark.parametrize("others", [[], [daemon("roomy")]], ids=["only node", "beside another"])
def test_a_full_node_without_a_daemon_is_a_problem(others):
    done = FakeCluster(waiting(), *others).plugin("doctor --all-nodes")
    assert (done.code, "have no daemon yet:\n  node full: " in done.err) == (1, True)
    assert "cannot be scheduled" not in done.err


def test_other_nodes_than_the_named_ones_are_left_out():
    done = FakeCluster(waiting(), daemon("roomy")).plugin("doctor roomy")
    assert (done.code, "full" in done.err) == (0, False)


def test_a_class_that_preempts_is_not_said_to_evict_no_pod():
    done = FakeCluster(daemon("full"), waiting(priority=CRITICAL)).plugin("doctor")
    assert (done.code, "cannot be scheduled" in done.err, "evicts no pod" in done.err) == (1, True, False)


@pytest.mark.parametrize(("surge", "is_held"), [("25%", True), (1, True), ("26%", False), (2, False)])
def test_nodes_behind_the_full_ones_are_named(surge, is_held):
    owner = daemon_set(desired=4, updated=1, rolling={"maxSurge": surge})
    pods = daemon("full"), waiting(), daemon("done", generation=2), daemon("a"), daemon("b")
    said = FakeCluster(owner, *pods).plugin("doctor --all-nodes").err
    assert ("wait behind them: a b\n" in said, "maxSurge to 100%" in said) == (is_held, is_held)


def test_many_full_nodes_make_a_short_report():
    said = FakeCluster(*(waiting(f"n{number:03}") for number in range(60))).plugin("doctor --all-nodes").err
    assert (len(said.splitlines()) < 30, "also: n020" in said) == (True, True)


def test_a_gate_that_waits_for_room_is_explained():
    labels = {"app.kubernetes.io/name": "numaplace-gate"}
    gate = item("Pod", "gate", "numaplace", labels, status=unscheduled("3 Insufficient memory"))
    done = FakeCluster(daemon("n1"), gate).plugin("doctor")
    assert (done.code, "starts by itself" in done.err) == (1, True)


@pytest.mark.parametrize("has_returned", [False, True])
def test_evicted_daemons_are_a_problem_only_while_none_runs(has_returned):
    cause = "Pod was rejected: The node had condition: [DiskPressure]. "
    status = {"phase": "Failed", "reason": "Evicted", "message": cause}
    refused = [changed(daemon("n2", f"np-{number}", state="pending"), status=status) for number in range(3)]
    returned = [daemon("n2")] if has_returned else []
    done = FakeCluster(daemon("n1"), *refused, *returned).plugin("doctor --all-nodes")
    assert (done.code, done.err.count("[DiskPressure]")) == ((0, 0) if has_returned else (1, 1))
    assert done.err.count("--field-selector status.phase=Failed") == 1


@pytest.mark.parametrize(
    ("priority", "preempts"), [(OWN_CLASS, False), (CRITICAL, True), (CRITICAL | {"priority": 0}, False)]
)
def test_the_daemon_learns_whether_its_class_preempts(priority, preempts):
    cluster = FakeCluster(changed(daemon("n1"), spec=priority), node("n1"))
    cluster.plugin("doctor")
    objects = parse_cluster_objects("\n".join(cluster.execs[-1].stdin), source="the plugin")
    assert [one.daemon.preempts for one in objects.rollouts] == [preempts]
