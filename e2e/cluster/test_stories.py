"""The five stories of KEP-6007 on real kubelets, with the settings and commands of docs/steering.md.

No manifest has the marker: the namespace's label adds it.
"""

import json
import re
import signal
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from cluster.builds import built
from cluster.bystanders import OPTED_OUT, Bystanders
from cluster.gated import MARKER, NAMESPACE, PODS, Worker, denial_of
from cluster.kep_rule import LEAST, LOWEST_ID, MOST, Machine
from cluster.story_cluster import NUMA_NODES, StoryCluster, allocatable, story_cluster
from docs.stories_page import INSTALL, KUBELET, PAGE, STORIES, section
from harness.hardware import NVIDIA, VF
from harness.pods import Container, Pod, unique

pytestmark = pytest.mark.timeout(600)

Limits = Mapping[str, str | int]
DOCTOR = "kubectl numaplace doctor --all-nodes"
SMALL_PAGES, LARGE_PAGES = "hugepages-2Mi", "hugepages-1Gi"


def limits(cpu: int | str, mib: int, more: Limits | None = None) -> Limits:
    return {"cpu": cpu, "memory": f"{mib}Mi", **(more or {})}


def shape(name: str, *apps: Limits, init: Limits | None = None, sidecar: Limits | None = None) -> Pod:
    containers = (Container(*one) for one in zip(("main", "second"), apps, strict=False))
    inits = [Container("prepare", init, ends=True)] if init else []
    sidecars = [Container("sidecar", sidecar, sidecar=True)] if sidecar else []
    return Pod(name, tuple(containers), (*inits, *sidecars))


LOGGER = limits("100m", 64)
DPDK = shape("dpdk", limits(4, 256, {SMALL_PAGES: "128Mi", VF: 1}), init=limits(1, 64))
RADIO = shape(
    "radio",
    limits(4, 256, {LARGE_PAGES: "1024Mi", VF: 1}),
    limits(2, 128, {SMALL_PAGES: "128Mi"}),
    sidecar=LOGGER,
)
ROUTER = shape("router", limits(2, 128, {VF: 2}), init=limits("100m", 64, {VF: 1}), sidecar=limits(2, 64))
POSTGRES = limits(4, 512, {SMALL_PAGES: "256Mi"})
DATABASE = shape("database", POSTGRES, init=POSTGRES, sidecar=LOGGER)
JOB = shape("job", limits(4, 256), limits(2, 128), init=limits(4, 256), sidecar=LOGGER)
INFERENCE = shape(
    "inference", limits(2, 256, {NVIDIA: 1}), init=limits("100m", 64, {NVIDIA: 1}), sidecar=LOGGER
)


@pytest.fixture(scope="module")
def cluster() -> Iterator[StoryCluster]:
    with story_cluster(built("scratch")) as running:
        yield running


@pytest.fixture(params=["1.37", "1.34"])
def worker(cluster: StoryCluster, request: pytest.FixtureRequest) -> Iterator[Worker]:
    yield cluster.gated.workers[request.param_index]
    cluster.gated.clear()


def on(worker: Worker, pod: Pod) -> dict:
    manifest = pod.manifest()
    manifest["spec"]["nodeSelector"] = {"kubernetes.io/hostname": worker.name}
    return manifest


def homes(worker: Worker) -> dict[str, list[int]]:
    """Return the NUMA nodes of all containers of each pod, from PodResources List."""
    return {pod: worker.numa_nodes_of(*boxes.values()) for pod, boxes in worker.containers().items()}


