"""A scheduler that reads what numaplace tells it sends pods to workers whose kubelet can align them.

The same burst of pods three times: with Kubernetes' own scheduler, with NodeResourceTopologyMatch and
numaplace, and with NodeResourceTopologyMatch and an exporter that writes once a minute.
"""

import contextlib
import os
import re
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml
from cluster.exporter import OBJECTS, exporting
from cluster.kubelet import KUBELET_CONFIGURATION
from cluster.shell import REPOSITORY
from cluster.testsite import DAEMON_PODS, Site
from harness.flows import run_one_by_one
from harness.hardware import AMD, NVIDIA, VF
from harness.pods import Pod, unique
from harness.process import Process
from harness.waiters import until

POLICY = "single-numa-node"
NAME = "topo-aware-scheduler"
LIMIT_SECONDS = 240.0
REST = {"cpu": "10m", "memory": "16Mi"}
BURST: tuple[tuple[int, Mapping[str, int]], ...] = (
    (6, {VF: 5}),
    (6, {VF: 1}),
    (4, {NVIDIA: 2}),
    (8, {NVIDIA: 1}),
    (12, {AMD: 1}),
    (4, {}),
)
"""40 pods. Of the largest ones, one fits each of the 6 NUMA nodes: 8 VFs are on each.

Where two of them are, a node of two NUMA nodes has 6 VFs left, and no room for a third.
"""

_PODS = "/api/v1/namespaces/default/pods"
_GATE_PODS = f"{DAEMON_PODS}?labelSelector=app.kubernetes.io/name%3Dnumaplace-gate"
_DEFINITION = (
    "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/noderesourcetopologies.topology.node.k8s.io"
)


@dataclass(frozen=True, slots=True)
class Outcome:
    """How many pods the kubelets refused, by reason, how many run at the end, and when the last one did."""

    refused: Counter[str]
    running: int
    seconds: float


@pytest.fixture(scope="module")
def aligned(site: Site) -> Iterator[Site]:
    """Both kubelets refuse pods that do not fit one NUMA node."""
    with contextlib.ExitStack() as stack:
        for node in site.nodes:
            stack.enter_context(node.kubelet_with({"topologyManagerPolicy": POLICY}))
        yield site
        site.both.clear()
        site.api.delete(_DEFINITION)
    site.configure("most-allocated")


def configure(site: Site, *, told: bool, **values: object) -> None:
    config = {"cluster": {"nodeResourceTopology": told}, "kubelet": {"configFile": KUBELET_CONFIGURATION}}
    values |= {"config": config, "nodeResourceTopologyCRD": {"create": True}}
    site.configure("most-allocated", over=values)


def told_of(site: Site, node: str) -> tuple[Mapping[str, str], list[int]]:
    """Return the attributes of the node's object, and how many VFs its zones have left."""
    found = site.api.get(f"{OBJECTS}/{node}")
    free = [
        int(one["available"]) for zone in found["zones"] for one in zone["resources"] if one["name"] == VF
    ]
    return {one["name"]: one["value"] for one in found["attributes"]}, free


def burst(site: Site, scheduler: str) -> Outcome:
    """Create all pods at once, and another one for each that is refused, as their owner does."""
    wanted = [limits for count, limits in BURST for _ in range(count)]
    limits_of: dict[str, Mapping[str, int]] = {}

    def create(limits: Mapping[str, int]) -> None:
        pod = Pod.of(unique("burst"), {**limits, **REST})
        limits_of[pod.name] = limits
        site.both.create(pod, scheduler=scheduler)

    began = last = time.monotonic()
    for limits in wanted:
        create(limits)
    refused: dict[str, str] = {}
    running: set[str] = set()
    while len(running) < len(wanted) and time.monotonic() - began < LIMIT_SECONDS:
        phases = site.both.phases()
        now = {name for name, (phase, _) in phases.items() if phase == "Running"}
        if now != running:
            running, last = now, time.monotonic()
        for name, (phase, reason) in phases.items():
            if phase == "Failed" and name not in refused:
                refused[name] = reason
                create(limits_of[name])
        time.sleep(0.5)
    outcome = Outcome(Counter(refused.values()), len(running), round(last - began, 1))
    for name in site.both.phases():
        # They do not heed a polite request.
        site.api.delete(f"/api/v1/namespaces/default/pods/{name}", grace_seconds=1)
    site.both.clear()
    return outcome


