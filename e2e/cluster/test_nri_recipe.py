"""The values of docs/databases.md, with the chart, kubelets and containerd.

Each node has four NUMA nodes of 32 simulated CPUs, and attached plugins. The CPUs and memory of a container
are those that containerd passes to runc (large_node.py).
"""

import json
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

import pytest
import yaml
from cluster.api import Json
from cluster.builds import built
from cluster.fresh import GPU_OPERATOR, SRIOV_OPERATOR, Fresh, fresh_cluster
from cluster.kep_rule import LEAST, LOWEST_ID, MOST, Machine
from cluster.manual import prepare_node, wait_until_attached, write_values
from cluster.shell import REPOSITORY
from cluster.testsite import NodeSite, merged
from docs.stories_page import NRI_VALUES, STORIES, Story
from harness.flows import run_one_by_one, wait_for
from harness.hardware import NVIDIA, NVIDIA_PER_NODE, VF, VFS_PER_PORT
from harness.pods import Container, Pod, unique
from harness.topology import SimulatedTopology
from harness.waiters import until

pytestmark = pytest.mark.timeout(600)

RECIPE = merged({"config": NRI_VALUES["config"]}, {"config": {"nri": {"reservedCPUs": "0,32"}}})
CPUS_EACH, MEMORY_GIB, HUGEPAGES_GIB = 32, 8, 1
TOPOLOGY = SimulatedTopology.uniform(
    4, cpus_each=CPUS_EACH, memory_gib_each=MEMORY_GIB, hugepages_gib_each=HUGEPAGES_GIB
)
TWO_EACH = dict.fromkeys(TOPOLOGY.node_ids, 2)
OPERATORS = (GPU_OPERATOR, SRIOV_OPERATOR)
PAGES = "hugepages-2Mi"
LIMIT_SECONDS = 90


def box(name: str, cpu: int | str, more: Mapping[str, str | int] | None = None, **kind: bool) -> Container:
    return Container(name, {"cpu": cpu, "memory": "256Mi", **(more or {})}, **kind)


PREPARE, LOGGER = box("prepare", 1, ends=True), box("logger", "100m", sidecar=True)
DPDK = Pod("dpdk", (box("main", 4, {PAGES: "128Mi", VF: 1}),), (PREPARE,))
RADIO = Pod("radio", (box("main", 4, {VF: 1}), box("mac", 2, {PAGES: "128Mi"})), (LOGGER,))
DATABASE = Pod("database", (box("main", 4, {PAGES: "256Mi"}),), (LOGGER,))
JOB = Pod("job", (box("main", 4), box("second", 2)), (PREPARE,))
INFERENCE = Pod("inference", (box("main", 2, {NVIDIA: 1}),))
INJECTED = Pod("injected", (box("main", 1, {VF: 1}), box("worker", 4, {NVIDIA: 1})))
"""Multus's injector gives the VF to the first container."""


