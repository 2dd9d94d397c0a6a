"""Metrics of ``numaplace gate``. Reference: ``docs/metrics.md``.

The gate is an admission webhook for the bindings of pods to nodes. It holds a binding until the pod's *turn*,
when the node's daemon is ready for the pod's admission.
"""

from collections.abc import Iterable
from enum import StrEnum

from prometheus_client import CONTENT_TYPE_PLAIN_0_0_4, Histogram, ProcessCollector, generate_latest

from numaplace.metrics.family import PREFIX, Families

_BUCKETS_SECONDS = (0.001, 0.005, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 3.0)


class BindingResult(StrEnum):
    """The outcome of a binding's review. The gate allows the binding in every case except ``denied``.

    ``steered`` means that the daemon influences which NUMA nodes the kubelet chooses (``core.steering``).
    """

    STEERED = "steered"
    UNSTEERED = "unsteered"
    IGNORED = "ignored"
    NO_DAEMON = "no_daemon"
    DENIED = "denied"
    BUSY = "busy"
    ERROR = "error"


class NominationResult(StrEnum):
    """The outcome of looking for another node for a denied pod."""

    NOMINATED = "nominated"
    NO_NODE = "no_node"
    SKIPPED = "skipped"
    ERROR = "error"


class IgnoredWait(StrEnum):
    """Why a pod did not wait for an aligned placement, although its label asks to (``gate.waiting``)."""

    INVALID = "invalid"
    EXCLUDED = "excluded"
    EXPIRED = "expired"
    TOO_MANY = "too_many"
    NODE = "node"


class Problem(StrEnum):
    """The kinds of data that the gate can fail to keep up to date."""

    CERTIFICATE = "certificate"
    DAEMONS = "daemons"
    PODS = "pods"
    NAMESPACES = "namespaces"


class GateMetrics:
    """The gate's metrics.

    Counters start at 0 for every label value, so that PromQL's ``rate`` sees the first increment.
    """

    def __init__(self, *, version: str, denial_reasons: Iterable[str]) -> None:
        families = Families()
        self._registry = families.registry
        ProcessCollector(registry=self._registry)
        families.gauge("gate_build_info", "Always 1.", "version").at(version).set(1)
        self.bindings = families.counter("gate_bindings", "Bindings by outcome.", "result")
        self.denials = families.counter("gate_denials", "Denied bindings by the daemon's verdict.", "reason")
        self.nominations = families.counter("gate_nominations", "Nomination attempts by outcome.", "result")
        self.ignored_waits = families.counter("gate_ignored_waits", "Pods that could not wait.", "reason")
        self.problem = families.gauge("gate_problem", "1 while this state cannot be kept current.", "kind")
        for family, values in (
            (self.bindings, BindingResult),
            (self.denials, denial_reasons),
            (self.nominations, NominationResult),
            (self.ignored_waits, IgnoredWait),
            (self.problem, Problem),
        ):
            for value in values:
                family.at(value)
        self.invalid = families.counter("gate_invalid_requests", "Malformed or oversized requests.").at()
        self.waiting = families.gauge("gate_waiting_bindings", "Bindings waiting for a turn.").at()
        self.daemons = families.gauge("gate_daemons", "Nodes with a running daemon.").at()
        self.failing = families.gauge("gate_failing_daemons", "Daemons whose last request failed.").at()
        self.expiry = families.gauge(
            "gate_certificate_expiry_timestamp_seconds", "Expiry time of the serving certificate."
        ).at()
        self.duration = Histogram(
            f"{PREFIX}_gate_binding_duration_seconds",
            "Time that a binding waited for the gate.",
            registry=self._registry,
            buckets=_BUCKETS_SECONDS,
        )

    def render(self) -> tuple[bytes, str]:
        """Return the text exposition and its content type."""
        return generate_latest(self._registry), CONTENT_TYPE_PLAIN_0_0_4
