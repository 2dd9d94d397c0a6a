"""Decides whether a pod may keep its only data in a volume that is deleted with the pod.

Most ``emptyDir`` volumes hold scratch files, and no field says which do not. So the rule looks for signs that
the data is elsewhere. The chart's ``_mutation.tpl`` repeats ``keeps_data`` in CEL.
"""

from collections.abc import Iterable
from enum import Enum, auto
from itertools import islice
from typing import NamedTuple

from numaplace.core.model.pod import OWNERS_ON_NODE

INTERCHANGEABLE_KINDS = ("ReplicaSet", "ReplicationController")
"""The kinds of controller whose pods are interchangeable. Each rollout deletes their volumes anyway."""

SIDECAR_PREFIXES = ("istio-", "credential-socket", "workload-certs", "workload-socket", "linkerd-")
"""The names of the volumes that Istio and Linkerd inject for their proxies begin with these.

An admission policy sees a pod before the injection, and the gate's webhook after it. Both must agree.
"""

MAX_VOLUMES = 1024
"""A pod with more volumes is not examined, and counts as having an ``emptyDir``."""


class Storage(Enum):
    """Where a volume keeps what the pod writes.

    - ``CLAIM`` is a PersistentVolumeClaim, which outlasts the pod.
    - ``DISK`` is an ``emptyDir`` on disk, or an ephemeral volume. It outlasts a reboot, but not the pod.
    - ``MEMORY`` is an ``emptyDir`` in memory, which outlasts neither.
    - ``OTHER`` says nothing about the pod's data: hugepages, a ConfigMap, a ``hostPath``, a read-only claim.
    """

    CLAIM = auto()
    DISK = auto()
    MEMORY = auto()
    OTHER = auto()


class Volume(NamedTuple):
    """An entry of ``spec.volumes``. ``medium`` is that of an ``emptyDir``, and ``None`` for other volumes."""

    name: str
    medium: str | None = None
    is_ephemeral: bool = False
    is_writable_claim: bool = False

    @property
    def storage(self) -> Storage:
        if self.is_writable_claim:
            return Storage.CLAIM
        if self.name.startswith(SIDECAR_PREFIXES):
            return Storage.OTHER
        if self.is_ephemeral or self.medium == "":
            return Storage.DISK
        return Storage.MEMORY if self.medium == "Memory" else Storage.OTHER


def only_data(controller_kind: str, volumes: Iterable[Volume]) -> frozenset[Storage]:
    """Return which of ``DISK`` and ``MEMORY`` may hold the pod's only data. Its deletion loses both.

    ``controller_kind`` is empty for a bare pod. For example, a StatefulSet's pod with an ``emptyDir`` may
    have its data there. If it also has a claim, the ``emptyDir`` counts as scratch space.
    """
    if controller_kind in INTERCHANGEABLE_KINDS:
        return frozenset()
    found = [volume.storage for volume in islice(volumes, MAX_VOLUMES + 1)]
    if len(found) > MAX_VOLUMES:
        return frozenset({Storage.DISK})
    return frozenset() if Storage.CLAIM in found else frozenset(found) - {Storage.OTHER}


def is_stateful(controller_kind: str, volumes: Iterable[Volume], *, restart_policy: str | None) -> bool:
    """Return whether the pod may be a database, as opposed to a job, a node's agent or a stateless service.

    Operators such as CloudNativePG create pods themselves, so a claim counts under any controller. A bare pod
    shows nothing, and counts too.
    """
    if (restart_policy or "Always") != "Always" or controller_kind in OWNERS_ON_NODE:
        return False
    has_claim = any(volume.is_writable_claim for volume in islice(volumes, MAX_VOLUMES))
    return has_claim or controller_kind in ("StatefulSet", "")


def keeps_data(data: frozenset[Storage], *, restart_policy: str | None) -> bool:
    """Return whether the pod would run again after a reboot, with ``only_data`` that a rejection deletes."""
    return Storage.DISK in data and (restart_policy or "Always") == "Always"