def allocatable() -> list[dict[str, float]]:
    """Return each NUMA node's amounts without the reserved CPUs, in MiB."""
    reserved = Counter(int(cpu) // CPUS_EACH for cpu in RECIPE["config"]["nri"]["reservedCPUs"].split(","))
    same = {"memory": 1024 * (MEMORY_GIB - HUGEPAGES_GIB), PAGES: 1024 * HUGEPAGES_GIB}
    same |= {VF: 2 * VFS_PER_PORT, NVIDIA: NVIDIA_PER_NODE}
    return [{"cpu": CPUS_EACH - reserved[numa], **same} for numa in TOPOLOGY.node_ids]


def counted(pod: Pod) -> Pod:
    """Return the pod without the containers that share all CPUs, whose memory counts on no NUMA node."""
    containers, init = (
        tuple(one for one in some if isinstance(one.limits["cpu"], int))
        for some in (pod.containers, pod.init_containers)
    )
    return replace(pod, containers=containers, init_containers=init)


@dataclass
class Worker:
    """The cluster's node with numaplace."""

    fresh: Fresh
    node: NodeSite

    def install(self, *values: Json) -> None:
        """Install or upgrade the chart with the example values and these."""
        document = yaml.safe_load((REPOSITORY / "docs/examples/values.yaml").read_text())
        for more in values:
            document = merged(document, more)
        write_values(self.fresh, document)
        self.fresh.shell("helm upgrade --install numaplace charts/numaplace -n numaplace -f values.yaml")
        self.wait_for_daemon()

    def wait_for_daemon(self) -> None:
        self.fresh.shell("kubectl -n numaplace rollout status daemonset/numaplace")
        wait_until_attached(self.fresh, *OPERATORS, node=self.node)
        until(lambda: self.metric("nri_connected") == 1, "containerd to be connected")

    def restart_daemon(self) -> None:
        self.fresh.shell(f"kubectl -n numaplace delete pod {self.node.daemon_pod()}")
        until(self.node.daemon_pods, "the next daemon")
        self.wait_for_daemon()

    def metric(self, name: str) -> float:
        samples = self.node.metrics(self.node.metrics_url()).items()
        return sum(value for series, value in samples if series.partition("{")[0] == f"numaplace_{name}")

    def inspect(self) -> str:
        return self.fresh.shell(f"kubectl numaplace inspect {self.node.name}").out

    def warnings(self) -> list[str]:
        """Return what ``doctor`` finds wrong with NRI."""
        report = json.loads(self.fresh.shell(f"kubectl numaplace doctor {self.node.name} -o json").out)
        findings = [one for one in report["findings"] if one["check"] == "nri"]
        assert findings
        return [f"{one['code']}: {one['detail']}" for one in findings if one["level"] != "ok"]

    def cpuset(self, pod: str, container: str) -> tuple[frozenset[int], str]:
        """Return a container's CPUs, and the NUMA nodes of its memory."""
        large = self.fresh.large[self.node.name]
        id_ = large.cri().running()[pod, container]
        return large.cpus(id_), large.memory_nodes(id_)

    def homes(self, pod: Pod) -> list[int]:
        """Return the NUMA nodes of the devices and exclusive CPUs of a pod's lasting containers."""
        found, held = set[int](), self.node.held()[pod.name]
        for one in (*pod.init_containers, *pod.containers):
            if one.name in pod.lasting_containers:
                cpus, memory = self.cpuset(pod.name, one.name)
                if isinstance(one.limits["cpu"], int):
                    assert len(cpus) == one.limits["cpu"], (pod.name, one.name, cpus)
                    found |= {cpu // CPUS_EACH for cpu in cpus}
                assert not memory, "the recipe binds no memory"
                devices = (id_ for ids in held[one.name].devices.values() for id_ in ids)
                found |= {self.node.hardware.node_of[id_] for id_ in devices}
        return sorted(found)

    def run(self, shape: Pod) -> Pod:
        pod = replace(shape, name=unique(shape.name))
        run_one_by_one(self.node, [pod], limit_seconds=LIMIT_SECONDS)
        return pod

    def delete(self, *pods: Pod) -> None:
        self.fresh.shell(f"kubectl delete pods {' '.join(pod.name for pod in pods)}")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Fresh]:
    with fresh_cluster(built("scratch"), topology=TOPOLOGY) as fresh:
        for operator in OPERATORS:
            fresh.deploy(operator)
        prepare_node(fresh.shell, fresh.site.node.name)
        yield fresh


@pytest.fixture
def worker(cluster: Fresh) -> Iterator[Worker]:
    yield Worker(cluster, cluster.site.node)
    cluster.site.both.clear()


class Play:
    """A story with the recipe's values. Each new pod must be where the KEP's rule puts it.

    ``by_scores`` counts the pods that are not on the lowest NUMA node with room.
    """

    def __init__(self, worker: Worker, story: Story) -> None:
        worker.install(story.values, RECIPE)
        self._worker, self._story = worker, story
        self._selections = worker.metric("numa_score_selection_total")
        self.machine = Machine(allocatable())
        self.by_scores = 0

    def choice(self, pod: Pod, weights: str | None = None) -> int:
        sign = {"pack": MOST, "spread": LEAST}[self._story.goal]
        return self.machine.choice(counted(pod), sign, self._story.weights if weights is None else weights)

    def expect(self, pod: Pod) -> int:
        numa = self.choice(pod)
        self.by_scores += numa != self.machine.choice(counted(pod), LOWEST_ID)
        self.machine.pods[pod.name] = (numa, counted(pod))
        return numa

    def create(self, *shapes: Pod) -> list[int]:
        """Start the pods one by one, because a pod without devices is placed only when it starts."""
        placed = []
        for shape in shapes:
            pod = self._worker.run(shape)
            placed.append(self.expect(pod))
            assert self._worker.homes(pod) == placed[-1:], self._worker.inspect()
        return placed

    def delete(self, *numa_nodes: int) -> None:
        """Delete the oldest pod of each of these NUMA nodes."""
        pods = self.machine.pods
        names = [next(name for name in pods if pods[name][0] == numa) for numa in numa_nodes]
        self._worker.delete(*(pods.pop(name)[1] for name in names))

    def finish(self) -> None:
        assert self.by_scores
        assert self._worker.metric("numa_score_selection_total") - self._selections == self.by_scores
        assert self._worker.warnings() == []


def test_story_1_network_functions_are_balanced(worker: Worker) -> None:
    play = Play(worker, STORIES[1])
    assert Counter(play.create(*[DPDK] * 8)) == TWO_EACH
    play.delete(1, 3)
    assert sorted(play.create(RADIO, RADIO)) == [1, 3]
    play.finish()


def test_story_3_database_replicas_are_spread(worker: Worker) -> None:
    play = Play(worker, STORIES[3])
    assert Counter(play.create(*[DATABASE] * 8)) == TWO_EACH
    play.delete(2)
    assert play.create(DATABASE, INJECTED)[0] == 2
    play.finish()


def test_replicas_are_spread_after_a_pod_that_needed_all_numa_nodes(worker: Worker) -> None:
    play = Play(worker, STORIES[3])
    large = worker.run(Pod("large", (box("main", 100, {NVIDIA: 16}),)))
    old = worker.run(DATABASE)
    assert worker.homes(large) == list(TOPOLOGY.node_ids)
    assert worker.warnings() == []
    [home] = worker.homes(old)
    worker.delete(large)
    play.machine.pods[old.name] = (home, counted(old))
    assert Counter([home, *play.create(*[DATABASE] * 7)]) == TWO_EACH


def test_a_rolling_update_leaves_each_replica_a_numa_node(worker: Worker) -> None:
    """A successor has its predecessor's name, and fits only on the CPUs that the predecessor had."""
    worker.install(STORIES[3].values, RECIPE)
    api, shell, labels = worker.node.api, worker.fresh.shell, {"app": "db"}
    sample = worker.run(Pod("sample", (box("main", 2), box("engine", 18))))
    spec = api.get(f"/api/v1/namespaces/default/pods/{sample.name}")["spec"]
    del spec["nodeName"]
    worker.delete(sample)
    replicas = [replace(sample, name=f"db-{number}") for number in TOPOLOGY.node_ids]
    template = {"metadata": {"labels": labels}, "spec": spec}
    wanted = {"replicas": len(replicas), "selector": {"matchLabels": labels}, "template": template}
    api.create("/apis/apps/v1/namespaces/default/statefulsets", {"metadata": {"name": "db"}, "spec": wanted})
    try:
        shell("kubectl rollout status statefulset/db")
        # A daemon that starts reads the running pods' specs from the kubelet, and keeps them.
        worker.restart_daemon()
        for _ in range(2):
            shell("kubectl rollout restart statefulset/db && kubectl rollout status statefulset/db")
            assert sorted(map(worker.homes, replicas)) == [[0], [1], [2], [3]], worker.inspect()
        assert worker.warnings() == []
    finally:
        shell("kubectl delete statefulset db")


def test_packed_pods_move_on_when_the_hugepages_of_a_numa_node_are_taken(worker: Worker) -> None:
    play, upf = Play(worker, STORIES[2]), Pod("upf", (box("main", 4, {PAGES: "384Mi", VF: 1}),))
    assert play.create(upf, upf) == [0, 0]
    worker.restart_daemon()
    assert play.create(upf, upf) == [1, 1]


def test_story_2_jobs_are_consolidated(worker: Worker) -> None:
    play = Play(worker, STORIES[2])
    full = Pod("full", (box("main", 20), box("second", 10)))
    assert play.create(full, full, JOB) == [0, 1, 2]
    play.delete(0, 1)
    assert play.create(JOB, DATABASE, INJECTED, full) == [2, 2, 2, 0]
    play.finish()


def test_story_4_gpus_outweigh_cpus(worker: Worker) -> None:
    play = Play(worker, STORIES[4])
    preprocess = Pod("preprocess", (box("main", 24, {NVIDIA: 1, "memory": "2048Mi"}),))
    train = Pod("train", (box("main", 6, {NVIDIA: 2}), box("second", 4, {NVIDIA: 1})), (PREPARE,))
    assert play.create(preprocess, train) == [0, 1]
    assert play.choice(INFERENCE, weights="") == 0
    assert play.create(INFERENCE, INFERENCE) == [1, 0]
    play.finish()


def test_story_5_only_free_vfs_count(worker: Worker) -> None:
    play = Play(worker, STORIES[5])
    busy = Pod("busy", (box("main", 16, {"memory": "2048Mi", PAGES: "640Mi", VF: 1}),))
    first, *others = (Pod("gateway", (box("main", 2, {VF: count}),)) for count in (6, 4, 3))
    assert play.create(first, busy, *others) == [0, 1, 2, 3]
    assert play.choice(DPDK, weights="") != 1
    assert play.create(DPDK, RADIO) == [1, 1]
    play.finish()


@dataclass(frozen=True)
class Waiting(Pod):
    """A pod whose first container cannot be created until a ConfigMap with the pod's name exists."""

    def manifest(self) -> Json:
        manifest = super().manifest()
        manifest["spec"]["containers"][0]["envFrom"] = [{"configMapRef": {"name": self.name}}]
        return manifest


@pytest.mark.parametrize("restarts", [False, True], ids=["one daemon", "a restart in between"])
def test_a_pod_stays_together_if_its_first_container_starts_last(worker: Worker, restarts: bool) -> None:
    """With the weights of story 5, nothing but the VF keeps the other containers from NUMA node 0."""
    play, node = Play(worker, STORIES[5]), worker.node
    containers = (box("main", 4, {VF: 1}), box("mac", 4), box("agent", "100m"))
    pods = [Waiting(unique("waiting"), containers) for _ in TOPOLOGY.nodes]
    for pod in pods:
        node.create(pod)
        until(lambda pod=pod: node.running(pod.name) == {"mac", "agent"}, "the later containers to run")
    if restarts:
        worker.restart_daemon()
    for pod in pods:
        node.api.create("/api/v1/namespaces/default/configmaps", {"metadata": {"name": pod.name}})
    wait_for(node, pods, limit_seconds=LIMIT_SECONDS)
    assert list(map(worker.homes, pods)) == [[play.expect(pod)] for pod in pods] == [[0], [1], [2], [3]]
    assert worker.warnings() == []


def test_doctor_names_a_pod_that_finds_no_numa_node_with_room(worker: Worker) -> None:
    Play(worker, STORIES[5]).create(*[Pod("half", (box("main", 20),))] * 4)
    pair = worker.run(Pod("pair", (box("main", 10), box("second", 10))))
    [warning] = worker.warnings()
    assert warning.startswith(f"pods-split: default/{pair.name} is on NUMA ")
