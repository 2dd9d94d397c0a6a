"""Infers which pod is under admission, because GetPreferredAllocation does not name it.

The kubelet admits one pod at a time, and shows it in the PodResources List before it allocates anything
(``HandlePodAdditions``). It admits the containers in order, init containers first
(``allocateAlignedResources``). Each container first gets its devices, one resource at a time and in random
order. Then it gets exclusive CPUs, and then memory (``AddHintProvider``). Therefore:

1. When a new pod appears in a List, all pods of the previous List have finished admission.
2. Until a new pod appears, the pod under admission stays the same.
3. A container has finished if it has exclusive CPUs or memory, or if a later container has any resource.
4. The kubelet does not call for a resource that the container already has.

Several pods may appear at once, and init containers are not listed, so there may be several candidates. A
grant is one of numaplace's responses to Allocate (``ledger``). The latest grant helps to choose among the
candidates.
"""

from dataclasses import dataclass, replace

from numaplace.core.model.names import PodKey, ResourceName
from numaplace.core.model.podresources import ContainerUse, PodUse
from numaplace.core.state.ledger import Grant
from numaplace.core.state.list_change import Entries, ListChange


@dataclass(frozen=True, slots=True)
class UnderAdmission:
    """The List entries of the pods that may be under admission. A recreated pod may appear twice."""

    possible: tuple[PodUse, ...] = ()

    @property
    def candidates(self) -> tuple[PodKey, ...]:
        return tuple(sorted({pod.key for pod in self.possible}))

    @property
    def pod(self) -> PodUse | None:
        """The pod under admission, if only one is possible."""
        return self.possible[0] if len(self.possible) == 1 else None


def partly_allocated_container(
    admission: UnderAdmission, resource: ResourceName, *, latest: Grant | None = None
) -> ContainerUse | None:
    """Return the container that a call for ``resource`` is for, if it already has other devices.

    This function uses only the List, and needs no pod spec. The result is the pod's last container that has
    any resource, unless rules 3 and 4 of the module's docstring exclude that container. If other containers
    follow it in the pod, the call may also be for one of them. In that case the container is returned only if
    it has the devices of the ``latest`` grant.

    If the call is for a later container after all, that container's devices are placed near those of the
    earlier container. The pod may then be spread less than the configured strategy wants, but the mistake
    causes no rejection.
    """
    pod = admission.pod
    last = -1 if pod is None else last_allocated_index(pod)
    if pod is None or last < 0:
        return None
    container = pod.containers[last]
    if has_cpus_or_memory(container) or has_resource(container, resource):
        return None
    if last < len(pod.containers) - 1 and (latest is None or not _holds(container, latest)):
        return None
    return container


@dataclass(frozen=True, slots=True)
class AdmissionLog:
    """Tracks which pods have finished admission; they are ``complete``.

    Pass every List, in the order of the calls. Start a new log when the kubelet restarts, because it admits
    all pods again. A List has no UIDs, so a pod that is recreated between two Lists is detected only if its
    predecessor had resources.
    """

    complete: frozenset[PodKey] = frozenset()
    _decided_at_seconds: float | None = None
    """The time of the first response to GetPreferredAllocation since a new pod last appeared."""

    def after_list(self, change: ListChange) -> AdmissionLog:
        """Note a List. If it has a new pod, all other pods are complete. Pods that are gone are forgotten."""
        pods = change.pods
        if not pods:
            return self
        if pods.added:
            return AdmissionLog(frozenset(change.entries).difference(pods.added, pods.emptied))
        return replace(self, complete=self.complete.difference(pods.gone, pods.emptied))

    def admission_for(
        self, entries: Entries, resource: ResourceName, *, latest: Grant | None = None
    ) -> UnderAdmission:
        """Return the pods for which the kubelet may be calling about this resource.

        ``latest`` is the latest grant. Suppose that numaplace responded to GetPreferredAllocation before that
        grant, and no new pod has appeared since that response. Then the pod that got the grant is still under
        admission (rule 2 of the module's docstring). So if exactly one candidate has the grant's devices,
        only that candidate is returned.
        """
        unfinished = (pod for key in entries.keys() - self.complete for pod in entries[key])
        possible = tuple(pod for pod in unfinished if may_request(pod, resource))
        since = self._decided_at_seconds
        if len(possible) > 1 and latest is not None and since is not None and latest.at_seconds >= since:
            holders = tuple(pod for pod in possible if any(_holds(one, latest) for one in pod.containers))
            possible = holders if len(holders) == 1 else possible
        return UnderAdmission(possible)

    def decided(self, admission: UnderAdmission, entries: Entries, *, now_seconds: float) -> AdmissionLog:
        """Note a response to GetPreferredAllocation that was based on the latest List.

        If the pod of that call is known, all other pods are complete.
        """
        complete = self.complete
        if admission.pod is not None:
            complete = frozenset(entries).difference((admission.pod.key,))
        first = now_seconds if self._decided_at_seconds is None else self._decided_at_seconds
        return replace(self, complete=complete, _decided_at_seconds=first)


def may_request(pod: PodUse, resource: ResourceName) -> bool:
    """Return whether the kubelet may still request the resource for a container of the pod.

    This is also true if the List shows no containers for the pod.
    """
    last = last_allocated_index(pod)
    if last < len(pod.containers) - 1 or last < 0:
        return True
    return not has_cpus_or_memory(pod.containers[last]) and not has_resource(pod.containers[last], resource)


def last_allocated_index(pod: PodUse) -> int:
    """Return the index of the last container that has any resource, or -1. Earlier ones have finished."""
    for index in range(len(pod.containers) - 1, -1, -1):
        container = pod.containers[index]
        if container.devices or has_cpus_or_memory(container):
            return index
    return -1


def has_cpus_or_memory(container: ContainerUse) -> bool:
    """Return whether the container has exclusive CPUs or memory, and therefore also all of its devices."""
    return bool(container.cpus) or any(block.size_bytes > 0 for block in container.memory)


def has_resource(container: ContainerUse, resource: ResourceName) -> bool:
    return any(block.resource == resource for block in container.devices)


def _holds(container: ContainerUse, grant: Grant) -> bool:
    ids = {*block.ids for block in container.devices if block.resource == grant.resource}
    return bool(ids) and grant.ids <= ids
