"""Creates pods and containers in a real container runtime as a kubelet would, but without one."""

import json
from dataclasses import dataclass
from pathlib import Path

import cri_pb2 as pb
import cri_pb2_grpc as rpc
import grpc

from harness.podresources import CHANNEL_OPTIONS

LIMIT_SECONDS = 60.0
SHARES_PER_CPU = 1024
PERIOD_US = 100_000
SHARED_MILLI_CPUS = 100


@dataclass(frozen=True, slots=True)
class Sandbox:
    """A pod. The cgroup of a ``guaranteed`` pod is directly below kubepods, not in one for its class."""

    id: str
    config: pb.PodSandboxConfig
    guaranteed: bool


@dataclass(frozen=True, slots=True)
class Attempt:
    """One instance of a container; ``number`` is its restart count."""

    id: str
    sandbox: str
    number: int
    running: bool


class CriClient:
    """A synchronous CRI client. All its containers run ``image``."""

    def __init__(self, socket: Path, *, image: str) -> None:
        self._target = f"unix:{socket}"
        self._image = image
        self._attempt = 0
        self.connect()

    def connect(self) -> None:
        """Open a new channel. After a restart of the runtime, the old one would wait out its backoff."""
        self._runtime = rpc.RuntimeServiceStub(grpc.insecure_channel(self._target, options=CHANNEL_OPTIONS))

    def version(self) -> str | None:
        """Return the runtime's name and version, or ``None`` if it does not respond."""
        try:
            found = self._runtime.Version(pb.VersionRequest(), timeout=2)
        except grpc.RpcError:
            return None
        return f"{found.runtime_name} {found.runtime_version}"

    def run_pod(self, name: str, uid: str, *, guaranteed: bool) -> Sandbox:
        """Start a pod's sandbox, on the host's network."""
        config = pb.PodSandboxConfig(
            metadata=pb.PodSandboxMetadata(name=name, uid=uid, namespace="default"),
            labels=_labels(name, uid),
            annotations={"kubernetes.io/config.source": "api"},
        )
        config.linux.cgroup_parent = f"/kubepods/{'' if guaranteed else 'burstable/'}pod{uid}"
        config.linux.security_context.namespace_options.network = pb.NODE
        made = self._runtime.RunPodSandbox(pb.RunPodSandboxRequest(config=config), timeout=LIMIT_SECONDS)
        return Sandbox(made.pod_sandbox_id, config, guaranteed)

    def run_container(self, sandbox: Sandbox, name: str, *, cpus: int) -> str:
        """Create and start a container with ``cpus`` whole CPUs, or 100m for 0. Return its id."""
        pod = sandbox.config.metadata
        config = pb.ContainerConfig(
            metadata=pb.ContainerMetadata(name=name, attempt=self._attempt),
            image=pb.ImageSpec(image=self._image, user_specified_image=self._image),
            labels={**_labels(pod.name, pod.uid), "io.kubernetes.container.name": name},
        )
        self._attempt += 1
        config.linux.resources.CopyFrom(_resources(cpus))
        request = pb.CreateContainerRequest(
            pod_sandbox_id=sandbox.id, config=config, sandbox_config=sandbox.config
        )
        made: str = self._runtime.CreateContainer(request, timeout=LIMIT_SECONDS).container_id
        self._runtime.StartContainer(pb.StartContainerRequest(container_id=made), timeout=LIMIT_SECONDS)
        return made

    def running(self) -> dict[tuple[str, str], str]:
        """Return the ids of all running containers, by the names of pod and container."""
        state = pb.ContainerStateValue(state=pb.CONTAINER_RUNNING)
        request = pb.ListContainersRequest(filter=pb.ContainerFilter(state=state))
        found = self._runtime.ListContainers(request, timeout=LIMIT_SECONDS).containers
        return {(one.labels["io.kubernetes.pod.name"], one.metadata.name): one.id for one in found}

    def latest_attempts(self) -> dict[tuple[str, str], Attempt]:
        """Return each container's newest instance, in any state, by the names of pod and container."""
        found = self._runtime.ListContainers(pb.ListContainersRequest(), timeout=LIMIT_SECONDS).containers
        return {
            (container.labels["io.kubernetes.pod.name"], container.metadata.name): Attempt(
                container.id,
                container.pod_sandbox_id,
                container.metadata.attempt,
                container.state == pb.CONTAINER_RUNNING,
            )
            for container in sorted(found, key=lambda container: container.created_at)
        }

    def env(self, container: str) -> dict[str, str]:
        """Return the variables in a container's OCI spec."""
        request = pb.ContainerStatusRequest(container_id=container, verbose=True)
        info = json.loads(self._runtime.ContainerStatus(request, timeout=LIMIT_SECONDS).info["info"])
        return dict(item.split("=", 1) for item in info["runtimeSpec"]["process"]["env"])

    def resize(self, container: str, *, cpus: int) -> None:
        """Change the whole CPUs of a running container, as the kubelet resizes in place."""
        request = pb.UpdateContainerResourcesRequest(container_id=container, linux=_resources(cpus))
        self._runtime.UpdateContainerResources(request, timeout=LIMIT_SECONDS)

    def end_container(self, container: str) -> None:
        self._runtime.StopContainer(
            pb.StopContainerRequest(container_id=container, timeout=0), timeout=LIMIT_SECONDS
        )
        self._runtime.RemoveContainer(
            pb.RemoveContainerRequest(container_id=container), timeout=LIMIT_SECONDS
        )

    def end_pod(self, sandbox: Sandbox) -> None:
        """Stop and remove the pod's sandbox, with any remaining containers."""
        stop = pb.StopPodSandboxRequest(pod_sandbox_id=sandbox.id)
        self._runtime.StopPodSandbox(stop, timeout=LIMIT_SECONDS)
        remove = pb.RemovePodSandboxRequest(pod_sandbox_id=sandbox.id)
        self._runtime.RemovePodSandbox(remove, timeout=LIMIT_SECONDS)


def _labels(pod: str, uid: str) -> dict[str, str]:
    return {
        "io.kubernetes.pod.name": pod,
        "io.kubernetes.pod.namespace": "default",
        "io.kubernetes.pod.uid": uid,
    }


def _resources(cpus: int) -> pb.LinuxContainerResources:
    milli_cpus = 1000 * cpus or SHARED_MILLI_CPUS
    return pb.LinuxContainerResources(
        cpu_shares=milli_cpus * SHARES_PER_CPU // 1000,
        cpu_period=PERIOD_US,
        cpu_quota=milli_cpus * PERIOD_US // 1000,
        memory_limit_in_bytes=64 << 20,
    )
