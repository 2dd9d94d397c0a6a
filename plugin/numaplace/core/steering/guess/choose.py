"""Chooses the topology to withhold when the next pod is unknown.

The *withheld set* consists of the free devices that are published without topology, so that the kubelet
prefers other NUMA nodes. The set must meet two conditions. It must not make any possible request worse off
(``prediction.harm``). And each known request must get the NUMA nodes that the strategy prefers. If no set
meets both conditions, or if the kubelet already follows the strategy, the decision gives the reason and
withholds nothing.

To withhold topology in this way is to *steer* (``core.steering``), and a resource is *steerable* if numaplace
may do so for its devices. If several requests share a steerable resource, either all of them are steered or
none is.

Decisions that are each harmless can add up to a rejection: with pods of several sizes, one pod's placement
determines the room for the next. So steering acts only if all pods have the same request, or if their
requests are interchangeable (see ``interchangeable``). Otherwise the kubelet keeps its own order and fills
the NUMA node with the lowest id first, which leaves the most room for large pods. With ``steering.mode:
always``, steering follows the strategy regardless, and accepts the same risk as KEP-6007.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import replace

from numaplace.core.model.names import ResourceName, Strategy
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.forecast import Budget, Forecast, OutOfBudgetError
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.predict import NOTHING_WITHHELD, Withheld
from numaplace.core.prediction.request import Request
from numaplace.core.prediction.state import ManagersState, StateUnknown
from numaplace.core.prediction.unseen import worst_end
from numaplace.core.steering.decision import Reason, Refusal, RequestForecast, SteeringDecision
from numaplace.core.steering.guess.dominance import right_for_any
from numaplace.core.steering.guess.interchangeable import InterchangeableRequests
from numaplace.core.steering.preconditions import node_refusal, shares_refusal
from numaplace.core.steering.search import Search
from numaplace.core.topology_manager.options import PolicyName, PolicyOptions


def choose(
    node: KubeletModel,
    states: Sequence[ManagersState] | StateUnknown,
    requests: Sequence[Request],
    *,
    settings: PlacementSettings,
    kept: Withheld = NOTHING_WITHHELD,
    certain: bool = True,
    preferring: Withheld = NOTHING_WITHHELD,
) -> SteeringDecision:
    """Return the withheld set for the next admission. It is deterministic, and never raises.

    - ``states`` are the states that the node may be in at that admission, the likeliest first (``state_of``,
      ``next_states``). In the first state, the set makes the kubelet follow the strategy. The set must not
      harm a request in any of the states.
    - ``requests`` are the requests that may arrive. If there are none, nothing is withheld.
    - ``kept`` has, by resource, the NUMA nodes on which a container under admission may still get devices.
      These keep their true topology.
    - ``certain`` says that no other requests can arrive. If it is false, and the Topology Manager's policy
      rejects unaligned pods, the set must be safe for any request.
    - ``preferring`` is a withheld set that breaks ties. Among equally good sets, the search favors those that
      withhold the same NUMA nodes as ``preferring``.
    """
    refusal = _reason_not_to_steer(node, states, requests, settings)
    if refusal is not None or isinstance(states, StateUnknown):
        return SteeringDecision(refusals=(refusal,) if refusal else ())
    states = [*states, *(worst_end(node, state) for state in states if state.unseen)]
    steering = _Steering(node, states, settings, kept=kept, preferring=preferring, certain=certain)
    try:
        return steering.for_requests(requests)
    except OutOfBudgetError:
        what = f"more than {settings.max_predictions} predictions"
        return SteeringDecision(refusals=(Refusal(Reason.TOO_MANY, what=what),))


def _reason_not_to_steer(
    node: KubeletModel,
    states: Sequence[ManagersState] | StateUnknown,
    requests: Sequence[Request],
    settings: PlacementSettings,
) -> Refusal | None:
    if not node.steerable:
        return Refusal(Reason.NO_RESOURCE)
    if settings.strategies_of(node.steerable) <= {Strategy.NONE}:
        return Refusal(Reason.NO_STRATEGY)
    if (refusal := node_refusal(node)) is not None:
        return refusal
    if isinstance(states, StateUnknown):
        return Refusal(Reason.STATE_UNKNOWN, what=states.what)
    if not states:
        return Refusal(
            Reason.STATE_UNKNOWN, what="the allocation of the container under admission is not known"
        )
    if node.policy == PolicyName.BEST_EFFORT and any(_has_memory_group(state) for state in states):
        what = "the split of memory over NUMA nodes is not reported, and best-effort may depend on it"
        return Refusal(Reason.STATE_UNKNOWN, what=what)
    if not node.steerable & states[0].devices.keys():
        return Refusal(Reason.NOTHING_STEERABLE)
    return None if requests else Refusal(Reason.REQUESTS_UNKNOWN)


def _has_memory_group(state: ManagersState) -> bool:
    return any(len(one.cells) > 1 for one in state.memory.machine.nodes.values())


class _Steering:
    """Computes one decision, within one budget of predictions."""

    def __init__(
        self,
        node: KubeletModel,
        states: Sequence[ManagersState],
        settings: PlacementSettings,
        *,
        kept: Withheld,
        preferring: Withheld,
        certain: bool,
    ) -> None:
        self._node = node
        self._states = states
        self._settings = settings
        self._kept = kept
        self._preferring = preferring
        self._any_request = not certain and node.refuses
        self._budget = Budget(settings.max_predictions)
        self._forecasts: dict[Strategy, list[Forecast]] = {}
        self._interchangeable: InterchangeableRequests | None = None

    def for_requests(self, requests: Sequence[Request]) -> SteeringDecision:
        found: list[Withheld | Refusal] = []
        searched: list[tuple[Forecast, Sequence[Request]]] = []
        withheld: Withheld = {}
        components = list(self._components(requests))
        for resources, units in components:
            requested = (name for unit in units for name in unit.total)
            strategy = shares_refusal(self._node, requested, self._settings) or self._strategy_of(resources)
            if isinstance(strategy, Refusal):
                found.append(strategy)
                continue
            forecasts = self._forecasts_for(strategy)
            clash = None if self._settings.always else self._clash(forecasts[0], requests, units)
            if clash is not None:
                found.append(Refusal(Reason.SEVERAL_SIZES, resources, request=clash[0], other=clash[1]))
                continue
            forecasts[0].check_budget(units)
            search = Search(
                self._node,
                units,
                forecast=forecasts[0],
                others=forecasts[1:],
                kept=self._kept,
                headroom=self._settings.headroom,
                preferring=self._preferring,
            )
            result = search.run()
            if not isinstance(result, Refusal):
                together = {**withheld, **result}
                if self._may_be_wrong(together, forecasts):
                    result = Refusal(Reason.OTHERS_MAY_COME, search.resources)
                else:
                    withheld = together
            found.append(result)
            searched.append((forecasts[0], units))
        if not components:
            found.append(Refusal(Reason.NOTHING_STEERABLE))
        return self._decision(found, searched)

    def _may_be_wrong(self, withheld: Withheld, forecasts: Sequence[Forecast]) -> bool:
        return self._any_request and not all(
            right_for_any(self._node, one.state, one.preferred, withheld) for one in forecasts
        )

    def _clash(
        self, forecast: Forecast, requests: Sequence[Request], units: Sequence[Request]
    ) -> tuple[Request, Request] | None:
        if self._interchangeable is None:
            state, preferred = forecast.state, forecast.preferred
            self._interchangeable = InterchangeableRequests(self._node, state, preferred, requests)
        return self._interchangeable.clash(units)

    def _strategy_of(self, resources: AbstractSet[ResourceName]) -> Strategy | Refusal:
        strategies = self._settings.strategies_of(resources)
        concerned = frozenset(resources)
        if len(strategies) != 1:
            return Refusal(Reason.MIXED_STRATEGIES, concerned)
        (strategy,) = strategies
        if strategy is Strategy.NONE:
            return Refusal(Reason.NO_STRATEGY, concerned)
        return strategy

    def _strategic(self, strategy: Strategy) -> PolicyOptions:
        return replace(self._node.options, strategy=strategy, weights=self._settings.weights)

    def _forecasts_for(self, strategy: Strategy) -> list[Forecast]:
        if strategy not in self._forecasts:
            options = self._strategic(strategy)
            self._forecasts[strategy] = [
                Forecast(self._node, state, strategic=options, budget=self._budget) for state in self._states
            ]
        return self._forecasts[strategy]

    def _components(
        self, requests: Sequence[Request]
    ) -> Iterator[tuple[frozenset[ResourceName], Sequence[Request]]]:
        """Group the requests that share a steerable resource, directly or through a chain of other requests.

        Yield the steerable resources and the requests of each group.
        """
        ours = self._node.steerable & self._states[0].devices.keys()
        scope = self._node.scope
        distinct = dict.fromkeys(unit for request in requests for unit in request.units(scope))
        groups: list[tuple[set[ResourceName], list[Request]]] = []
        for unit in distinct:
            resources = {resource for resource, _ in unit.devices if resource in ours}
            if not resources:
                continue
            joined = [group for group in groups if group[0] & resources]
            groups = [group for group in groups if not group[0] & resources]
            units = [one for _, of_group in joined for one in of_group]
            groups.append((resources.union(*(names for names, _ in joined)), [*units, unit]))
        for names, units in groups:
            yield frozenset(names), units

    def _decision(
        self, found: Sequence[Withheld | Refusal], searched: Sequence[tuple[Forecast, Sequence[Request]]]
    ) -> SteeringDecision:
        masks: dict[ResourceName, int] = {}
        for one in found:
            if not isinstance(one, Refusal):
                masks.update(one)
        return SteeringDecision(
            withheld={resource: masks[resource] for resource in sorted(masks)},
            refusals=tuple(one for one in found if isinstance(one, Refusal)),
            requests=tuple(
                _request_forecast(forecast, unit, masks) for forecast, units in searched for unit in units
            ),
        )


def _request_forecast(forecast: Forecast, unit: Request, withheld: Withheld) -> RequestForecast:
    stock, wanted = forecast.outcome(unit), forecast.wanted(unit)
    differing = () if stock.mask == wanted.mask else (wanted.mask, stock.mask)
    return RequestForecast(
        unit,
        stock=stock,
        wanted=wanted,
        steered=forecast.outcome(unit, withheld),
        scores={mask: score for mask in differing if mask and (score := forecast.score(unit, mask))},
    )
