"""The predicted outcome of an admission, and the ways in which one outcome can be worse than another."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

from numaplace.core.managers.admission import TOPOLOGY_AFFINITY_ERROR
from numaplace.core.model.mask import width
from numaplace.core.model.names import ResourceName


@dataclass(frozen=True, slots=True)
class Prediction:
    """The outcome of one Topology Manager decision, for a container or a pod.

    ``reason`` is the kubelet's reason for a rejection. ``mask`` is the NUMA affinity as a bit mask, if there
    is an affinity. ``preferred`` says that the mask has as few NUMA nodes as the hardware allows. ``aligned``
    counts, by resource, the exclusive CPUs, bytes and devices that are certain to come from these NUMA nodes.
    """

    admitted: bool
    reason: str = ""
    mask: int | None = None
    preferred: bool = False
    aligned: Mapping[ResourceName, int] = frozendict()


REJECTED = Prediction(admitted=False, reason=TOPOLOGY_AFFINITY_ERROR)


class Harm(StrEnum):
    """A way in which an outcome is worse than another."""

    REFUSED = "refused"
    ADMITTED = "admitted-although-the-policy-refuses"
    WIDER = "wider"
    NOT_PREFERRED = "not-preferred"
    LESS_ALIGNED = "less-aligned"
    WITHOUT_CPUS = "without-cpus"


def harm(outcome: Prediction, *, instead_of: Prediction) -> Harm | None:
    """Return how ``outcome`` is worse than ``instead_of``, or ``None`` if it is not worse.

    To be no worse, ``outcome`` must agree with ``instead_of`` on whether the request is admitted. If both
    admit it, three more conditions apply. The mask of ``outcome`` must not have more NUMA nodes. It must be
    preferred if the mask of ``instead_of`` is preferred. And ``outcome`` must align at least as much of each
    resource.
    """
    before = instead_of
    if outcome.admitted != before.admitted:
        return Harm.ADMITTED if outcome.admitted else Harm.REFUSED
    if not outcome.admitted:
        return None
    if before.mask is not None and (outcome.mask is None or width(outcome.mask) > width(before.mask)):
        return Harm.WIDER
    if before.preferred and not outcome.preferred:
        return Harm.NOT_PREFERRED
    if any(outcome.aligned.get(resource, 0) < amount for resource, amount in before.aligned.items()):
        return Harm.LESS_ALIGNED
    return None
