"""The part of a pod's request that the fit labels describe."""

from __future__ import annotations

from numaplace.core.managers.amounts import amounts_of
from numaplace.core.model.names import CPU, ResourceName
from numaplace.core.model.pod import Pod
from numaplace.core.scheduling.keys import has_labels


def labelled_request(pod: Pod) -> dict[ResourceName, int]:
    """Return the most devices and exclusive CPUs that the pod needs at once."""
    return {name: amount for name, amount in amounts_of(pod, None).items() if name == CPU or has_labels(name)}
