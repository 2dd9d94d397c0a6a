"""The input events and the output effects of the queue's state machine (``advance``).

``core.steering`` defines *turn* and *gate*, and the package's docstring defines *step* and *grant*. A *List*
is a response of the kubelet's PodResources API.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

from numaplace.core.model.names import PodKey
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.prediction.state import ManagersState
from numaplace.core.steering.decision import Refusal
from numaplace.core.steering.queue.value import Entry, Job, Phase
from numaplace.core.steering.turn import Grant, Step, Turn

Denial = tuple[str, str]
"""Why a pod's binding should be denied: the reason that the kubelet would report, and a text with the cause.

The rejection is certain if the model predicts it, or if a strict ``placement.policy`` would cause it. It is
only likely if the kubelet has just rejected an equal pod (``core.steering.precedent``).
"""


class Verdict(NamedTuple):
    """The response to the gate. The pod is allowed unless it has a ``denial``.

    ``busy`` says that no turn could start in time.
    """

    turn: Turn
    denial: Denial | None = None
    busy: bool = False


class End(StrEnum):
    """How a turn has ended."""

    ADMITTED = "admitted"
    GONE = "gone"
    """The pod was deleted, rejected or bound to another node."""
    OVERDUE = "overdue"
    """The pod was not bound or admitted in time. The kubelet may still admit it later."""


# Effects. Those of the type ``Job`` are declared in ``value``, because the queue's state includes the running
# job.


class Respond(NamedTuple):
    """Respond to the gate's request for the pod."""

    pod: Pod
    verdict: Verdict


class ReportEnd(NamedTuple):
    """Count the end of a turn, and send the pod's Events."""

    entry: Entry
    end: End

    @property
    def may_orphan_grants(self) -> bool:
        """Whether the pod may have been granted devices that no List will show."""
        entry = self.entry
        return self.end is End.GONE and (entry.phase >= Phase.BOUND or bool(entry.plan and entry.plan.begun))


class ReportGrant(NamedTuple):
    """Record that the Allocate call in progress belongs to this step."""

    step: Step


@dataclass(frozen=True, slots=True)
class Poll:
    """Request a List, which arrives as the event ``Listed``. The task ends with the event ``Polled``."""


@dataclass(frozen=True, slots=True)
class LookUp:
    """Ask the API server about the unbound pods, because the watch sees only pods that are bound.

    Each pod that can no longer be bound arrives as the event ``Deleted``. The task ends with the event
    ``LookedUp``.
    """


Task = Job | Poll | LookUp
"""An effect that takes time, and ends with an event."""

Effect = Respond | ReportEnd | ReportGrant | Task


# Events from the gate.


class Requested(NamedTuple):
    """The gate needs a response by ``until``.

    ``watching`` says that the node's bindings are being watched.
    """

    pod: Pod
    until: float
    watching: bool


class Dropped(NamedTuple):
    """The gate no longer waits for its response, and allows the binding."""

    pod: Pod


class DeniedAhead(NamedTuple):
    """The daemon has denied the pod without queueing it, because the kubelet rejected an equal pod."""

    pod: Pod


# Events from the API server.


class Deleted(NamedTuple):
    """The pod can no longer be bound to the node."""

    pod: Pod


class Watched(NamedTuple):
    """The node's pods have changed."""

    bound: Sequence[Pod] = ()
    """The new pods that need aligned resources, in the order of their bindings."""
    ended: Collection[Pod] = ()
    unannounced: Sequence[Pod] = ()
    """The pods that are bound and not yet admitted, although the queue has no record of allowing them."""
    ordered: bool = True
    """Whether the watch has seen all bindings, and in their order."""


# Events from the kubelet.


class Listed(NamedTuple):
    """A PodResources List has arrived.

    ``pods`` names all its pods, and ``holders`` names those that have devices, exclusive CPUs or NUMA memory.
    """

    taken_at: float
    pods: Collection[PodKey]
    holders: frozenset[PodKey]
    admitted: Mapping[PodKey, Sequence[int]]
    """The expected pods that have all their resources, with the NUMA mask of each container."""


@dataclass(frozen=True, slots=True)
class PreferenceRequested:
    """A GetPreferredAllocation call has begun."""


class Preferred(NamedTuple):
    """A GetPreferredAllocation call has chosen the devices of a grant."""

    grant: Grant


class Allocated(NamedTuple):
    """An Allocate call, with the NUMA mask of each device."""

    grant: Grant
    masks: Sequence[int]


# Events from the daemon.


class StateRead(NamedTuple):
    """``ReadState`` has found the state of the kubelet's managers."""

    state: ManagersState


class StateUnavailable(NamedTuple):
    """``ReadState`` has failed.

    ``denials`` has the pods that a strict ``placement.policy`` denies. That check does not need the state of
    the kubelet's managers.
    """

    why: Refusal
    denials: Mapping[PodUid, Denial]


class Planned(NamedTuple):
    """``MakePlan`` has ended. ``grants`` are the pod's Allocate calls, whether or not it is steered."""

    turn: Turn
    grants: tuple[Grant, ...]
    denial: Denial | None = None
    name_conflict: bool = False
    """Whether the last List has a pod of the same name, such as the previous pod of a StatefulSet.

    A List has no UIDs, so it cannot tell the two pods apart.
    """


@dataclass(frozen=True, slots=True)
class Confirmed:
    """``ConfirmTopology`` has ended. If it has failed, ``Interrupted`` came first."""


@dataclass(frozen=True, slots=True)
class Polled:
    """``Poll`` has ended, with or without a List."""


@dataclass(frozen=True, slots=True)
class LookedUp:
    """``LookUp`` has ended."""


class Interrupted(NamedTuple):
    """All expected pods must get the true topology, for example because the kubelet has restarted."""

    why: Refusal


@dataclass(frozen=True, slots=True)
class Tick:
    """Only time has passed."""


Event = (
    Requested
    | Dropped
    | DeniedAhead
    | Deleted
    | Watched
    | Listed
    | PreferenceRequested
    | Preferred
    | Allocated
    | StateRead
    | StateUnavailable
    | Planned
    | Confirmed
    | Polled
    | LookedUp
    | Interrupted
    | Tick
)
