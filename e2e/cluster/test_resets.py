"""Pending pods arrive in one burst after a boot or an upgrade, while the daemon's network comes up late."""

import contextlib
import random
import time

import pytest
from cluster.builds import built
from cluster.fit_chart import INJECT, admitted, policies
from cluster.gated import MARKER, PODS, gated_cluster, setting
from cluster.late_node import LateNode, late_worker
from harness.pods import Pod
from numaplace.core.model.marker import SPARED

RESETS, REPLICAS = int(setting("RESETS", "3")), 24
KUBELETS = ("kubelet", "older_kubelet")
POOL = "intel.com/pool_0"
DPDK = {"cpu": 2, "memory": "128Mi", POOL: 1}
DATABASE = {"cpu": 4, "memory": "128Mi", MARKER: 1}
EVEN = ([12, 12], [13, 11], [11, 13])

pytestmark = pytest.mark.timeout(300 * RESETS)


@pytest.fixture(scope="module")
def gated_session():
    with gated_cluster(built("scratch"), workers=[late_worker(built(one)) for one in KUBELETS]) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def nodes(gated_session):
    with contextlib.ExitStack() as stack:
        yield {
            kubelet: stack.enter_context(contextlib.closing(LateNode(gated_session, worker)))
            for kubelet, worker in zip(KUBELETS, gated_session.workers, strict=True)
        }


@pytest.fixture
def node(nodes, gated):
    return nodes["kubelet"]


@pytest.fixture(params=KUBELETS)
def each_node(request, nodes, gated):
    return nodes[request.param]


def test_the_kubelet_alone_fills_the_first_numa_node(node):
    node.deploy(DPDK, replicas=REPLICAS)
    assert node.pods_by_numa_node(REPLICAS) == [REPLICAS, 0]


def test_the_replacements_of_dpdk_pods_are_spread_whenever_their_plugin_starts(node):
    chance, ends = random.Random(int(setting("SEED", "1"))), []
    node.deploy(DPDK | {MARKER: 1}, replicas=REPLICAS)
    assert node.pods_by_numa_node(REPLICAS) in EVEN
    for _ in range(RESETS):
        node.reset()
        with node.late_api_server():
            node.worker.daemon.start()
            time.sleep(chance.uniform(0, 15))
            node.start_plugin()
            ends.append(node.pods_by_numa_node(REPLICAS))
    assert all(one in EVEN for one in ends), ends


def test_a_cordon_until_the_daemon_is_ready_lets_a_late_daemon_choose_all_devices(gated, node):
    """The advice of docs/production.md, for pods without the marker, which do not wait for the daemon."""
    node.deploy(DPDK, replicas=REPLICAS)
    node.pods_by_numa_node(REPLICAS)
    gated.kubectl("cordon", node.worker.name)
    node.reset()
    node.start_plugin()
    gated.wait(lambda: node.offers(POOL), "the node to offer VFs")
    with node.late_api_server():
        node.start_daemon()
        gated.kubectl("uncordon", node.worker.name)
        node.pods_by_numa_node(REPLICAS)
    assert node.worker.metric("decisions_total").total() == REPLICAS


@pytest.mark.parametrize("late", ["certificate", "api_server"])
def test_databases_are_spread_after_a_boot(each_node, late):
    node, ends = each_node, []
    node.deploy(DATABASE, replicas=8)
    node.pods_by_numa_node(8)
    for _ in range(RESETS):
        node.reset(as_new=late == "certificate")
        node.start_plugin()
        with node.late_certificate() if late == "certificate" else node.late_api_server():
            node.worker.daemon.start()
            ends.append(node.pods_by_numa_node(8))
    assert ends == [[4, 4]] * RESETS


def test_databases_are_spread_after_an_upgrade_whose_new_daemon_is_late(gated, each_node):
    node, ends, rejections = each_node, [], len(each_node.worker.rejections())
    for _ in range(RESETS):
        with node.late_api_server():
            node.upgrade()
            node.deploy(DATABASE, replicas=8)
            ends.append(node.pods_by_numa_node(8))
        gated.clear()
    assert (ends, node.worker.rejections()[rejections:]) == ([[4, 4]] * RESETS, [])


