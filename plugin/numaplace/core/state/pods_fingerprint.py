"""Computes the pod fingerprint of a NodeResourceTopology object.

The fingerprint is a hash of pod names. It tells a scheduler which pods the object accounts for. This module
reimplements github.com/k8stopologyawareschedwg/podfingerprint v0.2.2.

A fingerprint covers either all pods, or only the pods with exclusive resources. scheduler-plugins has had two
rules for which pods those are (``resourcerequests.AreExclusiveForPod``). Under the older rule, up to v0.34.7,
every container and every extended resource counts. The newer rule (commits dd26e302 and 2f4c972e) skips init
containers other than sidecars, and resources that are in no zone of the NodeResourceTopology.
"""

from collections.abc import Generator, Iterable, Mapping, Set
from dataclasses import dataclass
from enum import StrEnum
from functools import lru_cache

from xxhash import xxh64_intdigest

from numaplace.core.model.names import PodKey, ResourceName, is_memory
from numaplace.core.model.pod import Container, ContainerKind, Pod, QosClass

VERSION = "pfp0v001"
MOST_PODS = 4096


class FingerprintMethod(StrEnum):
    """Which pods are in a fingerprint, by upstream's names."""

    EXCLUSIVE = "with-exclusive-resources"
    ALL = "all"


def fingerprint(pods: Iterable[PodKey]) -> Generator[None, None, str]:
    """Return the fingerprint of the pods. The result does not depend on their order.

    This generator yields after each pod, so that other work can run.
    """
    hashes = []
    for pod in pods:
        hashes.append(_hash(pod))
        yield
    joined = b"".join(one.to_bytes(8, "little") for one in sorted(hashes))
    return f"{VERSION}{xxh64_intdigest(joined):016x}"


@lru_cache(maxsize=MOST_PODS)
def _hash(pod: PodKey) -> int:
    namespace, name = pod
    return xxh64_intdigest(name.encode(), xxh64_intdigest(namespace.encode()))


@dataclass(frozen=True, slots=True)
class ExclusiveRequests:
    """The requests of a pod that decide whether a scheduler counts it.

    The module's docstring describes the older and the newer rule. ``in_any_container`` says whether the older
    rule counts the pod. The other two fields are the inputs of the newer rule, and cover only app containers
    and sidecars. ``cpus_or_memory`` says whether they request exclusive CPUs or memory, and ``extended``
    names the extended resources that they request. Neither rule knows ``is_labelled``, which says that the
    pod asks numaplace for exclusive CPUs (``core.model.exclusive_label``).
    """

    in_any_container: bool
    cpus_or_memory: bool = False
    extended: frozenset[ResourceName] = frozenset()
    is_labelled: bool = False


UNREADABLE = ExclusiveRequests(in_any_container=True)
"""Stands for a pod whose spec cannot be read. The two rules disagree about it, so all pods are counted."""


def exclusive_requests(pod: Pod, *, guaranteed: bool | None = None) -> ExclusiveRequests:
    """Return the pod's requests that matter to the two rules.

    ``guaranteed`` says whether the API server reports the QoS class Guaranteed. If it is ``None``, the class
    is derived from the spec.
    """
    if guaranteed is None:
        guaranteed = pod.qos is QosClass.GUARANTEED
    long_running = [container for container in pod.in_order if container.kind is not ContainerKind.INIT]
    return ExclusiveRequests(
        has_exclusive_resources(pod, guaranteed=guaranteed),
        guaranteed and any(map(_has_cpus_or_memory, long_running)),
        frozenset(name for container in long_running for name in container.requests if _is_extended(name)),
        bool(pod.wants_exclusive),
    )


def counted_pods(
    pods: Mapping[PodKey, ExclusiveRequests], method: FingerprintMethod, *, in_zones: Set[ResourceName]
) -> tuple[FingerprintMethod, list[PodKey]]:
    """Return the method to publish and the pods that it counts.

    numaplace does not know which rule the scheduler's version uses. So while the two rules disagree about any
    pod, the method ``all`` is published. That method means the same in every version. So is it while both
    rules overlook a labelled pod, or a scheduler would trust zones that lack the pod's CPUs.
    """
    if method is FingerprintMethod.EXCLUSIVE and all(
        requests.in_any_container == (requests.cpus_or_memory or not requests.extended.isdisjoint(in_zones))
        and (requests.in_any_container or not requests.is_labelled)
        for requests in pods.values()
    ):
        return method, [key for key, requests in pods.items() if requests.in_any_container]
    return FingerprintMethod.ALL, list(pods)


def has_exclusive_resources(pod: Pod, *, guaranteed: bool | None = None) -> bool:
    """Return whether any container requests an extended resource, exclusive CPUs or exclusive memory."""
    if guaranteed is None:
        guaranteed = pod.qos is QosClass.GUARANTEED
    return any(
        any(map(_is_extended, container.requests)) or (guaranteed and _has_cpus_or_memory(container))
        for container in pod.in_order
    )


def _is_extended(name: ResourceName) -> bool:
    """Return the negation of ``IsNativeResource``."""
    return "/" in name and "kubernetes.io/" not in name


def _has_cpus_or_memory(container: Container) -> bool:
    memory = any(amount > 0 and is_memory(name) for name, amount in container.requests.items())
    return container.whole_cpus > 0 or memory
