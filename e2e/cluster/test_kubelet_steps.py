"""The steps of docs/kubelet.md on real kubelets, from the defaults to the static managers and back."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from cluster.builds import built
from cluster.gated import PODS, Worker
from cluster.manual import Commands
from cluster.shell import REPOSITORY
from cluster.story_cluster import StoryCluster, story_cluster
from docs.stories_page import KUBELET
from harness.pods import Container, Pod, unique

pytestmark = pytest.mark.timeout(900)

Settings = Mapping[str, object]
PAGE, EXAMPLE = "docs/kubelet.md", '{"topologyManagerPolicy": "restricted"}'
(STEP_4,) = re.findall(r"(?ms)^4\. (.*?)^5\. ", (REPOSITORY / PAGE).read_text())
NAMED_IN_STEP_4 = set(re.findall(r"`([^`]+)`", STEP_4))

DEFAULTS = {
    "topologyManagerPolicy": "none",
    "topologyManagerScope": "container",
    "cpuManagerPolicy": "none",
    "cpuManagerPolicyOptions": {},
    "memoryManagerPolicy": "None",
    "reservedSystemCPUs": "",
    "reservedMemory": [],
}
STATIC_MANAGERS = {key: value for key, value in KUBELET.items() if not key.startswith("topologyManager")}
STRICT = {"cpuManagerPolicyOptions": {"strict-cpu-reservation": "true"}}


@pytest.fixture(scope="module")
def cluster() -> Iterator[StoryCluster]:
    with story_cluster(built("scratch")) as running:
        yield running


@pytest.fixture(params=["1.37", "1.34"])
def worker(cluster: StoryCluster, request: pytest.FixtureRequest) -> Iterator[Worker]:
    chosen = cluster.gated.workers[request.param_index]
    with chosen.kubelet.running_with(DEFAULTS):
        cluster.wait_until_steering(chosen)
        yield chosen
        cluster.gated.clear()
    cluster.wait_until_steering(chosen)


def rejected_by_the_check(cluster: StoryCluster, worker: Worker, change: Settings) -> list[str]:
    """Take step 1."""
    page = Commands(cluster.shell, PAGE, "Steps", {"worker-1": worker.name, EXAMPLE: json.dumps(change)})
    output = page.next_output()
    assert "of 2 pods admitted" in output, "the test's pod and the daemon's"
    return re.findall(r"(?m)^ *\d+ +(?:default/)?([a-z]+)-\S+ +\S+ +no$", output)


def apply(cluster: StoryCluster, worker: Worker, change: Settings) -> None:
    """Take steps 2 to 5. A state file is deleted only if step 4 names it, and a setting that changes."""
    with cluster.daemon_set():
        cluster.page("Drain the node", worker).run()
    worker.kubelet.kill()
    if NAMED_IN_STEP_4 & {*change, *change.get("cpuManagerPolicyOptions", ())}:
        for file in Path(worker.kubelet.paths["devicePluginDirectory"]).parent.glob("*_state"):
            if file.name in NAMED_IN_STEP_4:
                file.unlink()
    worker.kubelet.restart_with(change)
    cluster.wait_until_steering(worker)
    cluster.shell(f"kubectl numaplace doctor {worker.name}")
    cluster.shell(f"kubectl uncordon {worker.name}")


def test_each_kind_of_change_leaves_the_kubelet_and_its_pod_running(
    cluster: StoryCluster, worker: Worker
) -> None:
    gated, rejections = cluster.gated, len(worker.rejections())
    here = {"kubernetes.io/hostname": worker.name}
    gated.deploy("service", {"cpu": 4, "memory": "256Mi"}, replicas=1, nodeSelector=here)
    gated.wait_running(1)
    for change, exclusive_cpus in (
        ({"topologyManagerPolicy": "best-effort"}, 0),
        (STATIC_MANAGERS | {"topologyManagerPolicy": "restricted"}, 4),
        ({"topologyManagerPolicy": "single-numa-node", "topologyManagerScope": "pod"}, 4),
        ({"cpuManagerPolicyOptions": {"full-pcpus-only": "true"}}, 4),
        (STRICT, 4),
        ({"reservedSystemCPUs": "0-1"}, 4),
        ({"reservedMemory": [{"numaNode": 0, "limits": {"memory": "2Gi"}}]}, 4),
        (DEFAULTS, 0),
    ):
        assert rejected_by_the_check(cluster, worker, change) == []
        apply(cluster, worker, change)
        gated.wait_running(1)
        assert [len(held.cpus) for held in worker.held().values()] == [exclusive_cpus], change
    assert len(worker.rejections()) == rejections


@pytest.mark.parametrize(("scope", "phase"), [({}, "Failed"), ({"topologyManagerScope": "pod"}, "Running")])
def test_the_check_agrees_with_a_restricted_kubelet(
    cluster: StoryCluster, worker: Worker, scope: Settings, phase: str
) -> None:
    """The database's memory ties all NUMA nodes into a group, which a separate small container cannot use."""
    gated, change = cluster.gated, STATIC_MANAGERS | {"topologyManagerPolicy": "restricted", **scope}
    containers = (
        Container("main", {"cpu": 170, "memory": "20Gi"}),
        Container("exporter", {"cpu": "100m", "memory": "64Mi"}),
    )

    def outcome() -> str:
        """Bypass the gate, so that the kubelet decides."""
        name = unique("database")
        manifest = Pod(name, containers).manifest()
        manifest["spec"]["nodeName"] = worker.name
        gated.api.create(PODS, manifest)
        gated.wait(lambda: gated.pods()[name]["status"]["phase"] != "Pending", "the kubelet's decision")
        return gated.pods()[name]["status"]["phase"]

    assert outcome() == "Running"
    assert rejected_by_the_check(cluster, worker, change) == ["database"] * (phase == "Failed")
    gated.clear()
    apply(cluster, worker, change)
    assert outcome() == phase


def test_without_step_4_an_option_alone_stops_the_kubelet(worker: Worker) -> None:
    with worker.kubelet.running_with(STATIC_MANAGERS), pytest.raises(AssertionError, match="ended"):
        worker.kubelet.restart_with(STRICT)
