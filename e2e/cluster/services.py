"""Deployments and StatefulSets on emulated nodes. Their pods become ready, and end when they are deleted."""

import contextlib
import subprocess
from collections import Counter
from collections.abc import Callable, Iterable

from cluster.api import ApiError, Json
from cluster.builds import built
from cluster.emulated_nodes import EmulatedNodes
from cluster.gated import PODS, GatedCluster
from harness.hardware import NVIDIA
from harness.pods import Pod

APPS = "/apis/apps/v1/namespaces/default"
BUDGETS = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
_READY = {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}


def template(app: str, gpus: int, *, cpus: int = 0, **spec: object) -> Json:
    """Return a pod template. By default it requests CPUs in step with its GPUs."""
    pod = Pod.of(app, {NVIDIA: gpus}).manifest()["spec"]
    pod["containers"][0]["resources"]["requests"] = {"cpu": str(cpus or 4 * gpus), "memory": f"{4 * gpus}Gi"}
    defaults = {"restartPolicy": "Always", "terminationGracePeriodSeconds": 30}
    return {"metadata": {"labels": {"app": app}}, "spec": pod | defaults | spec}


class Services:
    """The emulated kubelets only admit pods. Each ``wait`` does the rest of their work at the API server."""

    def __init__(self, cluster: GatedCluster, nodes: EmulatedNodes) -> None:
        self.cluster, self.nodes = cluster, nodes

    def deploy(self, pod: Json, replicas: int, *, plural: str = "deployments", **more: object) -> None:
        app = pod["metadata"]["labels"]["app"]
        spec = {"replicas": replicas, "selector": {"matchLabels": {"app": app}}, "template": pod, **more}
        self.cluster.api.create(f"{APPS}/{plural}", {"metadata": {"name": app}, "spec": spec})

    def create(self, name: str, pod: Json) -> None:
        self.cluster.api.create(PODS, pod | {"metadata": pod["metadata"] | {"name": name}})

    def wait(self, condition: Callable[[], object], what: str) -> None:
        def holds() -> object:
            self._report_pods()
            return condition()

        self.cluster.wait(holds, what, detail=self._pending)

    def wait_running(self, count: int) -> None:
        self.wait(lambda: self.cluster.phases() == Counter(Running=count), f"{count} pods to run")

    def wait_rolled_out(self, app: str) -> None:
        """Wait until a Deployment has only ready replicas of its current template."""

        def is_rolled_out() -> bool:
            found = self.cluster.api.get(f"{APPS}/deployments/{app}")
            status = found["status"]
            counts = {status.get("updatedReplicas"), status.get("readyReplicas"), self.hosts(app).total()}
            is_current = status.get("observedGeneration") == found["metadata"]["generation"]
            return is_current and counts == {found["spec"]["replicas"]}

        self.wait(is_rolled_out, f"the rollout of {app}")
        self.nodes.wait_for_labels()

    def starts(self, app: str, replicas: int) -> bool:
        """Wait until all replicas are admitted, or one is unschedulable."""

        def own(names: Iterable[str]) -> int:
            return sum(name.startswith(f"{app}-") for name in list(names))

        nodes = self.nodes
        self.wait(lambda: own(nodes.unschedulable) or own(nodes.running) == replicas, f"the pods of {app}")
        return own(nodes.running) == replicas

    def run(self, command: str) -> None:
        """Run a printed kubectl command in a shell."""
        env = {
            "PATH": str(built("kubectl").parent),
            "KUBECONFIG": str(self.cluster.plane.kubeconfig("admin")),
        }
        with subprocess.Popen(
            ["/bin/sh", "-c", f"exec {command}"], env=env | {"HOME": str(built("scratch"))}
        ) as process:
            try:
                self.wait(lambda: process.poll() is not None, command)
            finally:
                process.kill()
        assert process.returncode == 0, command

    def hosts(self, app: str) -> Counter[str]:
        pods = self.cluster.pods().items()
        return Counter(pod["spec"].get("nodeName") for name, pod in pods if name.startswith(f"{app}-"))

    def clear(self) -> None:
        self.cluster.api.delete(BUDGETS)
        self.cluster.clear()
        self.wait(lambda: not self.nodes.running, "the kubelets to end all pods")
        self.nodes.wait_for_labels()

    def _report_pods(self) -> None:
        for name, pod in self.cluster.pods().items():
            if name not in self.nodes.running:
                continue
            # A controller may have deleted the pod since the listing.
            with contextlib.suppress(ApiError):
                if "deletionTimestamp" in pod["metadata"]:
                    self._end(name)
                elif pod["status"]["phase"] == "Pending" and "nodeName" in pod["spec"]:
                    self.cluster.api.patch(f"{PODS}/{name}/status", _READY)

    def _end(self, pod: str) -> None:
        self.nodes.delete([pod])

    def _pending(self) -> dict[str, Json]:
        pods = self.cluster.pods().items()
        return {name: pod["status"] for name, pod in pods if pod["status"]["phase"] != "Running"}