class Play:
    """A story on one worker. Each new pod must be where the KEP's rule puts it.

    ``alone`` counts the pods that the kubelet alone would have put elsewhere in the same state, and
    ``decided_by_weights`` those that each other string of weights would.
    """

    def __init__(self, cluster: StoryCluster, worker: Worker, number: int, *other_weights: str) -> None:
        self._gated, self._worker, self._story = cluster.gated, worker, STORIES[number]
        self._machine = Machine(allocatable())
        self.alone = 0
        self.decided_by_weights = dict.fromkeys(other_weights, 0)
        cluster.upgrade_to(self._story)

    def create(self, *shapes: Pod) -> list[str]:
        """Create the pods without waiting in between; return their names in the order of their arrival."""
        pods = {pod.name: pod for pod in (replace(one, name=unique(one.name)) for one in shapes)}
        for pod in pods.values():
            self._gated.api.create(PODS, on(self._worker, pod))
        self._gated.wait_running(len(self._machine.pods) + len(pods))
        arrivals = list(dict.fromkeys(self._worker.arrivals(pods)))
        for name in arrivals:
            self._expect(pods[name])
        expected = {name: [numa] for name, (numa, _) in self._machine.pods.items()}
        assert homes(self._worker) == expected, self._gated.metric("bindings_total")
        listed = self._worker.containers()
        assert all(listed[name].keys() == set(pod.lasting_containers) for name, pod in pods.items())
        return arrivals

    def _expect(self, pod: Pod) -> None:
        machine, sign = self._machine, {"pack": MOST, "spread": LEAST}[self._story.goal]
        numa = machine.choice(pod, sign, self._story.weights)
        self.alone += machine.choice(pod, LOWEST_ID) != numa
        for weights in self.decided_by_weights:
            self.decided_by_weights[weights] += machine.choice(pod, sign, weights) != numa
        machine.pods[pod.name] = (numa, pod)

    def delete(self, *names: str) -> None:
        for name in names:
            self._gated.api.delete(f"{PODS}/{name}", grace_seconds=0)
            del self._machine.pods[name]
        self._gated.wait(lambda: homes(self._worker).keys() == self._machine.pods.keys(), "the pods to go")

    def numa_nodes(self, names: list[str]) -> list[int]:
        return [self._machine.pods[name][0] for name in names]


TWO_EACH = dict.fromkeys(range(NUMA_NODES), 2)


def test_story_1_network_functions_are_balanced(cluster: StoryCluster, worker: Worker) -> None:
    play = Play(cluster, worker, 1)
    replicas = play.create(*[DPDK] * 12)
    assert Counter(play.numa_nodes(replicas)) == TWO_EACH
    play.delete(*replicas[1::3])
    play.create(*[RADIO, ROUTER] * 4)
    assert play.alone >= 15


def test_story_2_jobs_are_consolidated(cluster: StoryCluster, worker: Worker) -> None:
    play = Play(cluster, worker, 2)
    large = shape("large", limits(20, 1024, {LARGE_PAGES: "2048Mi"}), limits(10, 512))
    first = play.create(large, large)
    assert play.numa_nodes(play.create(JOB)) == [2]
    play.delete(*first)
    assert play.numa_nodes(play.create(JOB, DATABASE, JOB, JOB)) == [2] * 4
    assert play.numa_nodes(play.create(large, large)) == [0, 1]


def test_story_3_database_replicas_are_spread(cluster: StoryCluster, worker: Worker) -> None:
    play = Play(cluster, worker, 3)
    replicas = play.create(*[DATABASE] * 12)
    assert Counter(play.numa_nodes(replicas)) == TWO_EACH
    failed = replicas[4]
    home = play.numa_nodes([failed])
    play.delete(failed)
    assert play.numa_nodes(play.create(DATABASE)) == home
    assert "2 nodes: 2 ok" in cluster.shell(DOCTOR).out


def test_story_4_gpus_outweigh_cpus(cluster: StoryCluster, worker: Worker) -> None:
    play = Play(cluster, worker, 4, "")
    assert play.numa_nodes(play.create(shape("preprocess", limits(24, 2048, {NVIDIA: 1})))) == [0]
    train = shape("train", limits(6, 256, {NVIDIA: 2}), limits(4, 128, {NVIDIA: 1}), init=limits(2, 64))
    assert play.numa_nodes(play.create(train)) == [1]
    assert play.numa_nodes(play.create(INFERENCE, INFERENCE)) == [1, 0]
    assert play.decided_by_weights[""]


