"""Reads the Prometheus text format."""

from collections.abc import Iterator
from contextlib import suppress

from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.samples import Sample

__all__ = ["Sample", "parse_samples"]

MAX_LINE_LENGTH = 2048


def parse_samples(text: str) -> Iterator[Sample]:
    """Yield the samples of the metrics whose names start with ``numaplace_`` or ``process_``.

    Each line is parsed separately, so a malformed line is skipped without affecting the others.
    """
    for line in text.split("\n"):
        if line.startswith(("numaplace_", "process_")) and len(line) <= MAX_LINE_LENGTH:
            with suppress(ValueError, IndexError, OverflowError):
                for family in text_string_to_metric_families(line):
                    yield from family.samples
