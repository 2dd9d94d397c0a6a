"""Steering's present state, for ``/steering`` and the metrics."""

from __future__ import annotations

from dataclasses import dataclass

from numaplace.adapters.kubelet.config.model import KnownKubelet
from numaplace.core.steering.decision import SteeringDecision


@dataclass(frozen=True, slots=True)
class SteeringStatus:
    """``held_off_seconds`` is the time until the circuit breaker closes, or ``None`` if it is closed.

    ``requests_source`` is ``declared``, ``seen`` or ``none``. ``quiet`` means that a PodResources List shows
    no pod under admission.
    """

    known: KnownKubelet
    decision: SteeringDecision
    held_off_seconds: float | None = None
    trips: int = 0
    requests_source: str = "none"
    quiet: bool = False