def test_story_5_only_free_vfs_count(cluster: StoryCluster, worker: Worker) -> None:
    play = Play(cluster, worker, 5, "", "cpu=0,memory=0")
    busy = limits(16, 2048, {SMALL_PAGES: "640Mi", LARGE_PAGES: "2048Mi", VF: 1})
    gateways = [shape("gateway", limits(2, 128, {VF: count})) for count in (6, 4, 5, 3, 4)]
    play.create(gateways[0], shape("busy", busy), *gateways[1:])
    assert play.numa_nodes(play.create(DPDK, RADIO)) == [1, 1]
    play.create(ROUTER, DPDK, RADIO, DPDK)
    assert all(play.decided_by_weights.values()), play.decided_by_weights


# Pods without the marker.


def unmarked(cluster: StoryCluster, worker: Worker) -> tuple[list[dict], str]:
    """Return doctor's findings on the marker, and the last line of its text."""
    findings = json.loads(cluster.shell(f"kubectl numaplace doctor {worker.name} -o json").out)["findings"]
    text = cluster.shell(f"kubectl numaplace doctor {worker.name}").out
    print(text)
    return [one for one in findings if one["code"] == "pods-without-marker"], text.splitlines()[-1]


def test_doctor_names_the_same_pods_after_a_restart_and_its_advice_works(
    cluster: StoryCluster, worker: Worker
) -> None:
    gated, whole, fraction = cluster.gated, limits(4, 256), limits("3500m", 1024)
    cluster.upgrade_to(STORIES[3])

    def create(name: str, amounts: Limits, namespace: str = "default", **spec: object) -> None:
        manifest = on(worker, shape(name, amounts))
        manifest["metadata"]["namespace"] = namespace
        manifest["spec"] |= spec
        gated.api.create(f"/api/v1/namespaces/{namespace}/pods", manifest)

    def wait_for(*names: str) -> None:
        gated.wait(
            lambda: homes(worker).keys() == set(names), f"the pods {names}", detail=lambda: homes(worker)
        )
        gated.wait(lambda: set(gated.phases()) <= {"Running"}, "the pods to run")

    other = unique("unlabelled")
    gated.kubectl("create", "namespace", other)
    gated.wait(lambda: gated.api.items(f"/api/v1/namespaces/{other}/serviceaccounts"), "its service account")
    create("fraction", fraction)
    create("whole", whole, other)
    create("small", limits("100m", 128))
    create("zero", whole | {MARKER: 0})
    create("node-name", whole, nodeName=worker.name)
    create("system", whole, "kube-system")
    worker.static_pods.create(shape("static", whole))
    left_out = ("small", "node-name", "system", f"static-{worker.name}")
    try:
        wait_for("fraction", "whole", "zero", *left_out)
        assert set(map(tuple, homes(worker).values())) == {(0,)}
        assert MARKER not in worker.held()["zero"].devices

        before, last_line = unmarked(cluster, worker)
        assert [one["detail"] for one in before] == [f"{other}/whole", "default/fraction"]
        assert ["inject-marker=true" in one["advice"] for one in before] == [True, False]
        assert last_line.startswith("3 warnings"), "the third is for the limit 0"

        worker.daemon.terminate()
        # Before kubelet 1.37, doctor would otherwise advise this restart after the daemon's exit.
        worker.vendors[NVIDIA].signal(signal.SIGHUP)
        worker.daemon.start()
        worker.daemon.wait_ready()
        cluster.wait_until_steering(worker)
        assert unmarked(cluster, worker)[0] == before

        gated.kubectl("label", "namespace", other, "numaplace.io/inject-marker=true")
        cluster.wait_for_marker(other)
        gated.kubectl("delete", "pod", "fraction", "zero")
        gated.kubectl("delete", "pod", "whole", "--namespace", other)
        wait_for(*left_out)
        gated.wait_for_gate()
        create("fraction", fraction | {MARKER: 1})
        create("whole", whole, other)
        wait_for("fraction", "whole", *left_out)
        assert sorted(homes(worker)[name] for name in ("fraction", "whole")) == [[1], [2]]
        findings, last_line = unmarked(cluster, worker)
        assert (findings, last_line.endswith("ok: no problem found")) == ([], True), last_line
    finally:
        worker.static_pods.delete("static")
        for namespace in (other, "kube-system"):
            gated.api.delete(f"/api/v1/namespaces/{namespace}/pods", grace_seconds=0)


