"""The fingerprint of a set of pods, by which a scheduler knows which pods a node's zones account for.

Reimplements github.com/k8stopologyawareschedwg/podfingerprint v0.2.2, and what scheduler-plugins v0.34.7
(``resourcerequests.AreExclusiveForPod``) takes for a pod with exclusive resources.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable
from enum import StrEnum
from functools import lru_cache

from xxhash import xxh64_intdigest

from numaplace.managers.pod import Container, Pod, QosClass
from numaplace.model.names import PodKey, is_memory

VERSION = "pfp0v001"
MOST_PODS = 4096


class FingerprintMethod(StrEnum):
    """Which pods are in a fingerprint, by upstream's names."""

    EXCLUSIVE = "with-exclusive-resources"
    ALL = "all"


def fingerprint(pods: Iterable[PodKey]) -> Generator[None, None, str]:
    """Return the fingerprint of the pods, in whatever order they come; one pod in each step."""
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


def has_exclusive_resources(pod: Pod, *, guaranteed: bool | None = None) -> bool:
    """Return whether any container requests something that it would share with no other.

    ``guaranteed``: what the API server says of the pod's class, where it is known.
    """
    if guaranteed is None:
        guaranteed = pod.qos is QosClass.GUARANTEED
    return any(_is_exclusive(one, guaranteed=guaranteed) for one in pod.in_order)


def _is_exclusive(container: Container, *, guaranteed: bool) -> bool:
    if any("/" in name and "kubernetes.io/" not in name for name in container.requests):
        return True
    memory = any(amount > 0 and is_memory(name) for name, amount in container.requests.items())
    return guaranteed and (container.whole_cpus > 0 or memory)
