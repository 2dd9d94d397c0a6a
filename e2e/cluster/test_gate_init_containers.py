"""Deployments whose init containers tie their pods to a full NUMA node, under the scope ``container``."""

import contextlib
import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
from cluster.gated import MARKER, PODS, GatedCluster, denial_of
from harness.hardware import VF
from harness.plugin import SmallPlugin
from harness.pods import Container, Pod

REPLICAS = 12
DENIALS_OF_EACH = 4
"""With the scheduler's back-off, a pod's fourth denial comes about ten seconds after its first."""
MOST_REJECTED = 5

CARD = "example.com/card"
SMALL = {"memory": "64Mi"}
SHAPES = {
    "one CPU": (SMALL | {"cpu": 1}, SMALL | {"cpu": 4, VF: 1, MARKER: 1}),
    "one CPU that fills the NUMA node": (SMALL | {"cpu": 1}, SMALL | {"cpu": 6, VF: 1, MARKER: 1}),
    "no device": (SMALL | {"cpu": 2}, SMALL | {"cpu": 4, MARKER: 1}),
}


@pytest.fixture(scope="module")
def worker(gated_session: GatedCluster):
    """A node as in KEP-6007's first story, with six NUMA nodes of 32 CPUs."""
    return gated_session.add_worker(6, cpus_each=32)


def spec_of(worker, init, app) -> dict:
    spec = Pod("dpdk", (Container(limits=app),), (Container("prepare", init, ends=True),)).manifest()["spec"]
    return spec | {"nodeSelector": {"kubernetes.io/hostname": worker.name}}


@pytest.mark.timeout(600)
@pytest.mark.parametrize("shape", SHAPES)
def test_the_replicas_that_do_not_fit_stay_pending_with_a_cause(worker, gated: GatedCluster, shape) -> None:
    rejected_before, denied_before = len(worker.rejections()), gated.metric("denials_total")["reject"]
    gated.deploy("dpdk", {}, replicas=REPLICAS, **spec_of(worker, *SHAPES[shape]))

    def is_settled() -> bool:
        assert len(worker.rejections()) - rejected_before <= MOST_REJECTED
        pods = [one for one in gated.pods().values() if one["status"]["phase"] != "Failed"]
        waiting = [one for one in pods if one["status"]["phase"] != "Running"]
        denials = gated.metric("denials_total")["reject"] - denied_before
        return (
            len(pods) == REPLICAS
            and all(map(denial_of, waiting))
            and denials >= DENIALS_OF_EACH * len(waiting)
        )

    gated.wait(is_settled, "each replica to run or to be denied", detail=gated.phases)
    homes = Counter(numa for nodes in worker.numa_nodes().values() for numa in nodes)
    denials = [denial_of(one) for one in gated.pods().values() if one["status"]["phase"] == "Pending"]
    rejected = len(worker.rejections()) - rejected_before
    print(
        shape,
        f"{rejected} rejected",
        dict(gated.phases()),
        f"pods by NUMA node: {dict(homes)}",
        *denials[:1],
        sep="\n",
    )
    assert denials
    assert any("init container prepare" in one for one in denials)
    findings = json.loads(gated.plugin("doctor", worker.name, "-o", "json").stdout)["findings"]
    assert {"placed-by-init-container", "pods-denied"} <= {one["code"] for one in findings}
    assert gated.plugin("doctor", worker.name).stdout.endswith(": see the advice above\n")


@pytest.mark.timeout(600)
def test_denied_replicas_run_once_another_pod_has_filled_the_numa_node(worker, gated: GatedCluster) -> None:
    """Seven replicas leave three CPUs of NUMA node 0, of which their first init container has kept one."""
    gated.deploy("dpdk", {}, replicas=10, **spec_of(worker, *SHAPES["one CPU"]))

    def denied() -> list[str]:
        return [
            name
            for name, one in gated.pods().items()
            if one["status"]["phase"] == "Pending" and denial_of(one)
        ]

    gated.wait(
        lambda: gated.phases()["Running"] == 7 and len(denied()) == 3, "three denials", detail=gated.phases
    )
    gated.create("filler", SMALL | {"cpu": 2}, node=worker.name)
    gated.wait(lambda: gated.phases()["Running"] == 11, "the replicas to run", detail=gated.phases)


@pytest.mark.timeout(600)
def test_a_rejection_during_a_plugin_s_restart_delays_no_later_pod(worker, gated: GatedCluster) -> None:
    """Five replicas fill NUMA node 0. The model counts a free CPU there, so it doubts further replicas."""
    directory = Path(worker.kubelet.paths["devicePluginDirectory"])
    cards = {f"card-{number}": (number % worker.numa_count,) for number in range(48)}
    spec = spec_of(worker, SMALL | {"cpu": 1}, SMALL | {"cpu": 6, CARD: 1})

    @contextlib.contextmanager
    def running_plugin() -> Iterator[None]:
        plugin = SmallPlugin(directory, CARD, cards)
        try:
            plugin.register("card.sock")
            yield
        finally:
            plugin.stop()

    with running_plugin():
        gated.deploy("dpdk", {}, replicas=6, **spec)
        gated.wait_running(6)
        # This test announces and binds the pod itself, so that the plugin can exit in between.
        held = gated.api.create(
            PODS, {"metadata": {"name": "unlucky"}, "spec": spec | {"schedulerName": "none"}}
        )
        assert worker.daemon.post("/turn", {"pod": held, "waitSeconds": 8})["verdict"] == "allow"
    with gated.without_webhook():
        gated.wait(lambda: not worker.shown_devices().get(CARD), "the kubelet to lose the devices")
        binding = {"metadata": {"name": "unlucky"}, "target": {"name": worker.name}}
        gated.wait(lambda: "numaplace gate" not in gated.probe(), "the webhook to be off")
        gated.api.create(f"{PODS}/unlucky/binding", binding)
        gated.wait(lambda: gated.phases()["Failed"], "the kubelet to reject the pod")
    assert gated.pods()["unlucky"]["status"]["reason"] == "TopologyAffinityError"
    gated.wait_for_gate()
    with running_plugin():
        gated.kubectl("scale", "deployment/dpdk", "--replicas=8")
        gated.wait(lambda: gated.phases()["Running"] == 8, "the further replicas to run", detail=gated.phases)
