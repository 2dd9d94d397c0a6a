"""The fixed sets of values that the labels of the daemon's metrics can have.

The value of any other label is a resource name, a NUMA node, or a name that numaplace's code defines.

docs/metrics.md describes the metrics. ``core.steering`` defines *steering*, the *gate* and a *turn*.
"""

from enum import StrEnum

FALLBACK_OUTCOME = "fallback"
"""The label ``outcome`` of a GetPreferredAllocation response that was sent without a decision.

The label's other values are the members of ``PlacementOutcome``.
"""


class FallbackReason(StrEnum):
    """Why GetPreferredAllocation responded with incomplete knowledge, or without a decision."""

    DEADLINE = "deadline"
    """The decision missed its deadline."""
    SNAPSHOT = "snapshot"
    """No allocation state was known yet, so the devices were chosen by their topology alone."""
    STALE = "stale"
    """PodResources did not respond in time, so the last known state was used."""
    ERROR = "error"
    """The decision failed because of a bug in numaplace. The log has the error."""
    INVALID_REQUEST = "invalid-request"
    """The kubelet's request was invalid."""
    INVALID_ANSWER = "invalid-answer"
    """A bug in numaplace: the chosen devices did not match the kubelet's request."""


class Alignment(StrEnum):
    """Whether the devices of one response share a NUMA node."""

    ONE_NODE = "one-node"
    """One NUMA node has all of them."""
    SPLIT = "split"
    """No NUMA node has all of them."""


class VendorRegistrationResult(StrEnum):
    """The result of a vendor plugin's registration with numaplace."""

    ACCEPTED = "accepted"
    PARKED = "parked"
    """The registration is acknowledged but not used.

    Another plugin serves the resource, or numaplace's configuration does not accept the resource.
    """
    REFUSED = "refused"
    """The registration was malformed."""


class Omission(StrEnum):
    """Why a container may lack ``NUMAPLACE_GPU_*`` variables."""

    CONTAINER = "container-unknown"
    DEVICE = "device-unknown"
    NOT_RELAYED = "not-relayed"
    DEADLINE = "deadline"
    ERROR = "error"


class RegistrationResult(StrEnum):
    """The result of a registration with the kubelet."""

    ACCEPTED = "accepted"
    FAILED = "failed"


class ReloadResult(StrEnum):
    """The result of a configuration reload."""

    ACCEPTED = "accepted"
    REFUSED = "refused"


class HandoverState(StrEnum):
    """Whether this daemon serves its node. During an upgrade, a node has two daemons, and only one serves."""

    SERVING = "serving"
    WAITING = "waiting"
    """Another daemon serves the node."""
    UNLOCKED = "unlocked"
    """The daemon serves without the file locks for a handover, so its next upgrade interrupts the service."""


class RejectionResult(StrEnum):
    """The result of the daemon's attempt to explain why the kubelet has rejected a pod."""

    EXPLAINED = "explained"
    CHANGED = "changed"
    """The node's state has changed. Only an earlier PodResources List explains the rejection."""
    MISMATCH = "mismatch"
    """numaplace's model of the kubelet admits the pod, or rejects it for another reason."""
    UNKNOWN = "unknown"
    """The kubelet's configuration or state is not fully known."""
    SUPPRESSED = "suppressed"
    """The pod's controller has reached its limit of Events, or too many pods wait for an explanation."""


class TopologyWrite(StrEnum):
    """The result of a write of the NodeResourceTopology object."""

    WRITTEN = "written"
    FAILED = "failed"
    OTHER_PRODUCER = "other-producer"
    """Another program also writes the object, so numaplace has stopped."""


class SteeringFailure(StrEnum):
    """Why steering failed. After a failure, the daemon publishes all devices with their true topology."""

    DEADLINE = "deadline"
    """An Allocate call missed its deadline."""
    UNDELIVERED = "undelivered"
    """The kubelet did not apply a device list in time."""
    ALIGNMENT = "alignment"
    """Devices lost their topology after the Topology Manager had placed a container on their NUMA node."""
    ERROR = "error"
    """A bug in numaplace. The log has the error."""


class SteeredEffect(StrEnum):
    """The effect of steering on the devices of one Allocate call."""

    CHANGED = "changed"
    """The devices are on other NUMA nodes than the kubelet alone would have chosen."""
    SAME = "same"


OTHER = "OTHER"
API_CODES = frozenset(
    {
        "OK", "UNAVAILABLE", "DECODE", "TOO_LARGE", "CREDENTIALS",
        "400", "401", "403", "404", "409", "410", "422", "429", "500", "502", "503", "504",
    }
)  # fmt: skip
"""The values of the label ``code`` for requests to the API server.

The numbers are HTTP statuses. The other values are numaplace's own codes: for success, for a missing or
unreadable response, and for missing credentials.
"""
METHODS = frozenset({"List", "Get", "GetAllocatableResources", "ListPods"})
CODES = frozenset(
    {
        "OK", "CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND", "ALREADY_EXISTS",
        "PERMISSION_DENIED", "RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED", "OUT_OF_RANGE",
        "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS", "UNAUTHENTICATED", "DECODE", "TOO_LARGE",
    }
)  # fmt: skip
"""gRPC's status codes, and numaplace's own codes ``DECODE`` and ``TOO_LARGE``.

Any other code counts as ``OTHER``, so that the label's values are bounded.
"""


class TurnOutcome(StrEnum):
    """The result of the binding gate's ``POST /turn``.

    Most values are the daemon's verdict on the pod (``api.turn.Verdict``). ``steered`` means that the pod is
    allowed and steered. ``checked`` is a request for a verdict without a turn. ``dropped`` means that the
    gate closed the connection. ``invalid`` and ``forbidden`` are requests that the daemon has rejected.
    """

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
    """How a turn ended. A turn is the admission of a pod that the binding gate has announced."""

    ADMITTED = "admitted"
    GONE = "gone"
    OVERDUE = "overdue"