# Changing the scope of a used node.

PAIR = shape("pair", limits(4, 256, {VF: 1}), limits(4, 256, {SMALL_PAGES: "128Mi"}), sidecar=LOGGER)
WIDE = shape("wide", limits(20, 256), limits(20, 256))
"""Each container fits a NUMA node, but the pod does not."""

CONTAINER_SCOPE = {"topologyManagerScope": "container"}
DEFAULTS = CONTAINER_SCOPE | {
    "topologyManagerPolicy": "none",
    "cpuManagerPolicy": "none",
    "memoryManagerPolicy": "None",
    "reservedSystemCPUs": "",
    "reservedMemory": [],
}


def deploy(cluster: StoryCluster, worker: Worker, pod: Pod, replicas: int) -> None:
    cluster.gated.deploy(pod.name, {}, replicas=replicas, **on(worker, pod)["spec"])


def rejected_by_the_check(
    cluster: StoryCluster, worker: Worker, heading: str = "Check the sizes of your pods", page: Path = PAGE
) -> list[str]:
    """Return the Deployments whose pods the section's check rejects."""
    (commands,) = re.findall(r"(?s)```sh\n(.*?)```", section(heading, page))
    output = cluster.shell(f"{commands.replace('worker-1', worker.name)}true").err
    rejected = re.findall(r"(?m)^  default/([a-z]+)-\S+: ", output.partition("can reject")[2])
    assert rejected or re.search("and admit|needs no change", output), output
    return rejected


@pytest.mark.parametrize("before", [CONTAINER_SCOPE, DEFAULTS], ids=["scope container", "policy none"])
def test_the_page_changes_the_scope_without_a_rejection(
    cluster: StoryCluster, worker: Worker, before: Mapping[str, object]
) -> None:
    gated, rejections = cluster.gated, len(worker.rejections())
    cluster.upgrade_to(STORIES[1])
    with worker.kubelet.running_with(before):
        cluster.wait_until_steering(worker)
        for pod, replicas in ((PAIR, 3), (DATABASE, 3), (WIDE, 1)):
            deploy(cluster, worker, pod, replicas)
        gated.wait_running(7)

        assert rejected_by_the_check(cluster, worker) == ["wide"]
        gated.kubectl("set", "resources", "deployment/wide", "--limits=cpu=12", "--requests=cpu=12")
        gated.wait(lambda: not rejected_by_the_check(cluster, worker), "the smaller pod to replace it")
        cluster.page("Check the sizes of your pods", worker).run()

        with cluster.daemon_set():
            cluster.page("Drain the node", worker).run()
        assert not homes(worker)
    # The kubelet has restarted with the page's settings, and without its managers' state.
    cluster.wait_until_steering(worker)
    gated.kubectl("uncordon", worker.name)
    gated.wait_running(7)
    placed = homes(worker)
    assert all(len(numa) == 1 for numa in placed.values()), placed
    assert {numa for (numa,) in placed.values()} == set(range(NUMA_NODES)), placed
    assert len(worker.rejections()) == rejections


def test_the_check_tries_the_pods_together(cluster: StoryCluster, worker: Worker) -> None:
    """Each NUMA node holds only one pod of 9 + 9 CPUs, but the scope ``container`` runs a seventh."""
    cluster.upgrade_to(STORIES[2])
    with worker.kubelet.running_with(CONTAINER_SCOPE):
        cluster.wait_until_steering(worker)
        deploy(cluster, worker, shape("halves", limits(9, 128), limits(9, 128)), NUMA_NODES + 1)
        cluster.gated.wait_running(NUMA_NODES + 1)
        assert rejected_by_the_check(cluster, worker) == ["halves"]
        cluster.gated.clear()
    cluster.wait_until_steering(worker)


