"""Reads a scenario's ``steps`` section, in which pods come and go, and devices fail and recover."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from operator import attrgetter

from numaplace.config.yamlfile.document import Items, Node, Section
from numaplace.config.yamlfile.keys import Keys
from numaplace.config.yamlfile.kinds import Kind
from numaplace.config.yamlfile.names import DEVICE_ID, RESOURCE_NAME
from numaplace.config.yamlfile.readers import Leaf
from numaplace.core.model.device import Device
from numaplace.core.model.names import PodKey, ResourceName
from numaplace.core.model.pod import Pod, PodUid
from numaplace.simulate.scenario.manifests import Workload, is_manifest, read_manifests
from numaplace.simulate.scenario.marker import with_marker
from numaplace.simulate.scenario.not_applied import ignored_label_notes, misplaced_label_notes
from numaplace.simulate.scenario.pods import NAME, read_short_pod
from numaplace.simulate.scenario.records import (
    DEFAULT_NAMESPACE,
    Create,
    Delete,
    Health,
    Running,
    Step,
)

KINDS = ("create", "delete", "unhealthy", "healthy")
MAX_REPLICAS = 1000
MAX_PODS = 20_000
"""The maximum number of pods that a scenario's workloads, such as Deployments, may create in total."""

Devices = Mapping[ResourceName, tuple[Device, ...]]


def _parse_pod(text: str) -> tuple[str, str]:
    """Return (namespace, name); the namespace is empty if only a name is given."""
    namespace, slash, name = text.rpartition("/")
    return (NAME.parse(namespace) if slash else "", NAME.parse(name))


_POD: Kind[tuple[str, str]] = Kind("a pod's name, or namespace/name", _parse_pod)


def read_steps(
    keys: Keys, devices: Devices, *, running: Sequence[Running], manifests: Iterable[Keys], gated: bool
) -> tuple[tuple[Step, ...], tuple[str, ...]]:
    """Return the steps, and notes about objects that create no pod.

    A step is appended for each pod of ``manifests``. A pod must exist when it is deleted, and must not exist
    when it is created. The ``running`` pods exist from the start.

    If the scenario is ``gated``, a labelled Namespace gives the marker to its pods. Its position in the file
    does not matter, because a namespace is usually labelled long before its pods arrive.
    """
    history = _History(devices, running)
    if isinstance(keys.section.entries.get("steps"), Section):
        manifests = (*filter(None, [keys.mapping("steps")]), *manifests)
    else:
        for step in keys.mappings("steps"):
            history.read(step)
    history.create(tuple(manifests), need_pods=False)
    if not gated:
        why = "the marker needs the gate, which a goal uses if topologyManagerPolicy is not none"
        return tuple(history.steps), (*history.notes, *ignored_label_notes(history.labelled, why))
    steps = (
        with_marker(step) if isinstance(step, Create) and step.pod.namespace in history.labelled else step
        for step in history.steps
    )
    return tuple(steps), tuple(history.notes)


