"""The events that ``advance`` takes, and the effects that it returns."""
# ruff: noqa: D101

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from enum import Enum
from typing import NamedTuple

from numaplace.core.model.names import PodKey
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.prediction.state import ManagersState
from numaplace.core.steering.decision import Refusal
from numaplace.core.steering.queue.value import Entry, MakePlan
from numaplace.core.steering.turn import Grant, Step, Turn

Denial = tuple[str, str]
"""The kubelet's reason for a certain rejection, and its cause."""


class Call(Enum):
    """As an effect, a call to another program. As an event, its end."""

    READ = "find the node's state; ends with Read"
    CONFIRM = "wait until the kubelet has the withheld set"
    POLL = "request a List"
    LOOK_UP = "report the unbound pods that are Deleted"


class Verdict(NamedTuple):
    turn: Turn
    denial: Denial | None = None
    busy: bool = False


class Respond(NamedTuple):
    pod: Pod
    verdict: Verdict


class Ended(NamedTuple):
    entry: Entry
    end: str  # admitted, gone or overdue


Effect = Respond | MakePlan | Call | Ended | Step
"""A ``Step`` is returned for each Allocate call that it has planned."""


class Requested(NamedTuple):
    pod: Pod
    until: float
    watching: bool  # The API server reports bindings.


class Dropped(NamedTuple):
    pod: Pod  # The gate no longer waits for its response.


class Deleted(NamedTuple):
    pod: Pod  # It can no longer be bound to the node.


class Read(NamedTuple):
    state: ManagersState | Refusal
    denials: Mapping[PodUid, Denial]  # Without a state, those of a strict placement.policy.


class Planned(NamedTuple):
    turn: Turn
    grants: tuple[Grant, ...]
    denial: Denial | None = None
    namesake: bool = False  # The last List has a pod of its name.


class Watched(NamedTuple):
    bound: Sequence[Pod] = ()  # Aligned pods, in the order of their bindings.
    ended: Collection[Pod] = ()
    others: Sequence[Pod] = ()  # Bound without a response, and not admitted yet.
    ordered: bool = True  # No binding is missing or out of order.


class Listed(NamedTuple):
    taken_at: float
    pods: Collection[PodKey]
    holders: frozenset[PodKey]
    admitted: Mapping[PodKey, Sequence[int]]  # The NUMA masks of the expected pods' containers.


class Asked(NamedTuple):
    grant: Grant | None = None  # GetPreferredAllocation begins, or ends with this.


class Allocated(NamedTuple):
    grant: Grant
    masks: Sequence[int]


Event = (
    Requested
    | Dropped
    | Deleted
    | Read
    | Planned
    | Watched
    | Listed
    | Asked
    | Allocated
    | Call
    | Refusal
    | None
)
"""A ``Refusal`` asks for true topology for all expected pods. ``None``: only time has passed."""
