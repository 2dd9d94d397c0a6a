"""Records each response to GetPreferredAllocation in the node's state for later calls, and for operators."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import reduce
from operator import and_

from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.placement.call import DeviceRequest
from numaplace.core.placement.pairs import pairs_of
from numaplace.core.placement.reasons import Placement
from numaplace.core.state.attribution import Attribution
from numaplace.core.state.snapshot import Snapshot
from numaplace.daemon.node_state import NodeStateHolder
from numaplace.daemon.preference.decision_line import decision_line
from numaplace.daemon.preference.request import IncomingCall
from numaplace.metrics.labels import Alignment, FallbackReason
from numaplace.metrics.metrics import Metrics
from numaplace.util.errors import PodRefusedError
from numaplace.util.logs import EventLog

STARVED_SECONDS = 0.2
"""A decision that waits longer than this for a CPU counts as starved.

For comparison, a decision needs about 5 ms of CPU time.
"""


@dataclass(frozen=True, slots=True)
class Decision:
    """A placement, and the inputs that are needed to record and log it."""

    placement: Placement
    request: DeviceRequest
    attribution: Attribution | None
    snapshot: Snapshot | None
    degraded: FallbackReason | None = None
    """Set if the live List was late, or if there was no List at all."""


class Recorder:
    """Records the decisions of one node.

    ``clock`` is the clock of ``node_state``, in seconds. ``decided`` is called with each placement.
    """

    def __init__(
        self,
        *,
        node_state: NodeStateHolder,
        metrics: Metrics,
        log: EventLog,
        clock: Callable[[], float],
        decided: Callable[[ResourceName, Placement], None],
    ) -> None:
        self._node_state = node_state
        self._metrics = metrics
        self._log = log
        self._clock = clock
        self._decided = decided

    def note_response(
        self, call: IncomingCall, ids: Sequence[DeviceId], *, attribution: Attribution | None
    ) -> None:
        """Note the response in the node's state, so that the next Allocate is attributed to the same pod."""
        self._node_state.preferred(
            call.resource, ids, attribution=attribution, called_at_seconds=call.start.at_seconds
        )

    def report_decision(
        self, call: IncomingCall, decision: Decision, *, duration_seconds: float, is_planned: bool
    ) -> None:
        """Count and log a decision.

        ``is_planned`` says that NRI's planner has chosen the NUMA nodes, and has already counted that choice.
        """
        self._metrics.decided(
            call.resource,
            strategy=decision.placement.strategy,
            outcome=decision.placement.outcome,
            score_decided=decision.placement.score_decided and not is_planned,
            duration_seconds=duration_seconds,
            degraded=decision.degraded,
        )
        self._decided(call.resource, decision.placement)
        if decision.placement.vendor is not None:
            self._metrics.vendor_chose(call.resource, decision.placement.vendor)
        facts = call.served.facts
        allocated = {**decision.request.requester.allocated, call.resource: decision.placement.ids}
        masks = [mask for device in decision.placement.ids if (mask := facts.index.mask.get(device, 0))]
        if masks:
            self._metrics.aligned(
                call.resource, Alignment.ONE_NODE if reduce(and_, masks) else Alignment.SPLIT
            )
        line = decision_line(
            call,
            decision.placement,
            attribution=decision.attribution,
            snapshot=decision.snapshot,
            pairs=pairs_of(
                allocated, located=self._node_state.now.located, closeness=facts.settings.closeness
            ),
            degraded=decision.degraded,
            now=self._clock(),
        )
        self._log.info("decision", **line, duration_ms=round(duration_seconds * 1000, 2))

    def report_failure(self, call: IncomingCall, error: Exception, *, duration_seconds: float) -> None:
        """Count and log a decision that has failed, or has missed its deadline."""
        self._metrics.fell_back(
            call.resource,
            strategy=call.served.facts.settings.options.strategy,
            reason=FallbackReason.DEADLINE if isinstance(error, TimeoutError) else FallbackReason.ERROR,
            duration_seconds=duration_seconds,
        )
        self._log.error(
            "decision failed", exc=error, resource=call.resource, size=call.size, offered=len(call.available)
        )

    def report_refusal(self, call: IncomingCall, refusal: PodRefusedError) -> None:
        self._log.warning("a pod is rejected", resource=call.resource, why=str(refusal))

    def report_starvation(self, call: IncomingCall, starved_seconds: float) -> None:
        """Count the call if it has waited too long for a CPU."""
        if starved_seconds > STARVED_SECONDS:
            self._metrics.starved(call.resource)
