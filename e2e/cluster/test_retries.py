"""Retries beside a GPU that is broken, although its plugin reports it as healthy."""

import pytest
from cluster.anycluster import IMAGE
from cluster.api import Json
from cluster.fresh import GPU_OPERATOR, IMAGE_REPOSITORY, Fresh
from cluster.manual import Section, wait_until_attached
from cluster.testsite import NodeSite
from harness.hardware import NVIDIA
from harness.waiters import until

JOBS = "/apis/batch/v1/namespaces/default/jobs"
PODS = "/api/v1/namespaces/default/pods"

pytestmark = pytest.mark.timeout(900)


def pod_spec(*, broken: str, node: str | None, gpus: int = 1) -> Json:
    """Return the spec of a pod that fails on the GPU ``broken``, which is NODE/ID."""
    ids = '`echo "${NVIDIA_VISIBLE_DEVICES:?}" | tr , " "`'
    script = f'ids={ids}; for gpu in $ids; do test "$NODE/$gpu" != {broken}; done'
    container = {
        "name": "main",
        "image": IMAGE,
        "command": ["sh", "-ec", script],
        "env": [{"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
        "resources": {"limits": {NVIDIA: gpus}},
    }
    selector = node and {"kubernetes.io/hostname": node}
    return {"restartPolicy": "Never", "containers": [container], "nodeSelector": selector}


def run_job(fresh: Fresh, spec: Json, *, retries: int) -> list[Json]:
    """Run a Job to its end, and return its pods in the order of their creation."""
    api = fresh.site.api
    api.create(
        JOBS, {"metadata": {"name": "train"}, "spec": {"backoffLimit": retries, "template": {"spec": spec}}}
    )
    try:
        until(
            lambda: api.get(f"{JOBS}/train")["status"].get("conditions"), "the Job's end", limit_seconds=300
        )
        pods = api.items(f"{PODS}?labelSelector=job-name%3Dtrain")
    finally:
        fresh.shell("kubectl delete job train")
    return sorted(pods, key=lambda one: one["metadata"]["creationTimestamp"])


def phases(pods: list[Json]) -> list[str]:
    return [one["status"]["phase"] for one in pods]


def install(fresh: Fresh) -> None:
    fresh.deploy(GPU_OPERATOR)
    Section(fresh, "README.md", "Install").run("namespace.yaml")
    values = f"image.repository={IMAGE_REPOSITORY},goal=pack"
    fresh.shell(f"helm install numaplace charts/numaplace -n numaplace --set {values}")
    fresh.shell(f"kubectl label node {fresh.site.other.name} numaplace.io/enabled=true")
    fresh.shell("kubectl -n numaplace rollout status ds/numaplace")
    for one in fresh.site.nodes:
        wait_until_attached(fresh, GPU_OPERATOR, node=one)


def gap_beside(node: NodeSite, pod: str) -> list[str]:
    """Return the other GPUs of this pod's NUMA node, as NODE/ID."""
    placement = node.placement()
    (numa,), taken = placement.nodes(pod, NVIDIA), placement.ids(pod, NVIDIA)
    gpus = {gpu for gpu, at in node.hardware.devices[NVIDIA].items() if at == numa}
    return [f"{node.name}/{gpu}" for gpu in sorted(gpus - taken)]


@pytest.mark.parametrize("may_move", [True, False], ids=["on any node", "on the same node"])
def test_a_job_succeeds_at_its_first_retry(fresh: Fresh, may_move: bool) -> None:
    install(fresh)
    node = fresh.site.node
    # The broken GPU is the tightest gap of the cluster.
    (running,) = fresh.run(node, {NVIDIA: 3})
    (broken,) = gap_beside(node, running)
    until(lambda: "leftover" in str(fresh.fit_labels()), "the gap to attract pods")
    attempts = run_job(fresh, pod_spec(broken=broken, node=None if may_move else node.name), retries=1)
    assert phases(attempts) == ["Failed", "Succeeded"]
    assert attempts[0]["spec"]["nodeName"] == node.name
    print("the retry ran on", attempts[1]["spec"]["nodeName"])
    assert "leftover" not in str(fresh.fit_labels()[0])
    said = fresh.shell(f"kubectl numaplace explain {running}").out
    assert f"on which a pod has just failed comes last: 1 {NVIDIA}" in said


def test_after_two_failures_a_job_leaves_the_only_aligned_pair(fresh: Fresh) -> None:
    install(fresh)
    node = fresh.site.node
    running, _ = fresh.run(node, {NVIDIA: 2}, {NVIDIA: 3})
    broken, _ = gap_beside(node, running)
    attempts = run_job(fresh, pod_spec(broken=broken, node=node.name, gpus=2), retries=3)
    assert phases(attempts) == ["Failed", "Failed", "Succeeded"]


def test_the_replacement_of_a_pod_in_a_crash_loop_gets_another_gpu(fresh: Fresh) -> None:
    """The two kubelets report a deleted pod's last crash in different fields."""
    install(fresh)
    api = fresh.site.api
    for node in fresh.site.nodes:
        (broken,) = gap_beside(node, *fresh.run(node, {NVIDIA: 3}))
        spec = pod_spec(broken=broken, node=node.name) | {"restartPolicy": "OnFailure"}

        def status(spec: Json = spec) -> Json:
            """Run the pod until it has succeeded or restarted twice, and delete it."""
            api.create(PODS, {"metadata": {"name": "notebook"}, "spec": spec})

            def settled() -> Json | None:
                found = api.get(f"{PODS}/notebook")["status"]
                restarts = sum(one["restartCount"] for one in found.get("containerStatuses", ()))
                return found if restarts > 1 or found["phase"] == "Succeeded" else None

            found = until(settled, "the pod's end or its crash loop", limit_seconds=180)
            fresh.shell("kubectl delete pod notebook")
            return found

        assert [status()["phase"] for _ in range(2)] == ["Running", "Succeeded"]
