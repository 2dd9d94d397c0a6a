"""The keys and limits of the fit labels. The chart's policies repeat them in CEL, and tests compare both."""

from __future__ import annotations

import re

from numaplace.core.model.names import ResourceName, is_extended_resource

FREE = "free"
"""The most devices that are free on one NUMA node."""
LEFTOVER = "leftover"
"""The same among the NUMA nodes on which a device of the resource is in use."""
CPUS_BESIDE = {1: "cpus-1", 2: "cpus-2", 4: "cpus-4"}
"""By a number of devices: the most free exclusive CPUs on a NUMA node that has so many devices free."""
FEWEST_CPUS = {1: "mincpu-1", 2: "mincpu-2", 4: "mincpu-4"}
"""The same with the fewest CPUs above 0."""
FREE_CPUS = "free.numaplace.io/cpu"
"""The most free exclusive CPUs on one NUMA node."""

MAX_DEVICES = 16
"""Larger counts are published as this, so that pods with plentiful devices cause no writes."""
MAX_CPUS = 999
"""Also the value of each CPU label on a node without exclusive CPUs, where any number fits."""
MAX_RESOURCES = 8
MAX_DOMAIN_LENGTH = 253 - len(f"{LEFTOVER}..numaplace.io")

_KEY = re.compile(r"(free|leftover|(cpus|mincpu)-[124])[.]([^/]+[.])?numaplace[.]io/")


def has_labels(resource: ResourceName) -> bool:
    """Return whether it is another project's extended resource whose domain fits a label's prefix."""
    domain = resource.partition("/")[0]
    return is_extended_resource(resource) and domain != "numaplace.io" and len(domain) <= MAX_DOMAIN_LENGTH


def key_of(kind: str, resource: ResourceName) -> str:
    """Return a key such as ``free.nvidia.com.numaplace.io/gpu``.

    The domain goes into the prefix, because a resource's own name may take all 63 characters of a label's.
    """
    domain, _, name = resource.partition("/")
    return f"{kind}.{domain}.numaplace.io/{name}"


def is_fit_label(key: str) -> bool:
    return bool(_KEY.match(key))