def test_the_check_for_openshift_finds_the_pods_that_whole_cores_stop(
    cluster: StoryCluster, worker: Worker
) -> None:
    gated = cluster.gated
    cluster.upgrade_to(STORIES[1])
    for pod in (DPDK, DATABASE, shape("odd", limits(3, 128))):
        deploy(cluster, worker, pod, 1)
    gated.wait_running(3)
    assert rejected_by_the_check(cluster, worker) == []
    assert rejected_by_the_check(cluster, worker, "OpenShift", INSTALL) == ["dpdk", "odd"]
    with cluster.daemon_set():
        cluster.page("Drain the node", worker).run()
    with worker.kubelet.running_with({"cpuManagerPolicyOptions": {"full-pcpus-only": "true"}}):
        cluster.wait_until_steering(worker)
        gated.kubectl("uncordon", worker.name)

        def denied() -> list[str]:
            return sorted(name.split("-")[0] for name, pod in gated.pods().items() if "SMT" in denial_of(pod))

        gated.wait(lambda: denied() == ["dpdk", "odd"], "the gate to deny the same pods", detail=denied)
        gated.wait_running(1)
        gated.clear()
    cluster.wait_until_steering(worker)
    gated.wait(lambda: not worker.daemon.page("/steering")["gate"]["deniedPods"], "the denials to expire")


def test_pods_that_waited_during_the_drain_do_not_stop_steering(
    cluster: StoryCluster, worker: Worker
) -> None:
    """If their init containers held their memory twice, no NUMA node would seem to have room for a third."""
    gated = cluster.gated
    cluster.upgrade_to(STORIES[3])
    gated.kubectl("cordon", worker.name)
    deploy(cluster, worker, shape("copying", limits(2, 900), init=limits(2, 900)), 2 * NUMA_NODES)
    gated.wait(lambda: gated.phases()["Pending"] == 2 * NUMA_NODES, "the replicas to wait")
    worker.kubelet.restart_with({})
    cluster.wait_until_steering(worker)
    gated.kubectl("uncordon", worker.name)
    gated.wait_running(2 * NUMA_NODES)
    assert Counter(numa for (numa,) in homes(worker).values()) == TWO_EACH

    replaced = next(name for name, numa in homes(worker).items() if numa == [1])
    gated.kubectl("delete", "pod", replaced)
    gated.wait(lambda: replaced not in homes(worker), "the pod to go")
    gated.wait_running(2 * NUMA_NODES)
    # Such init containers endanger a restart of the kubelet, but nothing else is wrong.
    assert re.findall(r"\[([a-z-]+)\]", cluster.shell(DOCTOR).out) == ["restart-stops-pods"]


def test_a_static_pod_that_the_new_scope_stops_returns_with_a_changed_manifest(
    cluster: StoryCluster, worker: Worker
) -> None:
    gated, static = cluster.gated, shape(unique("static"), limits(4, 128), limits(8, 128))
    name = f"{static.name}-{worker.name}"

    def phase() -> object:
        return gated.pods().get(name, {}).get("status", {}).get("phase")

    cluster.upgrade_to(STORIES[1])
    with worker.kubelet.running_with(CONTAINER_SCOPE):
        cluster.wait_until_steering(worker)
        deploy(cluster, worker, shape("filler", limits(24, 128)), 1)
        gated.wait_running(1)
        worker.static_pods.create(static)
        try:
            gated.wait_running(2)
            assert homes(worker)[name] == [0, 1]
            with cluster.daemon_set():
                cluster.page("Drain the node", worker).run()
            worker.kubelet.restart_with({"topologyManagerScope": KUBELET["topologyManagerScope"]})
            gated.wait(lambda: phase() == "Failed", "the kubelet to reject the static pod", detail=phase)
            # An unchanged manifest would give the same UID, for which the managers keep the old allocations.
            file = worker.static_pods.path / f"{static.name}.json"
            manifest = json.loads(file.read_text())
            manifest["metadata"]["annotations"] = {"example.com/restarted": "1"}
            file.write_text(json.dumps(manifest))
            gated.wait(lambda: phase() == "Running", "the static pod to return", detail=phase)
            assert homes(worker)[name] == [0]
        finally:
            worker.static_pods.delete(static.name)
            gated.clear()
            gated.kubectl("uncordon", worker.name)
    cluster.wait_until_steering(worker)


