"""The steps of docs/kubelet.md on real kubelets, from the defaults to the static managers and back."""

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

import pytest
import yaml
from cluster.builds import built
from cluster.drop_in import printed_commands
from cluster.gated import PODS, Worker
from cluster.manual import Commands
from cluster.story_cluster import StoryCluster, story_cluster
from docs.stories_page import KUBELET
from harness.pods import Container, Pod, unique
from harness.waiters import until
from numaplace.adapters.kubelet.config.values import merge_patch

pytestmark = pytest.mark.timeout(900)

Settings = Mapping[str, object]
PAGE, EXAMPLE = "docs/kubelet.md", "topologyManagerPolicy: restricted"

DEFAULTS = {
    "topologyManagerPolicy": "none",
    "topologyManagerScope": "container",
    "cpuManagerPolicy": "none",
    "cpuManagerPolicyOptions": None,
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


def check(cluster: StoryCluster, worker: Worker, change: Settings | str) -> str:
    """Run the command with the user's own settings, or with these options. Return its messages."""
    if isinstance(change, str):
        messages = cluster.shell(f"kubectl numaplace kubelet-config {worker.name} {change} >90-numa.conf").err
    else:
        words = {"worker-1": worker.name, EXAMPLE: json.dumps(change)}
        messages = Commands(cluster.shell, PAGE, "Check your own settings", words).run()
    assert "admit 2 running pods" in messages, "the test's pod and the daemon's"
    return messages


def apply(cluster: StoryCluster, worker: Worker, messages: str) -> None:
    """Take the steps, with the printed commands and settings. The boot rule is left out.

    Here the command reads the kubelet's main file instead of configz, so the settings go into that file.
    """
    commands = (one for one in printed_commands(messages) if "tmpfiles" not in one)
    drain, removal, doctor, confirmation, uncordon = commands
    with cluster.daemon_set():
        cluster.shell(drain)
    worker.kubelet.kill()
    cluster.shell(removal)
    main = yaml.safe_load(Path(worker.kubelet.paths["configFile"]).read_text())
    printed = yaml.safe_load((cluster.shell.folder / "90-numa.conf").read_text())
    merged = merge_patch(main, printed)
    worker.kubelet.restart_with({key: merged.get(key) for key in printed})
    cluster.wait_until_steering(worker)
    cluster.shell(doctor)
    running = json.loads(cluster.shell(confirmation).out)["kubeletconfig"]
    assert all(running[key] == printed[key] for key in printed if key.endswith(("Policy", "Scope")))
    cluster.shell(uncordon)


def test_each_kind_of_change_leaves_the_kubelet_and_its_pod_running(
    cluster: StoryCluster, worker: Worker
) -> None:
    gated, rejections = cluster.gated, len(worker.rejections())
    here = {"kubernetes.io/hostname": worker.name}
    gated.deploy("service", {"cpu": 4, "memory": "256Mi"}, replicas=1, nodeSelector=here)
    gated.wait_running(1)
    for change, exclusive_cpus in (
        ({"topologyManagerPolicy": "restricted"}, 0),
        ("", 4),
        ("--pin-memory", 4),
        ({"cpuManagerPolicyOptions": {"full-pcpus-only": "true"}}, 4),
        (STRICT, 4),
        ({"reservedSystemCPUs": "0-1"}, 4),
        ({"reservedMemory": [{"numaNode": 0, "limits": {"memory": "2Gi"}}]}, 4),
        (DEFAULTS, 0),
    ):
        apply(cluster, worker, check(cluster, worker, change))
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
    command = f"echo '{json.dumps(change)}' | kubectl numaplace kubelet-config {worker.name} -f -"
    said = cluster.shell(command, fails=1)
    assert (said.out, "stall" in said.err) == ("", True), "six NUMA nodes with hugepages, GPUs and VFs"
    assert re.findall(r"(?m)^  default/([a-z]+)-", said.err) == ["database"] * (phase == "Failed")
    gated.clear()
    with worker.kubelet.running_with(change):
        cluster.wait_until_steering(worker)
        assert outcome() == phase
        gated.clear()


def test_with_the_old_state_an_option_alone_stops_the_kubelet(worker: Worker) -> None:
    """A kubelet serves PodResources before its CPU manager has started, so wait for the manager each time."""
    kubelet = worker.kubelet
    state = Path(kubelet.paths["devicePluginDirectory"]).with_name("cpu_manager_state")
    with kubelet.running_with(STATIC_MANAGERS):
        until(lambda: state.exists() and "0-191" in state.read_text(), "the CPU manager to store its CPUs")
        with suppress(AssertionError):  # It may exit before or after it seems ready.
            kubelet.restart_with(STRICT)
        until(lambda: kubelet.process.exit_code is not None, "the kubelet to exit")
