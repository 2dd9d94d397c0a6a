"""The row about the binding gate. Its replicas have their own job, and no label ``node``."""

from hack.dashboard.panels import BLUE, GREEN, RED, YELLOW, Panel, Row
from hack.dashboard.queries import RATE, per_second

REPLICAS = 'job=~"$gate"'
WAIT = f"sum by (le) (rate(numaplace_gate_binding_duration_seconds_bucket{{{REPLICAS}}}[{RATE}]))"
DAY_SECONDS = 24 * 3600


def _gauge(aggregation: str, name: str) -> str:
    return f"{aggregation}(numaplace_gate_{name}{{{REPLICAS}}})"


def _stat(
    title: str, description: str, query: str, *steps: tuple[float | None, str], unit: str = "short"
) -> Panel:
    return Panel("stat", title, description, {title: query}, unit, width=4, height=4, steps=steps, decimals=0)


def _rate(title: str, description: str, name: str, label: str) -> Panel:
    query = per_second(f"numaplace_gate_{name}_total", label, where=REPLICAS)
    return Panel("timeseries", title, description, {f"{{{{{label}}}}}": query}, "ops", stacked=True)


GATE = Row(
    "Binding gate",
    (
        _stat(
            "Gate replicas",
            "Scraped replicas. Without one, pods are scheduled, but neither steered nor checked.",
            _gauge("count", "build_info"),
            (None, BLUE),
        ),
        _stat(
            "Daemons found",
            "Nodes on which the gate knows a running daemon.",
            _gauge("min", "daemons"),
            (None, BLUE),
        ),
        _stat(
            "Daemons failing",
            "Running daemons whose last request failed. Their pods are bound without a check.",
            _gauge("max", "failing_daemons"),
            (None, GREEN),
            (1, RED),
        ),
        _stat(
            "Gate problems",
            "Above 0 while a replica cannot renew its certificate or watch the daemons. See its log.",
            _gauge("sum", "problem"),
            (None, GREEN),
            (1, RED),
        ),
        _stat(
            "Certificate expires in",
            "Time until the first replica's serving certificate expires.",
            f"{_gauge('min', 'certificate_expiry_timestamp_seconds')} - time()",
            (None, RED),
            (DAY_SECONDS, GREEN),
            unit="s",
        ),
        _stat(
            "Invalid requests, last hour",
            "Malformed or oversized requests to the webhook.",
            f"sum(increase(numaplace_gate_invalid_requests_total{{{REPLICAS}}}[1h]))",
            (None, GREEN),
            (1, YELLOW),
        ),
        _rate("Bindings", "Bindings by result. busy and error: bound without a check.", "bindings", "result"),
        _rate(
            "Denied bindings",
            "These pods stay Pending. reject: the node would reject them. unavailable: a daemon restarts. "
            "split: they wait for alignment.",
            "denials",
            "reason",
        ),
        _rate("Nominations", "Attempts to move a denied pod to another node.", "nominations", "result"),
        _rate(
            "Ignored waits",
            "Pods whose label to wait for alignment could not act.",
            "ignored_waits",
            "reason",
        ),
        Panel(
            "timeseries",
            "Wait at the gate",
            "The time that the gate adds to a binding.",
            {f"p{share}": f"histogram_quantile({share / 100}, {WAIT})" for share in (50, 99)},
            "s",
            width=8,
        ),
        Panel(
            "timeseries",
            "Waiting bindings",
            "Bindings that wait for their turn.",
            {"waiting": _gauge("sum", "waiting_bindings")},
            width=8,
            decimals=0,
        ),
    ),
)
