"""Removes reserved CPUs from the exclusive CPUs that PodResources lists for a container.

StarlingX's kubelet runs each platform container on the reserved CPUs. If a container requests isolated CPUs,
that kubelet runs it on a different set of reserved CPUs. The CPU manager records both sets as assignments, so
the PodResources List shows them. These CPUs take nothing from the pool of exclusive CPUs, and many containers
share them. For example, with the reserved CPUs 0-1, every container of ``kube-system`` is listed with 0-1.

Two similar kinds of entry are left unchanged: a container with CPUs that the machine lacks, and a container
with both reserved and allocatable CPUs (kubernetes/kubernetes#140495). Both kinds contradict the kubelet's
configuration, and ``core.prediction.state`` reports that.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from numaplace.core.model.names import PodKey
from numaplace.core.model.podresources import Allocatable, PodUse
from numaplace.core.model.topology import NumaTopology


def without_reserved_cpus(
    pods: tuple[PodUse, ...],
    allocatable: Allocatable,
    *,
    topology: NumaTopology,
    known: Mapping[PodKey, Sequence[PodUse]] | None = None,
) -> tuple[PodUse, ...]:
    """Return the pods, with the CPUs removed from each container that has only reserved CPUs.

    ``known`` has the result of the previous call. If a pod has not changed since, the same object is returned
    again, because the caches recognize unchanged pods by identity.
    """
    exclusive = allocatable.cpus
    if not exclusive or not any(
        one.cpus and one.cpus.isdisjoint(exclusive) for pod in pods for one in pod.containers
    ):
        return pods
    reserved = frozenset[int]().union(*topology.cpus.values()) - exclusive
    return tuple(_without(pod, reserved, known or {}) for pod in pods)


def _without(pod: PodUse, reserved: frozenset[int], known: Mapping[PodKey, Sequence[PodUse]]) -> PodUse:
    shared = {one.cpus for one in pod.containers if one.cpus and one.cpus <= reserved}
    if not shared:
        return pod
    containers = tuple(
        replace(one, cpus=frozenset()) if one.cpus in shared else one for one in pod.containers
    )
    changed = replace(pod, containers=containers, cpus=pod.cpus.difference(*shared))
    return next((earlier for earlier in known.get(pod.key, ()) if earlier == changed), changed)
