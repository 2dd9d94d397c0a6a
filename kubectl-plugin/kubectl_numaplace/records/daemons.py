"""numaplace's own pods, and their DaemonSets."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from kubectl_numaplace.records.fields import (
    RELEASE_LABEL,
    Json,
    condition,
    each,
    field,
    find,
    host_paths,
    label,
    mapping,
    name_of,
    namespace_of,
    value_of,
)

GENERATION_LABEL = "pod-template-generation"
_GENERATION_ANNOTATION = "deprecated.daemonset.template.generation"
NODE_TERMS = "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms"


@dataclass(frozen=True)
class Daemon:
    """A daemon's pod."""

    namespace: str
    name: str
    node: str
    """Empty until the pod is scheduled."""
    intended_node: str
    created: str
    daemon_set: str
    generation: str
    release: str

    phase: str
    is_terminating: bool
    is_ready: bool
    """The pod's condition, which Kubernetes clears when the node stops responding."""
    container_is_ready: bool
    """Only the kubelet writes a container's status, so it stays ready on a dead node."""
    container_runs: bool
    """False in a crash loop, in which the phase is still Running."""
    has_restarted: bool
    obstacles: tuple[str, ...]

    addresses: tuple[str, ...]
    """``podIP`` first. A dual-stack pod has a second address."""
    port: int
    config_file: str
    mounts_relay: bool

    @property
    def is_running(self) -> bool:
        return self.phase == "Running" and not self.is_terminating

    @property
    def has_ended(self) -> bool:
        return self.phase in ("Succeeded", "Failed")

    @property
    def node_seems_down(self) -> bool:
        return self.container_is_ready and not self.is_ready

    @property
    def state(self) -> str:
        return f"pod {self.name}: {'being deleted, ' if self.is_terminating else ''}{self.phase}"


@dataclass(frozen=True)
class DaemonSet:
    """A DaemonSet of any program. ``max_surge`` and ``max_unavailable`` are numbers or percentages."""

    namespace: str
    name: str
    uid: str
    release: str
    generation: str
    pod_labels: Mapping[str, str]
    host_paths: Mapping[str, str]
    strategy: str
    max_surge: str
    max_unavailable: str
    desired_pods: int
    updated_pods: int

    @property
    def is_rolling_out(self) -> bool:
        return self.updated_pods < self.desired_pods


def read_daemon(pod: Json, container_name: str) -> Daemon:
    container = find(each(pod, "spec.containers"), "name", container_name)
    status = find(each(pod, "status.containerStatuses"), "name", container_name)
    node = field(pod, "spec.nodeName", "")
    return Daemon(
        namespace=namespace_of(pod),
        name=name_of(pod),
        node=node,
        intended_node=node or _node_in_affinity(pod),
        created=field(pod, "metadata.creationTimestamp", ""),
        daemon_set=find(each(pod, "metadata.ownerReferences"), "kind", "DaemonSet").get("name", ""),
        generation=label(pod, GENERATION_LABEL),
        release=label(pod, RELEASE_LABEL),
        phase=field(pod, "status.phase", ""),
        is_terminating=bool(field(pod, "metadata.deletionTimestamp", "")),
        is_ready=condition(pod, "Ready").get("status") == "True",
        container_is_ready=bool(status.get("ready")),
        container_runs="running" in mapping(status, "state"),
        has_restarted=bool(status.get("restartCount") or status.get("lastState")),
        obstacles=tuple(obstacles_of(pod)),
        addresses=tuple(one["ip"] for one in each(pod, "status.podIPs")) or (field(pod, "status.podIP", ""),),
        port=find(each(container, "ports"), "name", "http").get("containerPort", 0),
        config_file=value_of("--config", each(container, "args")),
        mounts_relay=any(
            volume["name"] == "relay" or "/numaplace" in field(volume, "hostPath.path", "")
            for volume in each(pod, "spec.volumes")
        ),
    )


def runs_daemon(pod: Json, container_name: str) -> bool:
    """Recognise a daemon without its labels, which can differ in another release."""
    return each(find(each(pod, "spec.containers"), "name", container_name), "args")[:1] == ["run"]


def obstacles_of(pod: Json) -> Iterator[str]:
    """Yield the reasons why a pod cannot be scheduled or started."""
    if field(pod, "metadata.deletionTimestamp", ""):
        return
    subject = f"pod {namespace_of(pod)}/{name_of(pod)}"
    scheduled = condition(pod, "PodScheduled")
    if scheduled.get("status") == "False":
        yield f"{subject} cannot be scheduled: {scheduled.get('message', '')}"
    for status in each(pod, "status.containerStatuses"):
        waiting = mapping(status, "state.waiting")
        if waiting and waiting.get("reason") not in ("ContainerCreating", "PodInitializing"):
            yield f"{subject} cannot start ({waiting.get('reason', '')}): {waiting.get('message', '')}"


def creation_failures_of(deployment: Json) -> Iterator[str]:
    if failure := condition(deployment, "ReplicaFailure"):
        subject = f"Deployment {namespace_of(deployment)}/{name_of(deployment)}"
        yield f"{subject} cannot create pods: {failure.get('message', '')}"


def read_daemon_set(item: Json) -> DaemonSet:
    return DaemonSet(
        namespace=namespace_of(item),
        name=name_of(item),
        uid=field(item, "metadata.uid", ""),
        release=label(item, RELEASE_LABEL),
        generation=mapping(item, "metadata.annotations").get(_GENERATION_ANNOTATION, "1"),
        pod_labels=mapping(item, "spec.selector.matchLabels"),
        host_paths=host_paths(mapping(item, "spec.template.spec")),
        strategy=field(item, "spec.updateStrategy.type", "RollingUpdate"),
        max_surge=str(field(item, "spec.updateStrategy.rollingUpdate.maxSurge", 0)),
        max_unavailable=str(field(item, "spec.updateStrategy.rollingUpdate.maxUnavailable", 1)),
        desired_pods=field(item, "status.desiredNumberScheduled", 0),
        updated_pods=field(item, "status.updatedNumberScheduled", 0),
    )


def _node_in_affinity(pod: Json) -> str:
    """Return the node for which the DaemonSet controller has created a pod."""
    requirements = (one for term in each(pod, NODE_TERMS) for one in each(term, "matchFields"))
    return "".join(each(find(requirements, "key", "metadata.name"), "values")[:1])