class _History:
    """The steps so far, and the pods that exist after them."""

    def __init__(self, devices: Devices, running: Sequence[Running]) -> None:
        self.steps: list[Step] = []
        self.notes: list[str] = []
        self.labelled: dict[str, str] = {}
        self._ids = {name: frozenset(device.id for device in found) for name, found in devices.items()}
        self._created: dict[PodKey, str] = {entry.pod.key: "the start" for entry in running}
        self._pods = 0
        self._replicas: dict[PodKey, list[PodKey]] = {}

    def read(self, keys: Keys) -> None:
        if is_manifest(keys):
            self.create([keys])
            return
        nodes = {kind: node for kind in KINDS if (node := keys.take(kind)) is not None}
        keys.reject_unknown_keys()
        if len(nodes) != 1:
            keys.problem(f"a step must have exactly one of {', '.join(KINDS)}")
            return
        kind, node = next(iter(nodes.items()))
        if kind == "delete":
            self._delete(keys, node)
        elif kind == "create" and isinstance(node, Items):
            self.create(tuple(keys.mappings(kind)))
        elif (opened := keys.open(kind, node)) is None:
            return
        elif kind != "create":
            self.steps.append(_read_health(opened, self._ids, healthy=kind == "healthy"))
        elif is_manifest(opened):
            self.create([opened])
        else:
            pod = read_short_pod(opened)
            self.notes += misplaced_label_notes(opened.section, opened.section, subject=f"pod {pod.name}")
            self._add(pod, partial(keys.problem, name=kind), where=keys.place(kind))

    def create(self, objects: Sequence[Keys], *, need_pods: bool = True) -> None:
        manifests = read_manifests(objects, need_pods=need_pods)
        self.notes += manifests.notes
        self.labelled |= manifests.labelled
        owned: dict[PodKey, list[PodKey]] = {}
        for workload in _oldest_first(manifests.workloads):
            keys = workload.keys
            if workload.replicas > MAX_REPLICAS:
                keys.problem(
                    f"{workload.replicas} replicas are too many for one node: at most {MAX_REPLICAS}"
                )
                continue
            before, self._pods = self._pods, self._pods + workload.replicas
            if self._pods > MAX_PODS:
                if before <= MAX_PODS:
                    keys.problem(f"too many pods for one node: a scenario creates at most {MAX_PODS}")
                continue
            if not workload.replicas:
                self.notes.append(f"{keys.where}: {workload.kind} {workload.pod.name} has no replicas")
            for pod in workload.pods():
                self._add(pod, keys.problem, where=keys.where)
                for name in {workload.owner, workload.pod.key} - {pod.key}:
                    owned.setdefault(name, []).append(pod.key)
        self._replicas |= owned
        nodes = sorted({workload.node for workload in manifests.workloads} - {""})
        if len(nodes) > 1:
            self.notes.append(
                f"{objects[0].where}: pods of {len(nodes)} nodes are created on this one: select them with "
                f"kubectl get pods --field-selector spec.nodeName={nodes[0]}"
            )

    def _add(self, pod: Pod, problem: Callable[[str], None], *, where: str) -> None:
        """Append a step that creates the pod.

        The step's number is part of the UID, so that a pod gets a new UID if it is deleted and created again.
        """
        if pod.name and pod.key in self._created:
            problem(f'a pod named "{pod.name}" was created at {self._created[pod.key]} and not deleted since')
        self._created[pod.key] = where
        self.steps.append(Create(replace(pod, uid=PodUid(f"{pod.name}-{len(self.steps)}"))))

    def _delete(self, keys: Keys, node: Node) -> None:
        """Append steps that delete a pod, or all pods of a workload.

        If the name has no namespace, all namespaces are searched.
        """
        namespace, name = keys.read(Leaf(_POD), node, name="delete", default=("", ""))
        if not name:
            return
        if not namespace:
            namespaces = sorted(
                {where for where, other in (*self._created, *self._replicas) if other == name}
            )
            namespace = namespaces[0] if len(namespaces) == 1 else DEFAULT_NAMESPACE
            if len(namespaces) > 1 and namespace not in namespaces:
                keys.problem(
                    f'several pods are named "{name}": write {namespaces[0]}/{name} or another namespace',
                    name="delete",
                )
                return
        key = (namespace, name)
        named = [key] if key in self._created else self._replicas.pop(key, [])
        pods = [pod for pod in named if self._created.pop(pod, None) is not None]
        if not pods:
            keys.problem(f'no pod named "{name}" was created before', name="delete")
        self.steps += (Delete(pod_name, namespace) for _, pod_name in pods)


def _oldest_first(workloads: Sequence[Workload]) -> Iterator[Workload]:
    """Sort the pods that come from an API server by creation time, because kubectl lists them by name.

    Other workloads keep their position.
    """
    stored = iter(sorted(filter(attrgetter("created"), workloads), key=attrgetter("created")))
    return (next(stored) if workload.created else workload for workload in workloads)


def _read_health(keys: Keys, ids: Mapping[ResourceName, frozenset[str]], *, healthy: bool) -> Health:
    resource = keys.required("resource", RESOURCE_NAME, ResourceName(""))
    named = keys.values("ids", DEVICE_ID)
    if not named:
        keys.problem('"ids" is missing: expected a list of device ids')
    if resource and resource not in ids:
        keys.problem(f"the node has no {resource}", name="resource")
    else:
        for id_ in named:
            if resource and id_ not in ids[resource]:
                keys.problem(f'{resource} has no device "{id_}"', name="ids")
    keys.reject_unknown_keys()
    return Health(resource, named, healthy)
