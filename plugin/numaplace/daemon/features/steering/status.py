"""The present state of steering (``core.steering``), for ``/steering`` and the metrics."""

from __future__ import annotations

from dataclasses import dataclass

from numaplace.adapters.kubelet.config.model import KnownKubelet
from numaplace.core.steering.decision import SteeringDecision


@dataclass(frozen=True, slots=True)
class SteeringStatus:
    """The kubelet's configuration, the decision in effect, and the state of the circuit breaker.

    The circuit breaker suspends steering after a pod was rejected while topology was withheld.
    ``held_off_seconds`` is the remaining time of that suspension, or ``None`` if there is no suspension.
    ``trips`` counts these suspensions.

    If steering does not know the next pod, it plans for all resource requests that pods may make.
    ``requests_source`` says how these requests are known: they are ``declared`` in the configuration, or were
    ``seen`` on the node. Otherwise it is ``none``.

    ``quiet`` means that a PodResources List shows no pod under admission.
    """

    known: KnownKubelet
    decision: SteeringDecision
    held_off_seconds: float | None = None
    trips: int = 0
    requests_source: str = "none"
    quiet: bool = False