@contextlib.contextmanager
def topology_aware(site: Site, folder: Path) -> Iterator[Process]:
    """Run the scheduler until the block ends; it has to start after the objects exist."""
    until(lambda: len(site.api.items(OBJECTS)) == len(site.nodes), "an object of each node", limit_seconds=60)
    arguments = {
        "scoringStrategy": {"type": "LeastAllocated"},
        "cacheResyncPeriodSeconds": 5,
        "cache": {
            "foreignPodsDetect": "OnlyExclusiveResources",
            "resyncMethod": "Autodetect",
            "informerMode": "Dedicated",
        },
    }
    match = "NodeResourceTopologyMatch"
    configuration = {
        "apiVersion": "kubescheduler.config.k8s.io/v1",
        "kind": "KubeSchedulerConfiguration",
        "leaderElection": {"leaderElect": False},
        "clientConnection": {"kubeconfig": str(site.cluster.kubeconfig)},
        "profiles": [
            {
                "schedulerName": NAME,
                "plugins": {"multiPoint": {"enabled": [{"name": match}]}},
                "pluginConfig": [{"name": match, "args": arguments}],
            }
        ],
    }
    file = folder / "scheduler.yaml"
    file.write_text(yaml.safe_dump(configuration))
    command = [os.environ["NUMAPLACE_CLUSTER_SCHEDULER"], f"--config={file}", "--secure-port=10269", "--v=4"]
    log = Path(os.environ["NUMAPLACE_CLUSTER_SCRATCH"]) / "plane/topology-aware.log"
    log.parent.mkdir(exist_ok=True)
    process = Process([*command, f"--cert-dir={folder}"], log)
    try:
        until(lambda: "nrtcache.resync" in log.read_text() or process.exit_code, "the scheduler")
        assert process.exit_code is None, log.read_text()[-2000:]
        yield process
    finally:
        process.kill()


def test_the_object_follows_the_node(aligned: Site) -> None:
    """The API server has it as the daemon means it, also when it changes."""
    site, name = aligned, aligned.node.name
    configure(site, told=True)
    until(lambda: site.api.exists(f"{OBJECTS}/{name}"), "the object")
    attributes, free = told_of(site, name)
    assert attributes["topologyManagerPolicy"] == POLICY
    assert free == [8, 8]
    pod = Pod.of(unique("one"), {VF: 3})
    site.node.create(pod)
    until(lambda: site.node.running(pod.name), "the pod")
    until(lambda: sorted(told_of(site, name)[1]) == [5, 8], "its VFs to be missing", limit_seconds=5)
    print(site.kubectl("get", "noderesourcetopologies", name, "-o", "yaml"))
    # Without steering, the strategy cannot act under this policy.
    print(site.node.execute("sh", "-c", "! numaplace doctor --config /etc/numaplace/config.yaml"))


@pytest.mark.timeout(1200)
@pytest.mark.skipif(not os.environ.get("NUMAPLACE_CLUSTER_SCHEDULER"), reason="this scheduler was not built")
def test_a_scheduler_that_is_told(aligned: Site, tmp_path: Path) -> None:
    site = aligned
    configure(site, told=True)
    with topology_aware(site, tmp_path):
        told = burst(site, NAME)
    print("told by numaplace:", told)
    configure(site, told=False)
    alone = burst(site, "default-scheduler")
    print("Kubernetes' own scheduler:", alone)
    with (
        exporting(site.api, site.cluster.nodes, policy=POLICY, every_seconds=60),
        topology_aware(site, tmp_path),
    ):
        exported = burst(site, NAME)
    print("told once a minute:", exported)
    assert told.running == sum(count for count, _ in BURST)
    assert not told.refused
    # More pods run, or as many sooner.
    assert (told.running, -told.seconds) > (exported.running, -exported.seconds)


@pytest.mark.timeout(600)
@pytest.mark.skipif(not os.environ.get("NUMAPLACE_CLUSTER_SCHEDULER"), reason="this scheduler was not built")
def test_under_restricted_only_the_gate_keeps_a_pod_from_its_rejection(aligned: Site, tmp_path: Path) -> None:
    site, node = aligned, aligned.node
    page = (REPOSITORY / "docs/node-resource-topology.md").read_text()
    (advised,) = map(yaml.safe_load, re.findall(r"`(gate: .*?)`", page))

    def outcome(values: Mapping[str, object]) -> str:
        """Send a pod with 5 VFs to a node that has 3 + 3 free."""
        configure(site, told=True, goal="pack", **values)
        site.kubectl("rollout", "status", "deployment/numaplace-gate", limit_seconds=180)
        until(lambda: len(site.api.items(_GATE_PODS)) == 2, "the former replicas to go")
        run_one_by_one(node, [Pod.of(unique("filler"), {VF: 5}) for _ in range(2)], limit_seconds=60)
        manifest = Pod.of(unique("wide"), {VF: 5}).manifest()
        manifest["spec"] |= {"schedulerName": NAME, "nodeSelector": {"kubernetes.io/hostname": node.name}}
        path = f"{_PODS}/{site.api.create(_PODS, manifest)['metadata']['name']}"

        def refusal() -> str:
            status = site.api.get(path)["status"]
            messages = (one.get("message", "") for one in status.get("conditions", ()))
            return status.get("reason") or next((one for one in messages if "numaplace gate" in one), "")

        with topology_aware(site, tmp_path):
            found = until(refusal, "the kubelet's rejection or the gate's denial")
        site.api.delete(path, grace_seconds=0)
        site.both.clear()
        return found

    with node.kubelet_with({"topologyManagerPolicy": "restricted"}):
        assert outcome({}) == "TopologyAffinityError"
        assert "would reject the pod" in outcome(advised)
    configure(site, told=True)
