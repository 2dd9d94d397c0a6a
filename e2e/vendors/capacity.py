"""How many healthy devices the kubelet has of each resource, over time."""

import contextlib
import threading
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

import grpc
from harness.backend import SimulatedNode

EVERY_SECONDS = 0.02
"""The kubelet allows 100 calls per second, and numaplace's calls count too."""


@dataclass(frozen=True, slots=True)
class Sample:
    """One poll of the kubelet. ``counts`` is None if it did not respond."""

    at: float
    counts: Mapping[str, int] | None


@dataclass(frozen=True, slots=True)
class Dip:
    """A period in which the kubelet lacked devices. ``start`` and ``end`` are ``time.monotonic`` values.

    ``start`` is the first sample with too few devices. ``end`` is the first sample from which on all were
    present, or None if some never returned. Both have a resolution of ``EVERY_SECONDS``.
    """

    start: float
    end: float | None
    least: int

    @property
    def seconds(self) -> float | None:
        return None if self.end is None else self.end - self.start


@dataclass(slots=True)
class CapacityWatch:
    """Samples from the start of the watch on."""

    samples: list[Sample] = field(default_factory=list)
    _ending: threading.Event = field(default_factory=threading.Event)

    def look(self, node: SimulatedNode) -> None:
        while not self._ending.wait(EVERY_SECONDS):
            counts: Mapping[str, int] | None
            try:
                counts = {resource: len(ids) for resource, ids in node.allocatable().items()}
            except grpc.RpcError, OSError, AssertionError:
                counts = None
            self.samples.append(Sample(time.monotonic(), counts))

    def end(self) -> None:
        self._ending.set()

    def dip(self, resource: str, full: int, *, since: float = 0.0) -> Dip | None:
        """Return the period after ``since`` in which the resource lacked devices, or None if it never did."""
        seen = [
            (sample.at, sample.counts.get(resource, 0))
            for sample in self.samples
            if sample.counts is not None and sample.at >= since
        ]
        low = [(at, count) for at, count in seen if count != full]
        if not low:
            return None
        end = next((at for at, count in seen if at > low[-1][0]), None)
        return Dip(low[0][0], end, min(count for _, count in low))

    def full_since(self, wanted: Mapping[str, int]) -> float | None:
        """Return since when each resource has continuously had all its devices, or None if one lacks any."""
        since = None
        for sample in reversed(list(self.samples)):
            if sample.counts is None or any(sample.counts.get(name, 0) != n for name, n in wanted.items()):
                break
            since = sample.at
        return since


@contextlib.contextmanager
def watched(node: SimulatedNode) -> Iterator[CapacityWatch]:
    """Watch until the block ends."""
    watch = CapacityWatch()
    thread = threading.Thread(target=watch.look, args=(node,), daemon=True)
    thread.start()
    try:
        yield watch
    finally:
        watch.end()
        thread.join()
