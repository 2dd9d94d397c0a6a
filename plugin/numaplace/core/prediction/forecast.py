"""Makes many fast predictions of the kubelet's admission, all for the same state of the node.

A *withheld set* names, for each resource, the NUMA nodes whose free devices are published without topology.
*Steering* (``core.steering``) tries many such sets, to find one under which the kubelet picks the NUMA nodes
that the configured *strategy*, such as ``most-allocated``, prefers. This module gives the same results as the
*plain prediction*, ``predict``. That function runs Python reimplementations of the kubelet's resource
managers, and is much slower. A *mask* is a set of NUMA nodes, with one bit for each.

Two shortcuts give the speed. The hints for CPUs and memory do not depend on the withheld set, so they are
computed once per request. And if some mask is preferred by all resources, the best hint follows from the
preferred masks alone. The plain prediction is still needed in three cases:

- No mask is preferred by all resources, and the policy ``best-effort`` admits the pod anyway.
- No set of NUMA nodes has the memory of the whole pod, so its containers are placed one by one.
- The CPU manager has the option ``align-by-socket``, under which preferred masks can have different numbers
  of NUMA nodes.

Each prediction is charged to a ``Budget``. A plain prediction costs more than a fast prediction.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import cached_property

from numaplace.core.managers.admission import NO_AFFINITY, UNEXPECTED_ADMISSION_ERROR
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.model.mask import MAX_NODE
from numaplace.core.model.names import CPU, ResourceName, Strategy
from numaplace.core.prediction.harm import REJECTED, Harm, Prediction, harm
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.predict import NOTHING_WITHHELD, Withheld, predict
from numaplace.core.prediction.preferred_masks import NO_MASK, Offer, PreferredMasks
from numaplace.core.prediction.request import Request
from numaplace.core.prediction.state import ManagersState
from numaplace.core.topology_manager.compare import Criteria, criteria_for, score_wins
from numaplace.core.topology_manager.options import PolicyName, PolicyOptions
from numaplace.core.topology_manager.score import weighted_mean
from numaplace.util.errors import AllocationError

PLAIN_COST = 120
PLAIN_MASK_PAIRS_PER_PREDICTION = 40
"""The cost of a plain prediction, in units of one fast prediction (measured at 20 µs).

``PLAIN_COST`` is the cost of running the managers. Merging their hints adds a cost for each resource, which
grows with the square of the number of masks. On 8 NUMA nodes, a single plain prediction can exceed the
default budget.
"""

ALLOCATION_COST = 15
"""The cost of allocating one container's CPUs with the ported CPU manager, in the same units."""


class OutOfBudgetError(Exception):
    """More predictions were needed than allowed."""


