"""Runs pods and Deployments on nodes of the real cluster. For pods, it implements ``harness.backend``."""

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from cluster.anycluster import IMAGE, Node
from cluster.api import Api, Json
from harness import podresources
from harness.podresources import Held
from harness.pods import EXIT_COMMAND, Pod
from harness.rejections import Rejected
from harness.waiters import until

_PODS = "/api/v1/namespaces/default/pods"
_DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"

# Each container writes its cpuset, environment and devices to its log.
_REPORT = 'grep _allowed_list: /proc/self/status; env; find /dev -type c; echo "end of report"'
_END = "end of report"


@dataclass(frozen=True, slots=True)
class Inside:
    """A container's own view of its environment variables, character devices and cpuset.

    ``cpus`` and ``memory_nodes`` are in the kernel's list format, such as ``0-3``.
    """

    envs: Mapping[str, str]
    devices: frozenset[str]
    cpus: str
    memory_nodes: str


class ClusterNodes:
    """Manages pods of the namespace ``default`` on these nodes. Among several, the scheduler chooses."""

    def __init__(self, api: Api, nodes: Sequence[Node]) -> None:
        self.api = api
        self._nodes = tuple(nodes)

    def create(self, pod: Pod, *, scheduler: str = "default-scheduler") -> None:
        manifest = self.manifest(pod)
        manifest["spec"]["schedulerName"] = scheduler
        self.api.create(_PODS, manifest)

    def create_static(self, pod: Pod) -> None:
        """Create a static pod, without the API server. The kubelet appends the node's name to its name."""
        (node,) = self._nodes
        manifest = self.manifest(pod)
        unfinished = node.manifests / f".{pod.name}"
        unfinished.write_text(json.dumps(manifest))
        unfinished.replace(node.manifests / f"{pod.name}.json")

    def delete_static(self, pod: Pod) -> None:
        (node,) = self._nodes
        (node.manifests / f"{pod.name}.json").unlink(missing_ok=True)

    def static_name(self, pod: Pod) -> str:
        """Return the name by which kubelet and API server know a static pod."""
        (node,) = self._nodes
        return f"{pod.name}-{node.name}"

    def manifest(self, pod: Pod) -> Json:
        manifest: Json = pod.manifest()
        spec = manifest["spec"]
        for container in [*spec["initContainers"], *spec["containers"]]:
            _run_here(container)
        if len(self._nodes) == 1:
            spec["nodeSelector"] = {"kubernetes.io/hostname": self._nodes[0].name}
        return manifest

    def delete(self, name: str) -> None:
        self.api.delete(f"{_PODS}/{name}")

    def running(self, name: str) -> frozenset[str]:
        status = self.api.get(f"{_PODS}/{name}")["status"]
        states = [*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())]
        return frozenset(one["name"] for one in states if "running" in one["state"])

    def rejected(self, name: str) -> Rejected | None:
        return Rejected.of(self.api.get(f"{_PODS}/{name}")["status"])

    def held(self) -> dict[str, dict[str, Held]]:
        return {
            pod: held
            for node in self._nodes
            for pod, held in podresources.list_pods(node.pod_resources).items()
        }

    def allocatable(self) -> dict[str, frozenset[str]]:
        """The healthy devices that the kubelet knows, per resource."""
        (node,) = self._nodes
        return podresources.allocatable_devices(node.pod_resources)

    def given(self, pod: str, container: str) -> Inside:
        """Return the container's own view, from the report in its log."""
        log = until(lambda: self._report(pod, container), f"the report of {pod}")
        lines = log.splitlines()
        envs = dict(line.split("=", 1) for line in lines if re.match(r"\w[\w.\-]*=", line))
        cpus, memory_nodes = (
            next(line.split()[1] for line in lines if line.startswith(f"{name}_allowed_list:"))
            for name in ("Cpus", "Mems")
        )
        devices = frozenset(line for line in lines if line.startswith("/dev/"))
        return Inside(envs, devices, cpus, memory_nodes)

    def _report(self, pod: str, container: str) -> str | None:
        log = self.api.text(f"{_PODS}/{pod}/log?container={container}")
        return log if _END in log else None

    def event(self, pod: str, reason: str) -> Json | None:
        """The newest event about the pod with this reason."""
        fields = f"involvedObject.name%3D{pod},reason%3D{reason}"
        events = self.api.items(f"/api/v1/namespaces/default/events?fieldSelector={fields}")
        return events[-1] if events else None

    def deploy(self, name: str, limits: Mapping[str, str | int], *, replicas: int) -> None:
        """Make a Deployment, and wait until all its pods run."""
        spec = self.manifest(Pod.of(name, limits))["spec"]
        labels = {"app": name}
        body: Json = {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": name},
            "spec": {
                "replicas": replicas,
                "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": spec},
            },
        }
        self.api.create(_DEPLOYMENTS, body)
        self.wait_scaled(name, replicas)

    def scale(self, name: str, replicas: int) -> None:
        """Change the number of pods; do not wait."""
        self.api.patch(f"{_DEPLOYMENTS}/{name}", {"spec": {"replicas": replicas}})

    def wait_scaled(self, name: str, replicas: int) -> None:
        """Wait until the Deployment has exactly ``replicas`` pods, all running and none terminating."""

        def scaled() -> bool:
            pods, running = self.pods_of(name), self.running_pods_of(name)
            return len(pods) == replicas and sorted(pods) == sorted(running) == sorted(self.held_by(name))

        until(
            scaled,
            f"{replicas} pods of {name}",
            limit_seconds=90,
            detail=lambda: [one["status"] for one in self._pods_of(name)],
        )

    def held_by(self, name: str) -> dict[str, dict[str, Held]]:
        """Return the resources of the Deployment's pods, as PodResources reports them."""
        return {pod: held for pod, held in self.held().items() if pod.startswith(f"{name}-")}

    def pods_of(self, name: str) -> list[str]:
        """Names of the Deployment's pods, without those that have failed."""
        return [_name(pod) for pod in self._pods_of(name) if pod["status"].get("phase") != "Failed"]

    def refused_pods_of(self, name: str) -> dict[str, str]:
        """Return the reason for each pod of the Deployment that the kubelet rejected, by name."""
        failed = (pod for pod in self._pods_of(name) if pod["status"].get("phase") == "Failed")
        return {_name(pod): str(pod["status"].get("reason")) for pod in failed}

    def running_pods_of(self, name: str) -> list[str]:
        return [
            _name(pod)
            for pod in self._pods_of(name)
            if pod["status"].get("phase") == "Running" and "deletionTimestamp" not in pod["metadata"]
        ]

    def _pods_of(self, name: str) -> list[Json]:
        return self.api.items(f"{_PODS}?labelSelector=app%3D{name}")

    def phases(self) -> dict[str, tuple[str, str]]:
        """Name -> phase and reason of all pods."""
        found = {_name(pod): pod["status"] for pod in self.api.items(_PODS)}
        return {name: (status["phase"], status.get("reason", "")) for name, status in found.items()}

    def clear(self) -> None:
        """Delete all Deployments and pods, and wait until the kubelet has none of them."""
        for deployment in self.api.items(_DEPLOYMENTS):
            self.api.delete(f"{_DEPLOYMENTS}/{_name(deployment)}")
        until(lambda: not self.api.items(_DEPLOYMENTS), "the Deployments to be gone")

        def gone() -> bool:
            pods = self.api.items(_PODS)
            for pod in pods:
                if "deletionTimestamp" not in pod["metadata"]:
                    self.api.delete(f"{_PODS}/{_name(pod)}")
            return not pods

        until(gone, "the pods to be gone", limit_seconds=60)


def _run_here(container: Json) -> None:
    ends = container.get("command") == [EXIT_COMMAND]
    container |= {
        "image": IMAGE,
        "command": ["sh", "-c", _REPORT if ends else f"{_REPORT}; exec sleep infinity"],
    }


def _name(item: Json) -> str:
    return str(item["metadata"]["name"])
