"""Reads the amounts of devices back from the keys of the fit labels."""

import re


def _numbers(labels, test, resource):
    key = re.escape(resource.replace("/", ".numaplace.io/"))
    matches = (re.fullmatch(rf"{re.escape(test)}-(\d+)\.{key}", one) for one in list(labels))
    return [int(match[1]) for match in matches if match]


def aligned_of(labels, resource="nvidia.com/gpu"):
    """Return the largest aligned request, or ``None`` if the labels exclude no size."""
    return min((size - 1 for size in _numbers(labels, "free.aligned.lt", resource)), default=None)


def leftover_of(labels, resource="nvidia.com/gpu"):
    """Return the most free devices on a NUMA node in use, or ``None`` if the node attracts no pods."""
    if not _numbers(labels, "leftover.pack.ge", resource):
        return None
    return max(_numbers(labels, "leftover.eq", resource), default=0)