def test_without_the_drain_the_new_scope_stops_a_running_pod(cluster: StoryCluster, worker: Worker) -> None:
    """The reason for the page's warning."""
    gated = cluster.gated
    cluster.upgrade_to(STORIES[1])
    with worker.kubelet.running_with(CONTAINER_SCOPE):
        cluster.wait_until_steering(worker)
        gated.api.create(PODS, on(worker, PAIR))
        gated.wait_running(1)
        assert len(homes(worker)["pair"]) > 1
        worker.kubelet.restart_with({"topologyManagerScope": KUBELET["topologyManagerScope"]})
        gated.wait(lambda: gated.phases()["Failed"], "the kubelet to reject the pod")
        assert gated.pods()["pair"]["status"]["reason"] == "TopologyAffinityError"
    cluster.wait_until_steering(worker)


# A mixed cluster. This test removes numaplace, so it is the last.


def reboot_without_a_daemon(cluster: StoryCluster) -> None:
    for worker in cluster.gated.workers:
        for program in (worker.kubelet, worker.daemon, *worker.vendors.values()):
            program.kill()
        worker.runtime.reset()
        worker.kubelet.start()


def remove_numaplace(cluster: StoryCluster) -> None:
    gated = cluster.gated
    gated.stop_gate()
    gated.kubectl("delete", "--ignore-not-found", "--filename=-", text=yaml.safe_dump_all(gated.chart))
    gated.api.delete(f"/api/v1/namespaces/{NAMESPACE}/pods", grace_seconds=0)


def through_trouble(cluster: StoryCluster, bystanders: Bystanders) -> dict[str, list[tuple[str, int, int]]]:
    fates = {"start": bystanders.fates()}
    reboot_without_a_daemon(cluster)
    fates["reboot"] = bystanders.fates()
    bystanders.add()
    fates["no daemon"] = bystanders.fates()
    remove_numaplace(cluster)
    bystanders.add()
    fates["removal"] = bystanders.fates()
    bystanders.delete()
    return fates


def test_bystanders_that_follow_doctor_fare_as_without_numaplace(cluster: StoryCluster) -> None:
    gated = cluster.gated
    cluster.upgrade_to(STORIES[3])
    bystanders = Bystanders(gated, OPTED_OUT)
    bystanders.add()
    untouched = bystanders.fates()
    for worker in gated.workers:
        gated.api.create(PODS, on(worker, replace(DATABASE, name=f"database-{worker.name}")))
    gated.wait_running(4)
    assert [homes(worker)[f"database-{worker.name}"] for worker in gated.workers] == [[1], [1]]

    nodes, doctor = (cluster.shell(f"kubectl numaplace {one}").out for one in ("nodes", "doctor --all-nodes"))
    print(nodes, doctor)
    assert ("not steered on n1, n2" in nodes, "steering is off" in nodes) == (True, False)
    commands = re.findall(r"^ +(kubectl label pod -n (\S+) .*)", doctor, re.MULTILINE)
    assert [namespace for _, namespace in commands] == ["ingress", "monitoring"] * 2
    for command, _ in commands:
        cluster.shell(command)
    assert "2 nodes: 2 ok" in cluster.shell(DOCTOR).out
    assert bystanders.fates() == untouched

    fates = through_trouble(cluster, bystanders)
    print(fates)
    gated.wait(
        lambda: gated.phases() == {"Failed": 2}, "the reboot to fail the marked pods", detail=gated.phases
    )
    gated.clear()
    twin = Bystanders(gated, {})
    twin.add()
    assert fates == through_trouble(cluster, twin)
    assert [phase for phase, _, _ in fates["removal"]] == ["Running"] * 18
