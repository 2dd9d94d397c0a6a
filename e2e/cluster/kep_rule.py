"""KEP-6007's choice under ``single-numa-node`` and the scope ``pod``, written from the KEP's text.

It uses none of numaplace's code. All pods are Guaranteed, and their memory is in ``Mi``.
"""

from collections import Counter
from collections.abc import Mapping, Sequence

from harness.pods import Container, Pod

MOST, LEAST, LOWEST_ID = 1, -1, 0
"""The sign with which a higher score counts."""


def _exclusive(container: Container) -> Counter[str]:
    """Return the amounts that the kubelet's managers assign. A fraction of a CPU is shared."""
    amounts = {name: str(amount).removesuffix("Mi") for name, amount in container.limits.items()}
    return Counter({name: int(text) for name, text in amounts.items() if text.isdigit()})


def lasting(pod: Pod) -> Counter[str]:
    """Return the amounts of the app containers and sidecars."""
    running = (*(one for one in pod.init_containers if one.sidecar), *pod.containers)
    return sum(map(_exclusive, running), Counter())


def requested(pod: Pod) -> Counter[str]:
    """Return the most that the pod holds at a time. An init container runs beside the earlier sidecars."""
    most, sidecars = lasting(pod), Counter[str]()
    for one in pod.init_containers:
        most |= sidecars + _exclusive(one)
        if one.sidecar:
            sidecars += _exclusive(one)
    return most


class Machine:
    """The allocatable amounts of each NUMA node, and the pods on it."""

    def __init__(self, allocatable: Sequence[Mapping[str, int]]) -> None:
        self._allocatable = allocatable
        self.pods: dict[str, tuple[int, Pod]] = {}

    def choice(self, pod: Pod, sign: int, weights: str = "") -> int:
        """Return the NUMA node with the best score among those with room; the lowest of equally good ones."""
        request = requested(pod)
        fitting = [
            numa
            for numa, allocatable in enumerate(self._allocatable)
            if all(self._used(numa)[name] + amount <= allocatable[name] for name, amount in request.items())
        ]
        return max(fitting, key=lambda numa: (sign * self._score(numa, request, weights), -numa))

    def _used(self, numa: int) -> Counter[str]:
        return sum((lasting(pod) for home, pod in self.pods.values() if home == numa), Counter())

    def _score(self, numa: int, request: Mapping[str, int], weights: str) -> int:
        named = dict(pair.split("=") for pair in weights.split(",") if pair)
        weight = {name: int(named.get(name, 1)) for name in request}
        used, allocatable = self._used(numa), self._allocatable[numa]
        total = sum(weight[name] * max(1, used[name] * 100 // allocatable[name]) for name in request)
        return total // max(1, sum(weight.values()))
