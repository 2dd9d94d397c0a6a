"""Nodes, with their devices and numaplace's labels."""

from __future__ import annotations

import re
from dataclasses import dataclass
from fnmatch import fnmatchcase

from kubectl_numaplace.records.fields import Json, condition, field, mapping, name_of
from kubectl_numaplace.vendors import RESOURCE_RULES

_FIT_LABEL = re.compile(r"(free|leftover|(cpus|mincpu)-[124])\.([^/]+\.)?numaplace\.io/")
_KUBELET_WITH_HAND_BACK = re.compile(r"v1\.3[1-6]\.")
_FACTORS = {
    **{suffix: 1000.0**power for power, suffix in enumerate(("n", "u", "m", "", *"kMGTPE"), start=-3)},
    **{f"{prefix}i": 1024.0**power for power, prefix in enumerate("KMGTPE", start=1)},
}


@dataclass(frozen=True)
class Resource:
    """An extended resource. A failed device counts in ``capacity``, but is not allocatable."""

    name: str
    allocatable: int
    capacity: int
    vendors: tuple[str, ...]
    """The vendors whose plugins may serve it, of those to which numaplace attaches before kubelet 1.37."""
    identifies_plugin: bool

    @property
    def domain(self) -> str:
        return self.name.partition("/")[0]


@dataclass(frozen=True)
class Node:
    """A Node."""

    name: str
    is_down: bool
    needs_hand_back: bool
    """Before 1.37, an attached daemon that exits must reconnect the kubelet to the vendors' plugins."""
    max_pods: int
    resources: tuple[Resource, ...]
    own_labels: tuple[str, ...]
    """The keys of the labels in numaplace's domains."""

    @property
    def fit_labels(self) -> list[str]:
        return [key for key in self.own_labels if _FIT_LABEL.match(key)]


def read_node(node: Json) -> Node:
    allocatable, capacity = mapping(node, "status.allocatable"), mapping(node, "status.capacity")
    return Node(
        name=name_of(node),
        is_down=condition(node, "Ready").get("status") in ("False", "Unknown"),
        needs_hand_back=bool(
            _KUBELET_WITH_HAND_BACK.match(field(node, "status.nodeInfo.kubeletVersion", ""))
        ),
        max_pods=_count(allocatable.get("pods", "0")),
        resources=tuple(
            _resource(name, allocatable=amount, capacity=capacity.get(name, "0"))
            for name, amount in sorted(allocatable.items())
            if "/" in name
        ),
        own_labels=tuple(key for key in mapping(node, "metadata.labels") if "numaplace.io/" in key),
    )


def _resource(name: str, *, allocatable: str, capacity: str) -> Resource:
    vendors, is_certain = next(rule for pattern, rule in RESOURCE_RULES.items() if fnmatchcase(name, pattern))
    return Resource(name, _count(allocatable), _count(capacity), vendors, is_certain)


def _count(quantity: str) -> int:
    """Read a quantity. The API server writes 1,000 time-sliced GPUs as ``1k``."""
    number = quantity.rstrip("numkKMGTPEi")
    return int(float(number) * _FACTORS[quantity[len(number) :]])
