"""A Job beside a GPU that is broken, although its plugin reports it as healthy."""

from __future__ import annotations

import pytest
from cluster.anycluster import IMAGE
from cluster.api import Json
from cluster.fresh import GPU_OPERATOR, IMAGE_REPOSITORY, Fresh
from cluster.manual import Section, wait_until_attached
from harness.hardware import NVIDIA
from harness.waiters import until

JOBS = "/apis/batch/v1/namespaces/default/jobs"

pytestmark = pytest.mark.timeout(900)


def job(name: str, *, broken: str, node: str | None) -> Json:
    """Return a Job with one retry, whose pods fail on the GPU ``broken``, which is NODE/ID."""
    container = {
        "name": "main",
        "image": IMAGE,
        "command": ["sh", "-c", f'test "$NODE/${{NVIDIA_VISIBLE_DEVICES:?}}" != {broken}'],
        "env": [{"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
        "resources": {"limits": {NVIDIA: 1}},
    }
    selector = node and {"kubernetes.io/hostname": node}
    pod = {"restartPolicy": "Never", "containers": [container], "nodeSelector": selector}
    return {"metadata": {"name": name}, "spec": {"backoffLimit": 1, "template": {"spec": pod}}}


@pytest.mark.parametrize("may_move", [True, False], ids=["on any node", "on the same node"])
def test_a_job_succeeds_at_its_first_retry(fresh: Fresh, may_move: bool) -> None:
    api, node, other = fresh.site.api, fresh.site.node, fresh.site.other
    fresh.deploy(GPU_OPERATOR)
    Section(fresh, "README.md", "Install").run("namespace.yaml")
    values = f"image.repository={IMAGE_REPOSITORY},goal=pack"
    fresh.shell(f"helm install numaplace charts/numaplace -n numaplace --set {values}")
    fresh.shell(f"kubectl label node {other.name} numaplace.io/enabled=true")
    fresh.shell("kubectl -n numaplace rollout status ds/numaplace")
    for one in (node, other):
        wait_until_attached(fresh, GPU_OPERATOR, node=one)

    # The broken GPU is the tightest gap of the cluster.
    (running,) = fresh.run(node, {NVIDIA: 3})
    (numa,), taken = fresh.numa_nodes(running), node.placement().ids(running, NVIDIA)
    (broken,) = {gpu for gpu, at in node.hardware.devices[NVIDIA].items() if at == numa} - taken
    until(lambda: "leftover" in str(fresh.fit_labels()), "the gap to attract pods")
    api.create(JOBS, job("train", broken=f"{node.name}/{broken}", node=None if may_move else node.name))

    def pods() -> list[Json]:
        return api.items("/api/v1/namespaces/default/pods?labelSelector=job-name%3Dtrain")

    try:
        until(
            lambda: api.get(f"{JOBS}/train")["status"].get("conditions"), "the Job's end", limit_seconds=180
        )
        attempts = {one["status"]["phase"]: one for one in pods()}
        assert sorted(attempts) == ["Failed", "Succeeded"]
        assert attempts["Failed"]["spec"]["nodeName"] == node.name
        print("the retry ran on", attempts["Succeeded"]["spec"]["nodeName"])
        assert "leftover" not in str(fresh.fit_labels()[0])
        said = fresh.shell(f"kubectl numaplace explain {running}").out
        assert f"on which a pod has just failed comes last: 1 {NVIDIA}" in said
    finally:
        fresh.shell("kubectl delete job train")
