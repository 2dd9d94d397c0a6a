"""Removes ended pods from the PodResources List, in which kubelets before 1.34 keep them (``server_v1.go``).

Such a kubelet lists a Succeeded, Failed or rejected pod until the pod is deleted. The List call itself
releases the pod's devices. The pod's CPUs stay allocated until the CPU manager reconciles. Its memory stays
allocated until the next admission, which releases both CPUs and memory before it allocates
(``removeStaleState``). Kubelet 1.31 also keeps all resources of the last pod that it admitted until the next
admission (``pendingAdmissionPod``).

This module applies two rules to the List:

- A pod that the API server reports as ended is removed, even if the kubelet has not seen its deletion yet.
- A pod that loses all its devices has ended too. Its entry stays in the List, but without any resources. The
  entry is not removed, because a List has no UIDs. The same entry may soon stand for a new pod of the same
  name that is under admission.

If a removed or emptied entry later gains a resource, it belongs to a new pod of the same name. The entry is
then passed on unchanged again.
"""

from collections.abc import Collection, Container, Mapping
from dataclasses import dataclass, field

from numaplace.core.model.names import NO_IDS, PodKey, ResourceName
from numaplace.core.model.pod import PodUid
from numaplace.core.model.podresources import ContainerUse, PodUse
from numaplace.core.state.admission import has_cpus_or_memory
from numaplace.core.state.pod_objects import PodObjects
from numaplace.core.state.pod_totals import contribution_of


@dataclass(frozen=True, slots=True)
class Phases:
    """The node's pods according to the API server."""

    active: Container[PodKey] = frozenset()
    ended: Mapping[PodKey, PodUid] = frozendict()


@dataclass(frozen=True, slots=True)
class Ended:
    """A pod whose end the API server has just reported.

    ``failed`` is true if a container has failed by itself: the pod ended that way, or was deleted soon after.
    ``workload`` is ``Pod.workload``.
    """

    key: PodKey
    failed: bool = False
    requested: Collection[ResourceName] = ()
    workload: str = ""


@dataclass(frozen=True, slots=True)
class EndedPods:
    """An immutable record of the ended pods. Start with a new one when the kubelet restarts."""

    _objects: PodObjects = field(default_factory=PodObjects)
    _removed: frozenset[PodKey] = frozenset()
    _emptied: Mapping[PodKey, PodUse] = frozendict()
    _applied_uids: frozenset[PodUid] = frozenset()
    """The ended pods whose entries have already been removed once.

    While the API server is unreachable, an ended pod stays in ``Phases.ended``. It must not cause the removal
    of a new pod of the same name.
    """

    @property
    def active(self) -> tuple[PodUse, ...]:
        """The last List without ended pods. An unchanged pod is returned as the same Python object."""
        pods = self._objects.pods
        if not self._removed and not self._emptied:
            return pods
        return tuple(self._emptied.get(pod.key, pod) for pod in pods if pod.key not in self._removed)

    def after_list(self, pods: tuple[PodUse, ...], phases: Phases) -> EndedPods:
        objects = self._objects.then(pods)
        before = {pod.key: pod for pod in objects.gone}
        shrunk = {
            pod.key: pod
            for pod in objects.added
            if pod.key in before and _has_nothing_new(pod, before[pod.key])
        }
        grown = [pod for pod in objects.added if pod.key not in shrunk]
        replaced = {pod.key for pod in grown} | (before.keys() - shrunk.keys())

        # Each admission releases the resources of all ended pods. So after an admission, an entry that still
        # has resources belongs to an active pod.
        admitted = any(has_cpus_or_memory(container) for pod in grown for container in pod.containers)
        emptied = {} if admitted else {key: pod for key, pod in self._emptied.items() if key not in replaced}
        for key, pod in shrunk.items():
            if _has_devices(before[key]) and not _has_devices(pod) and pod.holds_resources:
                emptied[key] = PodUse(*key, tuple(ContainerUse(one.name) for one in pod.containers))

        removed = {key for key in self._removed - replaced if key not in phases.active}
        applied = self._applied_uids.intersection(phases.ended.values())
        if len(applied) < len(phases.ended):
            reported = {pod.key for pod in pods} & phases.ended.keys()
            removed.update(key for key in reported if phases.ended[key] not in applied)
            applied = applied.union(phases.ended[key] for key in reported)
        return EndedPods(objects, frozenset(removed), emptied, applied)


def _has_devices(pod: PodUse) -> bool:
    return any(container.devices for container in pod.containers)


def _has_nothing_new(pod: PodUse, before: PodUse) -> bool:
    """Return whether the entry has only resources that it also had ``before``."""
    if _has_devices(pod) and not _has_devices(before):
        return False  # The usual case: the pod was under admission, and has received its devices since.
    now, then = contribution_of(pod), contribution_of(before)
    devices = dict(then.devices)
    return (
        now.cpus <= then.cpus
        and set(now.memory) <= set(then.memory)
        and all(ids <= devices.get(resource, NO_IDS) for resource, ids in now.devices)
    )
