"""Pods that share a node with the stories' pods, but whose owners do not want them steered."""

from cluster.api import Json
from cluster.gated import GatedCluster, Worker
from harness.pods import Container, Pod, unique

OPTED_OUT = {"numaplace.io/inject-marker": "false"}

_WHOLE = {"cpu": 2, "memory": "128Mi"}
_FRACTION = {"cpu": "500m", "memory": "1024Mi"}
_BY_NAMESPACE = {
    "ingress": Pod("ingress", (Container("main", _WHOLE),)),
    "monitoring": Pod("prometheus", (Container("main", _FRACTION),)),
    "default": Pod("cache", (Container("main", _WHOLE),), (Container("proxy", _WHOLE, sidecar=True),)),
}


class Bystanders:
    """Bare pods, so that no controller hides a rejection. Those in ``default`` have ``labels``."""

    def __init__(self, cluster: GatedCluster, labels: Json) -> None:
        self._cluster, self._labels = cluster, labels
        self._paths: list[str] = []
        for namespace in _BY_NAMESPACE:
            path = f"/api/v1/namespaces/{namespace}"
            if not cluster.api.exists(path):
                cluster.kubectl("create", "namespace", namespace)
            cluster.wait(lambda at=path: cluster.api.items(f"{at}/serviceaccounts"), "its service account")

    def add(self) -> None:
        """Create a further pod of each namespace for each worker."""
        for worker in self._cluster.workers:
            for namespace, pod in _BY_NAMESPACE.items():
                name, manifest, path = (
                    unique(pod.name),
                    pod.manifest(),
                    f"/api/v1/namespaces/{namespace}/pods",
                )
                manifest["metadata"] = {
                    "name": name,
                    "labels": self._labels if namespace == "default" else {},
                }
                manifest["spec"]["nodeSelector"] = {"kubernetes.io/hostname": worker.name}
                self._cluster.api.create(path, manifest)
                self._paths.append(f"{path}/{name}")

    def fates(self) -> list[tuple[str, int, int]]:
        """Wait until each pod runs or has failed. Return its phase, restarts and exclusive CPUs."""
        return [
            self._cluster.wait(lambda at=path: self._fate(at), f"{path} to start") for path in self._paths
        ]

    def _fate(self, path: str) -> tuple[str, int, int] | None:
        pod = self._cluster.api.get(path)
        name, status = pod["metadata"]["name"], pod["status"]
        if status["phase"] != "Running":
            return ("Failed", 0, 0) if status["phase"] == "Failed" else None
        worker, (main,) = self._worker_of(pod), status["containerStatuses"]
        # After a reboot, the status still describes the old container for a while.
        if not worker.runtime.is_running(main.get("containerID", "").rpartition("/")[2]):
            return None
        return "Running", main["restartCount"], len(worker.held()[name].cpus)

    def _worker_of(self, pod: Json) -> Worker:
        return next(one for one in self._cluster.workers if one.name == pod["spec"]["nodeName"])

    def delete(self) -> None:
        while self._paths:
            self._cluster.api.delete(self._paths.pop(), grace_seconds=0)
