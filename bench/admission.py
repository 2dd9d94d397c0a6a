"""What the gate and the relay cost pods on a real control plane and kubelet, each beside a twin."""

import os
import subprocess
import sys
from collections.abc import Iterator, Mapping

from bench.parts import ROOT, printed_figures
from bench.stats import Row

_ADMISSION, _RUNNING = "a pod's creation to its admission", "a pod's creation to Running"
ROWS = {
    "admission_relay": (f"{_ADMISSION} with the relay, beside no numaplace: p50", 1.5),
    "running_relay": (f"{_RUNNING} with the relay, beside no numaplace: p50", 1.2),
    # Both relays run the same code; the limit leaves room for the spread of two medians of 48 pods.
    "attached": (f"{_ADMISSION} with the attached relay, beside the redirection: p50", 1.1),
    "admission_gate": (f"{_ADMISSION} with the gate, beside no numaplace: p50", 2.3),
    "running_gate": (f"{_RUNNING} with the gate, beside no numaplace: p50", 1.2),
    "admission_webhook": (f"{_ADMISSION} with a webhook that allows at once, beside no numaplace: p50", None),
    "running_webhook": (f"{_RUNNING} with a webhook that allows at once, beside no numaplace: p50", None),
    # A few bursts decide a p90, so only the CPU time can show a regression.
    "churn": ("a pod's creation to its binding in churn, beside no webhook: p90", None),
    "churn_cpu": ("the CPU time of daemon and gate for a pod in churn, beside no webhook", 2.2),
    "ordinary_gate": ("600 ordinary pods without a rate limit, beside no webhook", None),
    "ordinary_webhook": ("600 ordinary pods with a Go webhook that allows at once, beside no webhook", None),
    "stock": ("300 ordinary pods with the stock scheduler, beside no webhook", 1.1),
    "kubelet_4": ("the kubelet's CPU time for an admission on 4 NUMA nodes, beside no turn", 3.0),
    "kubelet_8": ("the kubelet's CPU time for an admission on 8 NUMA nodes, beside no turn", 3.0),
}
"""The figures that the suites of e2e/cluster print, with their names and limits as ratios."""

OLDER_MINOR = "1.34"
OLDER_ROWS = {
    "mean_running_attached": f"{_RUNNING} on {OLDER_MINOR}, attached, beside no numaplace: mean",
    "mean_running_gate": f"{_RUNNING} on {OLDER_MINOR} with the gate, beside no numaplace: mean",
}
"""These have no limit: the wait for that kubelet's timer varies by more than numaplace adds."""


RECOMMENDED_ROWS = {
    "admission_pack": (f"{_ADMISSION}, beside no numaplace: p50", None),
    "running_pack": (f"{_RUNNING}, beside no numaplace: p50", 1.2),
    # The medians of nine pods vary too much for a limit.
    "admission_quiet": (f"{_ADMISSION} after a quiet minute: p50", None),
    "running_quiet": (f"{_RUNNING} after a quiet minute: p50", None),
    "cpu_daemon": ("the daemons' CPU time for a pod, less idle time", None),
    "cpu_gate": ("the gate's CPU time for a pod, less idle time", None),
}


def measure_recommended() -> Iterator[Row]:
    """Time ``goal: pack`` under the policy ``none``: attached plugins, gate, affinity and labels together."""
    if os.geteuid():
        print("bench: skipped the recommended setup, which needs root", file=sys.stderr)
        return
    figures = _figures("--recommended_time")
    for key, (name, max_ratio) in RECOMMENDED_ROWS.items():
        yield Row(f"recommended setup: {name}", "ms", *figures[key], max_ratio=max_ratio)


def measure_admission() -> Iterator[Row]:
    if os.geteuid():
        print("bench: skipped the admissions on a real kubelet, which need root", file=sys.stderr)
        return
    figures = {
        **_figures("--admission_time", NODES="5"),
        **_figures("--gate_churn", "-k", "test_churn", NODES="1"),
        # Twice each of the six orders of the three setups. Single bursts differ by more than the limit.
        **_figures("--gate_cost", "-k", "ordinary", NODES="1", BURSTS="12"),
        **_figures("--gate_cost", "-k", "stock", NODES="1", BURSTS="4"),
        **_figures("--gate_cost", "-k", "kubelets_work", NODES="1", POLICY="best-effort"),
    }
    for key, (name, max_ratio) in ROWS.items():
        yield Row(name, "ms", *figures[key], max_ratio=max_ratio)
    gate, webhook = figures["ordinary_gate"][0], figures["ordinary_webhook"][0]
    yield Row("600 ordinary pods, beside the Go webhook", "ms", gate, webhook, max_ratio=1.25)
    attached, redirected = figures["attached_memory"]
    yield Row(
        "the attached daemon's memory, above the redirection's", "MiB", attached - redirected, 0, max_value=2
    )
    # A busy API server gives up on some reviews by itself, whichever webhook it calls.
    failed, of_webhook = figures["open"]
    name = "600 ordinary pods: reviews that fail open, beside the Go webhook"
    yield Row(name, "reviews", failed, of_webhook, max_value=of_webhook)


def measure_older_admission() -> Iterator[Row]:
    """Time pods on a kubelet that notices a started container only once a second."""
    if os.geteuid():
        print(f"bench: skipped the admissions on kubelet {OLDER_MINOR}, which need root", file=sys.stderr)
        return
    kubelet = subprocess.check_output([ROOT / "e2e/kubelet/get.sh", OLDER_MINOR], text=True).strip()
    env = os.environ | {"NUMAPLACE_KUBELET": kubelet, "NUMAPLACE_E2E_GATE_NODES": "5"}
    figures = printed_figures([str(ROOT / "e2e/cluster/run.sh"), "--admission_time"], env)
    for key, name in OLDER_ROWS.items():
        yield Row(name, "ms", *figures[key])


def _figures(*arguments: str, **settings: str) -> Mapping[str, tuple[float, float]]:
    command = [str(ROOT / "e2e/cluster/run.sh"), *arguments]
    env = os.environ | {f"NUMAPLACE_E2E_GATE_{name}": value for name, value in settings.items()}
    return printed_figures(command, env)