class Budget:
    """Limits the work of one decision. ``limit`` and ``spent`` are in units of one fast prediction."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.spent = 0

    def spend(self, cost: int) -> None:
        self.demand(cost)
        self.spent += cost

    def demand(self, cost: int) -> None:
        """Raise ``OutOfBudgetError`` if spending ``cost`` would exceed the limit. Spend nothing."""
        if self.spent + cost > self.limit:
            raise OutOfBudgetError


NEVER = Prediction(admitted=False, reason=UNEXPECTED_ADMISSION_ERROR)
_SINGLE_NODES = frozenset(1 << node for node in range(MAX_NODE + 1))


class Forecast:
    """The cached predictions for one state of the node.

    A ``unit`` is the request that one Topology Manager decision covers: a container or a pod
    (``Request.units``). The *stock* kubelet is the real one, with ``node.options``. ``strategic`` are the
    options of an imagined kubelet that implements KEP-6007 with the configured strategy.
    """

    def __init__(
        self, node: KubeletModel, state: ManagersState, *, strategic: PolicyOptions, budget: Budget
    ) -> None:
        self.state = state
        self._node = node
        self._strategic = strategic
        self._budget = budget
        self._masks = (1 << len(node.topology.nodes)) - 1
        self._single = node.policy == PolicyName.SINGLE_NUMA_NODE
        self._static = node.cpu if isinstance(node.cpu, StaticCpuPolicy) else None
        self._by_socket = self._static is not None and self._static.options.align_by_socket
        self._stock = self._criteria(node.options)
        self._scored = self._criteria(strategic)
        self._fixed: dict[Request, Offer] = {}
        self._never: dict[Request, bool] = {}
        self._full: dict[Request, Mapping[ResourceName, int]] = {}
        self._found: dict[tuple[Request, tuple[int, ...]], Prediction] = {}
        self._wanted: dict[Request, Prediction] = {}
        self._known_scores: dict[Request, Mapping[int, int]] = {}

    @cached_property
    def preferred(self) -> PreferredMasks:
        """The preferred masks. They are built on first use, because many states are never examined."""
        return PreferredMasks(self._node, self.state)

    def outcome(self, unit: Request, withheld: Withheld = NOTHING_WITHHELD) -> Prediction:
        """Return what the stock kubelet does with the request."""
        key = (unit, tuple([withheld.get(resource, 0) for resource, _ in unit.devices]))
        found = self._found.get(key)
        if found is None:
            self._budget.spend(1)
            found = self._found[key] = self._predict(
                unit, withheld, criteria=self._stock, options=self._node.options
            )
        return found

    def worse(self, unit: Request, withheld: Withheld) -> Harm | None:
        """Return how withholding harms the request, or ``None`` if it does not.

        This also checks the behavior of kubelets before 1.36. Those kubelets give the same preferred device
        hints, but their non-preferred hints may differ, which matters under ``best-effort``.
        """
        found = harm(self.outcome(unit, withheld), instead_of=self.outcome(unit))
        if found is not None or self._node.policy != PolicyName.BEST_EFFORT:
            return found
        touched = any(withheld.get(resource, 0) for resource, _ in unit.devices)
        if not touched or not any(self._is_plain(unit, one) for one in (withheld, NOTHING_WITHHELD)):
            return None
        node = replace(self._node, hints_over_all_nodes=True)
        self._budget.spend(2 * self._plain_cost(unit))
        before = predict(node, self.state, unit)
        return harm(predict(node, self.state, unit, withheld=withheld), instead_of=before)

    def wanted(self, unit: Request) -> Prediction:
        """Return the result that the strategy wants, by the rule of ``core.steering.wanted``."""
        found = self._wanted.get(unit)
        if found is None:
            self._budget.spend(1)
            stock = self.outcome(unit)
            avoided = self._node.topology.without_cpus_outside(stock.mask)
            found = self._predict(
                unit, NOTHING_WITHHELD, criteria=self._scored, options=self._strategic, avoided=avoided
            )
            # A plain prediction ignores ``avoided``.
            found = self._wanted[unit] = stock if (found.mask or 0) & avoided else found
        return found

    def score(self, unit: Request, mask: int) -> int:
        if self._scored.strategy is Strategy.NONE:
            return 0
        known = self._known_scores.get(unit, {})
        return known[mask] if mask in known else self._scores(unit, (mask,))[0]

    def check_budget(self, units: Iterable[Request]) -> None:
        """Raise ``OutOfBudgetError`` early if even the minimum work for these requests exceeds the budget.

        Each request to which the shortcuts do not apply needs at least two plain predictions: one with the
        strategy, and one without it.
        """
        plain = [unit for unit in units if self._is_plain(unit, NOTHING_WITHHELD)]
        self._budget.demand(2 * sum(map(self._plain_cost, plain)))

    def _plain_cost(self, unit: Request) -> int:
        resources = len(unit.devices) + len(unit.memory) + bool(unit.cpus)
        return PLAIN_COST + resources * self._masks**2 // PLAIN_MASK_PAIRS_PER_PREDICTION

    def _is_plain(self, unit: Request, withheld: Withheld) -> bool:
        if self._never_fits(unit):
            return False
        if self._by_socket or not self.preferred.holds_memory(unit.memory):
            return True
        return (
            self._node.policy == PolicyName.BEST_EFFORT and self._common_masks(unit, withheld)[0] == NO_MASK
        )

    def _criteria(self, options: PolicyOptions) -> Criteria:
        return criteria_for(
            self._node.topology, self._node.policy or "", options=options, best_non_preferred=0
        )

    def _predict(
        self,
        unit: Request,
        withheld: Withheld,
        *,
        criteria: Criteria,
        options: PolicyOptions,
        avoided: int = 0,
    ) -> Prediction:
        if self._never_fits(unit):
            return NEVER
        if self._by_socket or not self.preferred.holds_memory(unit.memory):
            return self._plain(unit, withheld, options)
        masks, without_topology = self._common_masks(unit, withheld)
        everywhere = self._node.topology.mask
        if masks is None:
            return Prediction(admitted=True, mask=None if self._single else everywhere, preferred=True)
        if not masks:
            if self._node.policy == PolicyName.BEST_EFFORT:
                return self._plain(unit, withheld, options)
            return REJECTED
        mask = self._best(unit, (one for one in masks if not one & avoided) if avoided else masks, criteria)
        if self._single and mask == everywhere:
            return Prediction(admitted=True, preferred=True)
        full = self._full_amounts(unit)
        if without_topology:
            full = {resource: amount for resource, amount in full.items() if resource not in without_topology}
        return Prediction(admitted=True, mask=mask, preferred=True, aligned=full)

    def _common_masks(self, unit: Request, withheld: Withheld) -> tuple[Offer, list[ResourceName]]:
        """Return the masks that all resources prefer, and the device resources without topology."""
        common = self._fixed_offer(unit)
        without_topology = []
        for resource, size in unit.devices:
            if resource not in self.state.devices:
                continue
            offer = self.preferred.devices(resource, size, withheld=withheld.get(resource, 0))
            if offer is None:
                without_topology.append(resource)
            else:
                common = offer if common is None else common & offer
        if self._single and common:
            common &= _SINGLE_NODES
        return common, without_topology

    def _fixed_offer(self, unit: Request) -> Offer:
        if unit not in self._fixed:
            cpus, memory = self.preferred.cpus(unit.cpus), self.preferred.memory(unit.memory)
            self._fixed[unit] = memory if cpus is None else cpus if memory is None else cpus & memory
        return self._fixed[unit]

    def _never_fits(self, unit: Request) -> bool:
        """Return whether the request exceeds the node's free resources, or fails the SMT alignment check."""
        if unit not in self._never:
            self._never[unit] = self._lacks_resources(unit)
        return self._never[unit]

    def _lacks_resources(self, unit: Request) -> bool:
        devices = self.state.devices
        if any(self.preferred.free_devices(one) < size for one, size in unit.devices if one in devices):
            return True
        # A pod with several containers may still fit, because each container gets its memory separately.
        if len(unit.containers) == 1 and not self.preferred.holds_memory(unit.memory):
            return True
        if self._static is None or not unit.cpus:
            return False
        if self.preferred.free_cpus() < unit.cpus:
            return True
        return self._static.options.full_pcpus_only and self._fails_smt_alignment(self._static, unit)

    def _fails_smt_alignment(self, policy: StaticCpuPolicy, unit: Request) -> bool:
        pod, state = unit.pod(), self.state.cpu
        try:
            if len(pod.containers) == 1 and not policy.options.distribute_across_numa:
                # Enough CPUs are free, and packing always finds them, so only the SMT check can fail.
                policy.check_smt_alignment(state, unit.cpus)
                return False
            self._budget.spend(ALLOCATION_COST * len(pod.containers))
            for container in pod.containers:
                state = policy.allocate(state, pod, container, NO_AFFINITY)
        except AllocationError:
            return True
        return False

    def _best(self, unit: Request, masks: Iterable[int], criteria: Criteria) -> int:
        """Return the mask that the Topology Manager would choose among these preferred masks.

        The masks all have the same number of NUMA nodes.
        """
        rising = sorted(masks)
        if criteria.distance is not None and len(rising) > 1:
            closest = min(map(criteria.distance, rising))
            rising = [mask for mask in rising if criteria.distance(mask) == closest]
        if len(rising) == 1 or criteria.strategy is Strategy.NONE:
            return rising[0]
        scores, best = self._scores(unit, tuple(rising)), 0
        self._known_scores[unit] = dict(zip(rising, scores, strict=True))
        for index, score in enumerate(scores):
            if score_wins(criteria.strategy, score, over=scores[best]):
                best = index
        return rising[best]

    def _scores(self, unit: Request, masks: tuple[int, ...]) -> list[int]:
        """Return the score of each mask: the weighted mean over the resources that give hints."""
        preferred, weight_of = self.preferred, self._strategic.weights.of
        names = [
            name
            for name, size in unit.devices
            if name in self.state.devices and preferred.devices(name, size) is not None
        ]
        if preferred.cpus(unit.cpus) is not None:
            names.append(CPU)
        if preferred.memory(unit.memory) is not None:
            names.extend(type_ for type_, _ in unit.memory)
        columns = [(preferred.scores(name, masks), weight_of(name)) for name in names]
        return [
            weighted_mean([(scores[index], weight) for scores, weight in columns if scores[index] > 0])
            for index in range(len(masks))
        ]

    def _full_amounts(self, unit: Request) -> Mapping[ResourceName, int]:
        full = self._full.get(unit)
        if full is None:
            amounts = {name: size for name, size in unit.devices if name in self.state.devices}
            if self._static is not None and unit.cpus:
                amounts[CPU] = unit.cpus
            if self.preferred.memory(unit.memory) is not None:
                amounts.update(unit.memory)
            full = self._full[unit] = dict(sorted(amounts.items()))
        return full

    def _plain(self, unit: Request, withheld: Withheld, options: PolicyOptions) -> Prediction:
        if self._node.policy == PolicyName.BEST_EFFORT:
            # ``worse`` will need two more plain predictions for this set. Do not start unless all three fit.
            self._budget.demand(3 * self._plain_cost(unit))
        self._budget.spend(self._plain_cost(unit))
        return predict(self._node, self.state, unit, withheld=withheld, options=options)
