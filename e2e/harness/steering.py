"""Reads a daemon's metrics, and waits until it has seen the node's pods."""

from collections.abc import Mapping

from harness.daemon import Daemon
from harness.pages import samples_of
from harness.waiters import until


def samples(daemon: Daemon, name: str) -> list[tuple[Mapping[str, str], float]]:
    """Return the labels and values of a metric."""
    return samples_of(daemon.metrics(), f"numaplace_{name}")


def count(daemon: Daemon, name: str, **labels: str) -> float:
    """Return the sum of a metric's samples that have these labels."""
    return sum(value for found, value in samples(daemon, name) if labels.items() <= found.items())


def wait_listed(daemon: Daemon) -> None:
    """Wait until the daemon has seen the current pods, in a List that it sent after this call.

    If a pod comes and goes between two Lists, the daemon expects it to arrive for another half minute.
    """
    before = _lists(daemon)
    until(lambda: _lists(daemon) >= before + 2, "the daemon to ask for two Lists", detail=daemon.tail)


def _lists(daemon: Daemon) -> float:
    return count(daemon, "podresources_calls_total", method="List", code="OK")
