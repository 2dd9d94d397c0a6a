"""Variants of a YAML document in which one value has another type, as after a typo or a wrong indentation."""

from collections.abc import Iterator
from random import Random
from typing import Any, NamedTuple

from effort import EFFORT, sample

VALUES = (None, True, 7, 1.5, "x", [], [0, 1], ["x"], [[0]], [{"x": 1}], {}, {"x": "y"}, {"x": [1]})

KUBELET = {
    "topologyManagerPolicy": "restricted",
    "topologyManagerScope": "pod",
    "topologyManagerPolicyOptions": {"prefer-closest-numa-nodes": "true"},
    "cpuManagerPolicy": "static",
    "cpuManagerPolicyOptions": {"strict-cpu-reservation": "true"},
    "reservedSystemCPUs": "0",
    "memoryManagerPolicy": "Static",
    "reservedMemory": [{"numaNode": 0, "limits": {"memory": "300Mi"}}],
    "systemReserved": {"memory": "100Mi"},
    "kubeReserved": {"cpu": "500m", "memory": "100Mi"},
    "evictionHard": {"memory.available": "100Mi"},
    "mergeDefaultEvictionSettings": False,
    "featureGates": {"CPUManagerPolicyAlphaOptions": True},
    "maxPods": 110,
    "podsPerCore": 10,
}
"""Valid settings of a kubelet, with each key that changes its placement. No example file has them all."""

Steps = tuple[str | int, ...]


class Variant(NamedTuple):
    path: Steps
    value: Any
    document: Any

    @property
    def key(self) -> str:
        """The key of the value, or of its list. It is empty for a whole document."""
        return next((step for step in reversed(self.path) if isinstance(step, str)), "")


def variants(document: Any, *, seed: str) -> Iterator[Variant]:
    """Replace each value once at full effort, and a sample of them otherwise. More effort tries more types.

    Of the items of a list, which have the same reader, one stands for each key.
    """
    chance = Random(seed)
    places = list(_places(document))
    chance.shuffle(places)
    distinct = {
        tuple(step if isinstance(step, str) else 0 for step in path): (path, old) for path, old in places
    }
    for path, old in sample(distinct.values(), seed=seed):
        others = [one for one in VALUES if type(one) is not type(old)]
        for value in chance.sample(others, min(len(others), max(int(EFFORT), 1))):
            yield Variant(path, value, _replaced(document, path, value))


def _places(node: Any, path: Steps = ()) -> Iterator[tuple[Steps, Any]]:
    children = node.items() if isinstance(node, dict) else enumerate(node) if isinstance(node, list) else ()
    for step, child in children:
        yield (*path, step), child
        yield from _places(child, (*path, step))


def _replaced(node: Any, path: Steps, value: Any) -> Any:
    if not path:
        return value
    copy = node.copy()
    copy[path[0]] = _replaced(node[path[0]], path[1:], value)
    return copy
