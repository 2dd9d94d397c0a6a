"""The present state of steering (``core.steering``), for ``/steering`` and the metrics."""

from __future__ import annotations

from dataclasses import dataclass

from numaplace.adapters.kubelet.config.model import KnownKubelet
from numaplace.core.steering.decision import SteeringDecision


@dataclass(frozen=True, slots=True)
class SteeringStatus:
    """The kubelet's configuration, the decision in effect, and the state of the circuit breaker.

    The circuit breaker suspends steering after a pod was rejected while topology was withheld.
    ``held_off_seconds`` is the time until it closes, or ``None`` if it is closed. ``trips`` counts how often
    it has opened. ``requests_source`` says where the possible requests come from: ``declared`` in the
    configuration, ``seen`` on the node, or ``none``. ``quiet`` means that a PodResources List shows no pod
    under admission.
    """

    known: KnownKubelet
    decision: SteeringDecision
    held_off_seconds: float | None = None
    trips: int = 0
    requests_source: str = "none"
    quiet: bool = False
