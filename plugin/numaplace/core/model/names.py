"""Types for resource names and device ids, and enumerations of the values that users write in settings."""

import re
from collections.abc import Mapping
from enum import StrEnum
from typing import NewType

ResourceName = NewType("ResourceName", str)
"""An extended resource, ``cpu``, ``memory`` or ``hugepages-<size>``, as Kubernetes spells it."""

Amounts = Mapping[ResourceName, int]
"""Amounts by resource. The units are documented wherever this type is used."""

DeviceId = NewType("DeviceId", str)
"""A device id as ListAndWatch publishes it; at most 63 characters."""

Ids = frozenset[DeviceId]
NO_IDS: Ids = frozenset()
IdsByResource = Mapping[ResourceName, Ids]

PodKey = tuple[str, str]
"""A pod's namespace and name. They identify the pod, because the PodResources API reports no UID."""

CPU = ResourceName("cpu")
MEMORY = ResourceName("memory")
MARKER = ResourceName("numaplace.io/numa")
"""The *marker*: a resource whose devices give a container nothing, but contribute a topology hint.

A webhook announces each pod to the node's daemon before the pod is bound (``core.steering``). The daemon
chooses NUMA nodes for the pod. Until the pod is admitted, the daemon publishes the marker devices on those
NUMA nodes only. The kubelet therefore aligns a container that requests a marker with those NUMA nodes.
"""

HUGEPAGES_PREFIX = "hugepages-"
VISIBLE_GPUS = "NVIDIA_VISIBLE_DEVICES"
"""The environment variable by which NVIDIA's runtime gives a container GPUs."""
MAX_DEVICE_ID_LENGTH = 63

_PREFIX = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*")
_NAME = re.compile(r"[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?")
_QUOTA_PREFIX = "requests."


def is_memory(resource: str) -> bool:
    """Return whether the resource is counted in bytes on NUMA nodes: ``memory`` or hugepages."""
    return resource == MEMORY or resource.startswith(HUGEPAGES_PREFIX)


def is_extended_resource(name: str) -> bool:
    """Return whether the kubelet takes the name for an extended resource (``IsExtendedResourceName``)."""
    prefix, slash, base = name.partition("/")
    if not slash or "kubernetes.io/" in name or name.startswith(_QUOTA_PREFIX):
        return False
    return (
        len(_QUOTA_PREFIX + prefix) <= 253
        and len(base) <= 63
        and bool(_PREFIX.fullmatch(prefix))
        and bool(_NAME.fullmatch(base))
    )


class Strategy(StrEnum):
    """KEP-6007's ``numa-allocation-strategy``."""

    NONE = "none"
    MOST_ALLOCATED = "most-allocated"
    LEAST_ALLOCATED = "least-allocated"

    @property
    def goal(self) -> str:
        """The name that users know from the Helm chart, and that messages use."""
        return next((goal for goal, strategy in GOALS.items() if strategy is self), "no goal")


GOALS = {"pack": Strategy.MOST_ALLOCATED, "spread": Strategy.LEAST_ALLOCATED}
"""The strategy for each value of the Helm chart's ``goal``. Settings accept these words as strategies."""


class Chooser(StrEnum):
    """Whether the vendor plugin or numaplace chooses a container's devices. The other only breaks ties."""

    VENDOR = "vendor"
    NUMAPLACE = "numaplace"


class Unit(StrEnum):
    """The hardware that a container gets with one device of a resource."""

    WHOLE = "whole"
    """A card or a VF."""
    INSTANCE = "instance"
    """A MIG instance: an isolated part of a card, without direct links to other GPUs."""
    PARTITION = "partition"
    """A share of a card that programs see as a GPU of its own: a vGPU, or one of AMD's partitions."""
    TIME_SLICE = "time-slice"
    """A share of a card that programs see as the card itself."""
    BOOKED = "booked"
    """A share of a card. The plugin's own scheduler chooses the card, whichever id the kubelet allocates."""
    TICKET = "ticket"
    """Access to all cards of the resource, as with the RDMA shared plugin."""
    UNKNOWN = "unknown"
    """The device may be a share of a card. The ids look like shares, but have no known format."""
