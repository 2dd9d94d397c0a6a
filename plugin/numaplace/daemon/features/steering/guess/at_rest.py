"""Computes the withheld set "at rest", that is, between admissions. ``core.steering`` defines the terms.

To *withhold* topology is to publish free devices without their NUMA nodes, so that the kubelet chooses other
NUMA nodes. The *withheld set* names the NUMA nodes whose devices are published in this way.
"""

from __future__ import annotations

from dataclasses import dataclass

from numaplace.core.model.names import IdsByResource, PodKey
from numaplace.core.model.pod import Pod
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.predict import Withheld
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.steering.decision import Decided
from numaplace.core.steering.guess.triggers import RequestsInForce, decision_at_rest, state_for_guessing
from numaplace.core.steering.published_topology import first_step
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.daemon.features.steering.quiescence import Quiescence
from numaplace.daemon.features.steering.settings import Settings


@dataclass(frozen=True, slots=True)
class AtRest:
    """The inputs of a decision between admissions. While they stay equal, no new decision is needed.

    ``quiet`` means that no pod has been under admission for a while. ``proved`` is stronger, and means that
    no pod can be under admission now, even with a slow vendor plugin. ``known`` names the pods whose specs
    are known. ``incoming_pods`` are the known pods that the kubelet may admit at any moment.
    """

    version: int
    unlisted: IdsByResource
    model: KubeletModel
    requests: RequestsInForce
    settings: Settings
    quiet: bool
    proved: bool
    known: frozenset[PodKey]
    initialized: frozenset[PodKey]
    incoming_pods: tuple[Pod, ...]

    @classmethod
    def now(
        cls,
        context: SteeringContext,
        quiescence: Quiescence,
        *,
        model: KubeletModel,
        requests: RequestsInForce,
        settings: Settings,
        incoming_pods: tuple[Pod, ...],
    ) -> AtRest:
        quiet, state = quiescence.quiet, context.state
        return cls(
            version=state.version,
            unlisted=state.unlisted_or_in_flight() if quiet else state.unlisted,
            model=model,
            requests=requests,
            settings=settings,
            quiet=quiet,
            proved=quiescence.proved,
            known=frozenset(context.specs.pods),
            initialized=frozenset(context.specs.initialized),
            incoming_pods=incoming_pods,
        )

    def decide(self, snapshot: Snapshot, context: SteeringContext) -> Decided:
        started = context.clock()
        state = state_for_guessing(
            self.model,
            snapshot,
            specs=context.specs,
            unlisted=self.unlisted,
            admitting=context.state.changing_pods,
        )
        found = decision_at_rest(self.model, state, requests=self.requests, settings=self.settings.choice)
        context.report.computed(found.decision, duration_seconds=context.clock() - started)
        return found

    def may_follow(self, now: Withheld, following: Withheld) -> bool:
        """Return whether the published set may change from ``now`` to ``following``.

        If ``following`` only stops withholding some NUMA nodes, it is enough that ``quiet`` is true. If it
        withholds any additional NUMA node, ``proved`` must be true.
        """
        return self.proved or (self.quiet and first_step(now, following) == following)