def test_databases_are_spread_if_the_node_is_uncordoned_straight_after_the_kubelets_restart(gated, each_node):
    """The Node still offers the marker, so the scheduler binds the pending pods at once."""
    node, ends, rejections = each_node, [], len(each_node.worker.rejections())
    for _ in range(RESETS):
        node.deploy(DATABASE, replicas=8)
        node.pods_by_numa_node(8)
        gated.kubectl("cordon", node.worker.name)
        gated.api.delete(PODS)
        gated.wait(lambda: gated.phases() == {"Pending": 8}, "the replacements", detail=gated.phases)
        node.worker.kubelet.restart_with({})
        gated.kubectl("uncordon", node.worker.name)
        ends.append(node.pods_by_numa_node(8))
        gated.clear()
    assert (ends, node.worker.rejections()[rejections:]) == ([[4, 4]] * RESETS, [])


@pytest.mark.parametrize("program", ["daemon", "kubelet"])
def test_after_a_restart_of_one_program_the_marker_does_not_wait_for_the_network(gated, each_node, program):
    """The Node may still offer the marker, so a delay would get the pods rejected."""
    node, worker = each_node, each_node.worker
    rejections = len(worker.rejections())
    with node.no_api_server():
        if program == "daemon":
            worker.daemon.terminate()
            gated.wait(lambda: not worker.shown_devices().get(MARKER), "the kubelet to notice the exit")
            worker.daemon.start()
        else:
            worker.kubelet.restart_with({})
        gated.wait(lambda: worker.shown_devices().get(MARKER), "the marker", detail=worker.daemon.tail)
        node.deploy(DATABASE, replicas=8)
        node.pods_by_numa_node(8)
    assert worker.rejections()[rejections:] == []
    worker.daemon.wait_ready()


@contextlib.contextmanager
def labelled_default_namespace(cluster, *, by_webhook):
    path, probe = "/api/v1/namespaces/default", Pod.of("probe", {"cpu": 1, "memory": "1Gi"}).manifest()
    with policies(cluster, "spread", by_webhook=by_webhook):
        cluster.api.patch(path, {"metadata": {"labels": INJECT}})
        try:
            cluster.wait(lambda: MARKER in str(admitted(cluster, probe)), "the marker")
            yield
        finally:
            cluster.api.patch(path, {"metadata": {"labels": dict.fromkeys(INJECT)}})


def stateful_set_with_data(cluster, node, name, limits):
    """Return the pod of a new StatefulSet, and a file in its only volume, an emptyDir."""
    spec, labels = Pod.of(name, limits).manifest()["spec"], {"app": name}
    spec["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    spec["volumes"] = [{"name": "data", "emptyDir": {}}]
    spec["nodeSelector"] = {"kubernetes.io/hostname": node.worker.name}
    body = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}}
    running = cluster.phases()["Running"]
    cluster.api.create(
        "/apis/apps/v1/namespaces/default/statefulsets", {"metadata": {"name": name}, "spec": body}
    )
    cluster.wait_running(running + 1)
    pod = cluster.pods()[f"{name}-0"]
    file = node.empty_dir(pod, "data") / "rows"
    file.write_text("the only copy")
    return pod, file


@pytest.mark.parametrize(("kubelet", "by_webhook"), [("kubelet", False), ("older_kubelet", True)])
def test_a_labelled_namespaces_stateful_set_keeps_its_only_data(gated, nodes, kubelet, by_webhook):
    """Its twin has the marker in its manifest, and shows what the label would otherwise cost."""
    node = nodes[kubelet]
    with labelled_default_namespace(gated, by_webhook=by_webhook):
        _, twins_file = stateful_set_with_data(gated, node, "twin", DATABASE)
        pod, file = stateful_set_with_data(gated, node, "kept", {"cpu": 4, "memory": "128Mi"})
        events = (
            f"/api/v1/namespaces/default/events?fieldSelector=involvedObject.uid={pod['metadata']['uid']}"
        )
        gated.wait(lambda: any(SPARED in one["message"] for one in gated.api.items(events)), "the Event")
        assert SPARED in gated.plugin("doctor", node.worker.name, "-o", "json").stdout

        node.boot()
        try:
            gated.wait(lambda: not twins_file.exists(), "the kubelet to delete the twin's data")
            gated.wait(lambda: "kept-0" in node.worker.runtime.all_running(), "the pod to run again")
            assert gated.pods()["kept-0"]["metadata"]["uid"] == pod["metadata"]["uid"]
            assert file.read_text() == "the only copy"
        finally:
            node.start_plugin()
            node.start_daemon()
