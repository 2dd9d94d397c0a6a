"""The closed sets of label values. Every other label is a resource, a NUMA node or a name from our code."""

from __future__ import annotations

from enum import StrEnum

FALLBACK_OUTCOME = "fallback"
"""``outcome`` of a decision that ended in a fallback answer, beside ``PlacementOutcome``."""


class FallbackReason(StrEnum):
    """Why an answer was given with less than full knowledge, or without a decision."""

    DEADLINE = "deadline"
    """The time for one decision was up."""
    SNAPSHOT = "snapshot"
    """No allocation state was known yet: chosen by structure alone."""
    STALE = "stale"
    """PodResources did not answer in time: the last known state decided."""
    ERROR = "error"
    """The decision failed: our bug; the log has it."""
    INVALID_REQUEST = "invalid-request"
    """The kubelet's request was invalid."""
    INVALID_ANSWER = "invalid-answer"
    """The decision's answer did not pass the check of size, ids and must-include: our bug."""


class Alignment(StrEnum):
    """Where the devices of one answer are."""

    ONE_NODE = "one-node"
    """One NUMA node has all of them."""
    SPLIT = "split"
    """No NUMA node has all of them."""


class VendorRegistrationResult(StrEnum):
    """What became of a registration of a vendor's device plugin with us."""

    ACCEPTED = "accepted"
    PARKED = "parked"
    """It is answered and not used: another one serves the resource, or nobody wants it."""
    REFUSED = "refused"
    """It was malformed."""


class Omission(StrEnum):
    """Why a container may lack ``NUMAPLACE_GPU_*`` variables."""

    CONTAINER = "container-unknown"
    DEVICE = "device-unknown"
    NOT_RELAYED = "not-relayed"
    DEADLINE = "deadline"
    ERROR = "error"


class RegistrationResult(StrEnum):
    """How a registration with the kubelet went."""

    ACCEPTED = "accepted"
    FAILED = "failed"


class ReloadResult(StrEnum):
    """How a reload of the configuration went."""

    ACCEPTED = "accepted"
    REFUSED = "refused"


class HandoverState(StrEnum):
    """The daemon's position among the daemons of its node."""

    SERVING = "serving"
    WAITING = "waiting"
    """Another daemon serves the node."""
    UNLOCKED = "unlocked"
    """It serves without its locks, so its next upgrade has a gap."""


class RejectionResult(StrEnum):
    """What the daemon found for a pod that the kubelet rejected."""

    EXPLAINED = "explained"
    CHANGED = "changed"
    """Only the state of the List before the rejection explains it."""
    MISMATCH = "mismatch"
    """The model admits the pod, or rejects it for another reason."""
    UNKNOWN = "unknown"
    """The kubelet's configuration or state is not fully known."""
    SUPPRESSED = "suppressed"
    """Its controller has had its share of Events, or too many pods wait."""


class TopologyWrite(StrEnum):
    """What became of a write of the NodeResourceTopology object."""

    WRITTEN = "written"
    FAILED = "failed"
    OTHER_PRODUCER = "other-producer"
    """Somebody else writes it, too: numaplace has stopped."""


class SteeringFailure(StrEnum):
    """Why all topology was published."""

    DEADLINE = "deadline"
    """The time for one Allocate was up."""
    NO_LIST = "no-list"
    """PodResources did not answer in time, or has been silent too long."""
    UNDELIVERED = "undelivered"
    """The kubelet did not take a list in time."""
    ALIGNMENT = "alignment"
    """Devices were hidden from a container that had been placed before."""
    ERROR = "error"
    """Our bug; the log has it."""


class SteeredEffect(StrEnum):
    """What withheld topology did to a grant."""

    CHANGED = "changed"
    """Other NUMA nodes than the kubelet would have taken."""
    SAME = "same"


OTHER = "OTHER"
API_CODES = frozenset(
    {
        "OK", "UNAVAILABLE", "DECODE", "TOO_LARGE", "CREDENTIALS",
        "400", "401", "403", "404", "409", "410", "422", "429", "500", "502", "503", "504",
    }
)  # fmt: skip
"""HTTP statuses of the API server, and our codes for no answer, an unreadable one, and no credentials."""
METHODS = frozenset({"List", "Get", "GetAllocatableResources", "ListPods"})
CODES = frozenset(
    {
        "OK", "CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND", "ALREADY_EXISTS",
        "PERMISSION_DENIED", "RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED", "OUT_OF_RANGE",
        "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS", "UNAUTHENTICATED", "DECODE", "TOO_LARGE",
    }
)  # fmt: skip
"""gRPC's codes and ``DECODE``. Other codes of a peer count as ``OTHER``: labels stay bounded."""


class TurnOutcome(StrEnum):
    """The result of a request for a turn: a verdict, or why there is none."""

    STEERED = "steered"
    ALLOW = "allow"
    REJECT = "reject"
    SPLIT = "split"
    BUSY = "busy"
    UNAVAILABLE = "unavailable"
    CHECKED = "checked"
    DROPPED = "dropped"
    INVALID = "invalid"
    FORBIDDEN = "forbidden"


class TurnEnd(StrEnum):
    """How a turn ended."""

    ADMITTED = "admitted"
    GONE = "gone"
    OVERDUE = "overdue"
