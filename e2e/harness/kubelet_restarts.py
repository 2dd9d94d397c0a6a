"""Measures how soon a restarted kubelet has its devices again, with and without numaplace."""

import contextlib
import statistics
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Protocol

from harness.backend import SimulatedNode
from harness.kubelet_log import KubeletStart, last_start

DIRECT_RESTARTS = 5
LATE = 3.0
"""The allowed multiple of the median without numaplace. It is generous, since the machine may stall."""


class Site(Protocol):
    """A kubelet and its device plugins."""

    @property
    def node(self) -> SimulatedNode: ...

    def wait_full(self, *, limit_seconds: float) -> None: ...


@contextlib.contextmanager
def seen_start(site: Site) -> Iterator[list[KubeletStart]]:
    """Yield a list, to which the kubelet's last start within the block is appended afterwards."""
    log: Path = site.node.kubelet.log
    offset = log.stat().st_size
    found: list[KubeletStart] = []
    yield found
    found.append(last_start(log, offset=offset))


def devices_after_start(site: Site, *, restarts: int = DIRECT_RESTARTS) -> dict[str, list[float]]:
    """Restart the kubelet; return how soon after each start it had devices of each resource, in seconds."""
    found: dict[str, list[float]] = {}
    for _ in range(restarts):
        site.wait_full(limit_seconds=40)
        with seen_start(site) as starts:
            site.node.kubelet.stop()
            site.node.kubelet.start()
            site.wait_full(limit_seconds=40)
        for resource, seconds in starts[0].devices.items():
            found.setdefault(resource, []).append(seconds)
    return found


def assert_as_soon(relayed: Mapping[str, Sequence[float]], direct: Mapping[str, Sequence[float]]) -> None:
    """Fail if a kubelet that starts gets a resource's devices clearly later than without numaplace.

    Single pods cannot show this: one that arrives within these milliseconds may be rejected either way.
    """
    for resource, moments in relayed.items():
        seconds, alone = statistics.median(moments), statistics.median(direct[resource])
        assert seconds <= LATE * alone, f"{resource}: devices after {seconds:.3f} s, alone {alone:.3f} s"
