"""Computes the withheld set for the next admission while the kubelet waits for Allocate's response.

The *withheld set* names the NUMA nodes whose free devices are published without topology, so that the kubelet
picks other NUMA nodes (*steering*, see ``core.steering``). A *List* is a response of the kubelet's
PodResources API. A *grant* is the assignment of devices by one Allocate call.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass

from numaplace.adapters.kubelet.podresources.poller import LIVE_SHARE
from numaplace.core.managers.admission import Scope
from numaplace.core.model.names import ResourceName, Strategy
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.predict import predict
from numaplace.core.prediction.request import Request
from numaplace.core.prediction.state import ManagersState
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.steering.decision import Decided, Reason, SteeringDecision, WithoutSteering, refused
from numaplace.core.steering.guess.triggers import (
    GrantSeen,
    RequestsInForce,
    decision_on_allocate,
    possible_holdings_of,
    state_for_guessing,
)
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.daemon.features.steering.effects import Granted, SteeredGrants
from numaplace.daemon.features.steering.guess.requests import PossibleRequests
from numaplace.daemon.features.steering.publisher import NoSetError, Publisher
from numaplace.daemon.features.steering.settings import Settings
from numaplace.daemon.kubelet_probe import KubeletProbe
from numaplace.metrics.labels import SteeringFailure
from numaplace.util.errors import PeerError


@dataclass(frozen=True, slots=True)
class InForce:
    """The published decision, with the model and the state that it was computed for."""

    decision: SteeringDecision
    model: KubeletModel
    state: ManagersState


@dataclass(frozen=True, slots=True)
class NextDecision:
    """A decision for the next admission, with the model and the requests that it was computed for."""

    decided: Decided
    model: KubeletModel
    requests: RequestsInForce


class NextAdmission:
    """Chooses, during an Allocate call, the withheld set for the pod that the kubelet admits next.

    The state of the node must already include the devices of that call.
    """

    def __init__(
        self,
        context: SteeringContext,
        probe: KubeletProbe,
        *,
        requests: PossibleRequests,
        publisher: Publisher,
    ) -> None:
        self._context = context
        self._probe = probe
        self._requests = requests
        self._publisher = publisher
        self._container_basis: InForce | None = None
        self._is_counted = False
        self.steered = SteeredGrants()

    async def decide(
        self, granted: Granted, settings: Settings, *, since_seconds: float, basis: InForce | None
    ) -> NextDecision:
        """Return the decision, or raise ``NoSetError`` if PodResources does not respond in time.

        ``basis`` is the published decision. A List that was requested after ``since_seconds`` shows the pod
        under admission.
        """
        withheld = self._publisher.withheld
        listed = await self._has_list(settings, since_seconds)
        context, model, (resource, ids) = self._context, self._probe.model, granted
        if not listed:
            return NextDecision(refused(Reason.UNDER_ADMISSION), model, RequestsInForce())
        state, specs, snapshot = context.state, context.specs, context.snapshot
        if snapshot is None:
            raise NoSetError(SteeringFailure.NO_LIST, "PodResources has not responded yet")
        requests = self._requests.update(model, settings)
        grant = GrantSeen(resource, ids, state.granted_to(resource, len(ids), specs=specs))
        started = context.clock()
        unlisted = state.unlisted_or_in_flight(but=granted)
        known = state_for_guessing(
            model, snapshot, specs=specs, unlisted=unlisted, admitting=state.changing_pods
        )
        choice = settings.choice
        decided = decision_on_allocate(
            model,
            snapshot,
            grant,
            requests=requests,
            settings=choice,
            withheld=withheld,
            state=known,
        )
        context.report.computed(decided.decision, duration_seconds=context.clock() - started)
        strategy = choice.strategies.get(resource, choice.strategy)
        self._compare_later(grant, snapshot, basis, strategy=strategy)
        return NextDecision(decided, model, requests)

    async def _has_list(self, settings: Settings, since_seconds: float) -> bool:
        seen = self._context.state.observation
        if seen is not None and seen.taken_at_seconds >= since_seconds:
            return True
        if not settings.live_list:
            return False
        try:
            await self._context.lists.live(timeout_seconds=settings.deadline_seconds * LIVE_SHARE)
        except PeerError as error:
            what = f"PodResources did not respond during Allocate: {error}"
            raise NoSetError(SteeringFailure.NO_LIST, what) from error
        return True

    def _compare_later(
        self, grant: GrantSeen, snapshot: Snapshot, basis: InForce | None, *, strategy: Strategy
    ) -> None:
        """Report whether steering has changed the grant's NUMA nodes.

        The comparison runs later on the event loop, because sending the next withheld set to the kubelet is
        more urgent.
        """
        found = possible_holdings_of(snapshot, grant)
        if len(found[0].held) > 1:
            # The container already has devices of another resource. The Topology Manager chose its NUMA nodes
            # before that first grant, so compare with the decision that was published then.
            basis = self._container_basis
        elif not self._is_decided_with_pod(grant):
            self._is_counted = False
        self._container_basis = basis
        if basis is None or grant.resource not in basis.decision.withheld:
            return
        mask, used = found[-1].mask, basis

        def compare() -> None:
            otherwise = _without_steering(grant.resource, len(grant.ids), mask=mask, basis=used)
            self.steered.put((grant.resource, grant.ids), otherwise)
            if otherwise is not None and not self._is_counted:
                self._is_counted = True
                self._context.report.metrics.count_score_selection(strategy)
            self._context.report.grant(
                grant.resource, grant.ids, mask=mask, otherwise=otherwise, strategy=strategy
            )

        asyncio.get_running_loop().call_soon(compare)

    def _is_decided_with_pod(self, grant: GrantSeen) -> bool:
        """Return whether the Topology Manager has placed this container together with an earlier one."""
        pod = grant.attribution.admission.pod
        has_devices = pod is not None and any(container.devices for container in pod.containers)
        return has_devices and self._probe.model.scope is Scope.POD


def _without_steering(
    resource: ResourceName, count: int, *, mask: int, basis: InForce
) -> WithoutSteering | None:
    """Return where the grant would be without steering, if that is on other NUMA nodes.

    The decision in ``basis`` has a forecast for each request that it was computed for. This function uses the
    first forecast that has ``count`` devices of the resource, and that steers to the NUMA nodes in ``mask``.
    If the decision has no forecasts at all, the function predicts the admission of a pod that requests only
    these devices.
    """
    known = [
        forecast
        for forecast in basis.decision.requests
        if forecast.request.total.get(resource, 0) == count
        and forecast.steered.mask is not None
        and not mask & ~forecast.steered.mask
    ]
    scores: Mapping[int, int] = {}
    if known:
        stock, scores = known[0].stock, known[0].scores
    elif basis.decision.requests:
        return None
    else:
        stock = predict(basis.model, basis.state, Request.of({resource: count}))
    if not mask or not stock.admitted or stock.mask is None or not mask & ~stock.mask:
        return None
    return WithoutSteering(stock.mask, scores)
