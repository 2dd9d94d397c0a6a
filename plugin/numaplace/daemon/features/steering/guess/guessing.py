"""Steers without knowing the next pod, by publishing topology that suits every request that may arrive.

The *withheld set* names the NUMA nodes whose free devices are published without topology, so that the kubelet
picks other NUMA nodes. ``core.steering`` explains this *steering*, and the *binding gate*.

- **In Allocate**, the daemon computes and publishes the set for the next admission before it responds,
  because the kubelet admits the next pod right after the response. The computation needs a PodResources List
  that was requested after the kubelet's call.
- **At rest**, that is, when a List shows that no pod is under admission, the set is updated for changes that
  cause no Allocate call: a pod without numaplace's devices has arrived, a pod was deleted, or a device has
  become unhealthy.
- At all other times, no further NUMA node is withheld. If the published set could harm a pod that may arrive,
  all devices are published with their topology again.
"""

from __future__ import annotations

from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.state import NOT_KNOWN
from numaplace.core.steering.decision import Decided, Reason, SteeringDecision, WithoutSteering, refused
from numaplace.core.steering.guess.announced import invalidates
from numaplace.core.steering.guess.choose import choose
from numaplace.core.steering.guess.triggers import RequestsInForce
from numaplace.daemon.features.steering.effects import Granted
from numaplace.daemon.features.steering.guess.at_rest import AtRest
from numaplace.daemon.features.steering.guess.on_allocate import InForce, NextAdmission
from numaplace.daemon.features.steering.guess.requests import PossibleRequests
from numaplace.daemon.features.steering.mode import Controller, Mode
from numaplace.daemon.features.steering.publisher import UNDELIVERED, NoSetError
from numaplace.daemon.features.steering.settings import Settings
from numaplace.metrics.labels import SteeringFailure


class Guessing(Mode):
    """The steering mode without the binding gate."""

    def __init__(self, controller: Controller) -> None:
        self._controller = controller
        self._context = context = controller.context
        self._quiescence = controller.quiescence
        self._publisher = controller.publisher
        self._possible = PossibleRequests(context)
        self._next = NextAdmission(
            context, controller.probe, requests=self._possible, publisher=self._publisher
        )
        self._retry_at = context.clock()
        self._decided = Decided(SteeringDecision())
        self._requests = RequestsInForce()
        self._seen: AtRest | None = None
        self._basis: InForce | None = None
        self._off: tuple[tuple[KubeletModel, Settings], Decided | None] | None = None

    @property
    def decided(self) -> Decided:
        return self._decided

    @property
    def requests_source(self) -> str:
        return self._requests.source

    def due_seconds(self) -> tuple[float]:
        return (self._retry_at,)

    def off(self) -> Decided | None:
        model, settings = basis = self._controller.probe.model, self._controller.settings
        if self._off is None or self._off[0] != basis:
            # The result is cached, because each Allocate call needs it several times.
            decision = choose(model, NOT_KNOWN, (), settings=settings.choice)
            lasting = any(refusal.reason is not Reason.STATE_UNKNOWN for refusal in decision.refusals)
            self._off = basis, Decided(decision) if lasting else None
        return self._off[1]

    def pods_changed(self, *, ended: bool) -> None:
        basis = self._basis
        if basis is not None and basis.decision.withheld and (ended or self._possible.incoming_pods()):
            self._quiescence.expect()
            if self._is_invalid(basis, self._requests):
                self._controller.publish_true_topology(refused(Reason.UNDER_ADMISSION))

    def granted(self, granted: Granted) -> None:
        self._next.steered.pop(granted, None)

    def without_steering(self, granted: Granted) -> WithoutSteering | None:
        return self._next.steered.get(granted)

    def interrupt(self, decided: Decided) -> None:
        self._decided, self._basis, self._seen = decided, None, None

    async def at_rest(self) -> None:
        controller, context = self._controller, self._context
        model, settings = controller.probe.model, controller.settings
        requests = self._possible.update(model, settings)
        if self._quiescence.busy:
            if requests != self._requests and self._publisher.withheld:
                # The possible requests have changed, and the published set was not checked against the new
                # ones.
                controller.publish_true_topology(refused(Reason.UNDER_ADMISSION))
            return
        incoming_pods = self._possible.incoming_pods()
        seen = AtRest.now(
            context,
            self._quiescence,
            model=model,
            requests=requests,
            settings=settings,
            incoming_pods=incoming_pods,
        )
        if seen == self._seen or context.clock() < self._retry_at:
            return
        snapshot = context.snapshot
        if snapshot is None:
            return
        decided = seen.decide(snapshot, context)
        following, withheld = decided.decision.withheld, self._publisher.withheld
        ready = seen.may_follow(withheld, following)
        if not ready and following != withheld:
            controller.publish_true_topology(refused(Reason.UNDER_ADMISSION))
        self._requests, self._seen = requests, seen
        if not ready:
            return
        try:
            # Log only between admissions: after an Allocate call, the decision changes again within moments.
            context.report.in_force(decided.decision)
            await self._publish_decision(
                decided, model, requests, freed_too=seen.proved, least_seconds=context.times.at_rest_seconds
            )
        except NoSetError as error:
            self._retry_at = context.clock() + context.times.set_retry_seconds
            controller.failed(error.reason, str(error))

    async def in_allocate(self, granted: Granted, *, since_seconds: float) -> None:
        controller, settings = self._controller, self._controller.settings
        found = await self._next.decide(granted, settings, since_seconds=since_seconds, basis=self._basis)
        if controller.settings != settings or controller.suspension.why(settings) is not None:
            return
        self._seen = None
        await self._publish_decision(found.decided, found.model, found.requests)

    async def _publish_decision(
        self,
        decided: Decided,
        model: KubeletModel,
        requests: RequestsInForce,
        *,
        freed_too: bool = True,
        least_seconds: float = 0.0,
    ) -> None:
        """Publish a decision. Raise ``NoSetError`` if the kubelet does not apply the device lists in time."""
        basis = None if decided.state is None else InForce(decided.decision, model, decided.state)
        if basis is not None and self._is_invalid(basis, requests):
            self._quiescence.expect()
            decided, basis = refused(Reason.UNDER_ADMISSION), None
        self._decided, self._requests, self._basis = decided, requests, basis
        taken = await self._publisher.change(
            decided.decision.withheld, freed_too=freed_too, least_seconds=least_seconds
        )
        if self._decided is not decided:
            return  # A later decision, or a failure, has replaced this one.
        if not taken:
            raise NoSetError(SteeringFailure.UNDELIVERED, UNDELIVERED)
        self._retry_at = self._context.clock()
        self._context.report.worked()

    def _is_invalid(self, basis: InForce, requests: RequestsInForce) -> bool:
        withheld = basis.decision.withheld
        return bool(withheld) and invalidates(
            self._possible.incoming_pods(),
            basis.model,
            basis.state,
            requests=requests.requests,
            withheld=withheld,
        )
