"""Pods that keep arriving on a node while a test changes the installation."""

import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from cluster.api import Json
from cluster.fresh import Fresh
from cluster.testsite import NodeSite
from harness.hardware import NVIDIA, VF
from harness.pods import Pod, unique
from harness.waiters import until

ADMITTED = "admitted"
PODS_AT_ONCE = 3
_PODS = "/api/v1/namespaces/default/pods"
_GPU_AND_VF = {NVIDIA: 1, VF: 1}


@contextmanager
def stream_of_pods(
    fresh: Fresh, node: NodeSite, limits: Mapping[str, str | int] = _GPU_AND_VF
) -> Iterator[list[str]]:
    """Run pods with these limits. Yield the outcomes so far: ``ADMITTED``, or the kubelet's message."""
    over, outcomes = threading.Event(), []

    def run() -> None:
        while not over.is_set():
            outcomes.append(_outcome_of_a_pod(fresh, node, limits))

    with ThreadPoolExecutor(PODS_AT_ONCE) as pool:
        threads = [pool.submit(run) for _ in range(PODS_AT_ONCE)]
        try:
            yield outcomes
        finally:
            over.set()
    for thread in threads:
        thread.result()


def wait_for_new_pod(outcomes: list[str]) -> None:
    """Wait for the outcome of a pod that is created after this call."""
    created = len(outcomes) + PODS_AT_ONCE
    until(lambda: len(outcomes) > created, "another pod of the stream")


def _outcome_of_a_pod(fresh: Fresh, node: NodeSite, limits: Mapping[str, str | int]) -> str:
    api, pod = fresh.site.api, Pod.of(unique("stream"), limits)
    path = f"{_PODS}/{pod.name}"
    # NRI acts after the admission. Pods that are deleted before they run would also swamp the runtime.
    must_run = "cpu" in limits

    def kubelets_status() -> Json | None:
        status = api.get(path)["status"]
        is_enough = "startTime" in status and not must_run
        return status if status["phase"] != "Pending" or is_enough else None

    node.create(pod)
    status = until(kubelets_status, f"the admission of {pod.name}", limit_seconds=120, every_seconds=0.1)
    # Without pod cgroups, as on these nodes, kubelet 1.34 can panic when a running pod is deleted by force
    # (doPodResizeAction).
    api.delete(path, grace_seconds=None if must_run else 0)
    until(
        lambda: not api.items(f"{_PODS}?fieldSelector=metadata.name={pod.name}"),
        f"the deletion of {pod.name}",
        limit_seconds=120,
        every_seconds=0.1,
    )
    return status.get("message", "failed") if status["phase"] == "Failed" else ADMITTED
