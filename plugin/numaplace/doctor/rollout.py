"""Computes whether a node has room for a second daemon pod. The commands ``doctor`` and ``assess`` use it.

A rollout with ``maxSurge`` starts the new daemon beside the old one. If the new pod's requests do not fit,
it waits, or with a priority class that preempts, the scheduler evicts another pod for it. A daemon may not
read DaemonSets, so the kubectl plugin lists the objects and writes these lines::

    allocatable worker-1 node,cpu=16,memory=64Gi,pods=110
    requests worker-1 init,cpu=1 sidecar,cpu=100m app,cpu=15,nvidia.com/gpu=8 pod overhead
    requests worker-1 app,cpu=250m,memory=128Mi pod overhead
    daemon-pod worker-1 numaplace/numaplace/main app,cpu=250m,memory=128Mi pod overhead limits,memory=256Mi
    strategy numaplace/numaplace RollingUpdate 1

Each pod that has not ended has a ``requests`` line, including a daemon's pod. A daemon's pod also has a
``daemon-pod`` line, with its namespace, DaemonSet and Helm release, and ``preempts`` as the last word if its
class does. ``strategy`` has a DaemonSet's update strategy and ``maxSurge``. In the example, 650m of CPU are
unrequested, so a second daemon fits.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from numaplace.core.model.names import CPU, Amounts, ResourceName
from numaplace.core.model.pod import Container, ContainerKind, Pod, PodUid, parse_amounts
from numaplace.util.errors import InputError

KEYWORDS = ("allocatable", "requests", "daemon-pod", "strategy")
PODS = ResourceName("pods")
_INIT_KINDS = {"init": ContainerKind.INIT, "sidecar": ContainerKind.SIDECAR}


@dataclass(frozen=True, slots=True)
class DaemonPod:
    """A pod of the daemon. ``release`` is its Helm release, or empty. CPU requests are in millicores."""

    node: str
    namespace: str
    daemon_set: str
    release: str
    requests: Amounts
    has_cpu_limit: bool
    preempts: bool

    @property
    def owner(self) -> str:
        return f"{self.namespace}/{self.daemon_set}"


@dataclass(frozen=True, slots=True)
class Rollout:
    """The replacement of one node's daemon.

    ``free`` is the amount of each resource that no pod requests while one daemon runs, or ``None`` if it is
    unknown. ``surges`` says whether the new pod starts before the old one is deleted. ``surges`` is also true
    if the update strategy is unknown, because the Helm chart uses ``maxSurge`` by default when its value
    ``goal`` is set.
    """

    daemon: DaemonPod
    free: Amounts | None
    surges: bool

    def lacking(self, *, cpu_millis: int | None = None) -> list[ResourceName]:
        """Return the resources that a second daemon would lack.

        ``cpu_millis`` is a proposed new CPU request for the daemon. In the next rollout, a pod with this
        request has to fit beside the present daemon. In later rollouts, two pods with this request have to
        fit.
        """
        if self.free is None:
            return []
        needed = dict(self.daemon.requests)
        if cpu_millis is not None:
            needed[CPU] = max(cpu_millis, 2 * cpu_millis - needed.get(CPU, 0))
        return sorted(name for name, amount in needed.items() if amount > max(0, self.free.get(name, 0)))


def parse_rollouts(lines: Iterable[str], *, source: str) -> tuple[Rollout, ...]:
    """Return a rollout for each node and DaemonSet; ``InputError`` for a malformed line.

    Lines with other keywords are ignored. Only the sums of the pods' requests are kept, because this code
    runs in a daemon's container, and counts towards that container's memory limit.
    """
    allocatable: dict[str, Amounts] = {}
    requested: dict[str, Counter[ResourceName]] = defaultdict(Counter)
    daemons: dict[tuple[str, str], list[DaemonPod]] = defaultdict(list)
    surges: dict[str, bool] = {}
    for line in lines:
        try:
            match line.split():
                case ["allocatable", node, part]:
                    allocatable[node] = _part(part)[1]
                case ["requests", node, *parts]:
                    requested[node].update(_requests(parts))
                case ["daemon-pod", node, names, *parts]:
                    daemon = _daemon(node, names, parts)
                    daemons[node, daemon.owner].append(daemon)
                case ["strategy", owner, kind, surge]:
                    surges[owner] = kind == "RollingUpdate" and surge not in ("0", "0%")
        except ValueError as error:
            raise InputError(
                f'{source}: invalid line "{line.strip()}": must be as kubectl numaplace writes it'
            ) from error
    found = []
    for (node, owner), (*leaving, newest) in sorted(daemons.items()):
        free = None
        if node in allocatable and node in requested:
            free = Counter(allocatable[node])
            free.subtract(requested[node])
            # During a rollout, the node still has the older pod.
            for pod in leaving:
                free.update(pod.requests)
        found.append(Rollout(newest, free, surges.get(owner, True)))
    return tuple(found)


def _daemon(node: str, names: str, parts: Sequence[str]) -> DaemonPod:
    namespace, daemon_set, release = names.split("/")
    limited = any(kind == "limits" and CPU in amounts for kind, amounts in map(_part, parts))
    return DaemonPod(node, namespace, daemon_set, release, _requests(parts), limited, "preempts" in parts)


def _requests(words: Sequence[str]) -> Amounts:
    """Return a pod's requests as the scheduler counts them, including 1 of the resource ``pods``."""
    parts = list(map(_part, words))
    pod = Pod(
        uid=PodUid(""),
        namespace="",
        name="",
        containers=tuple(Container("", amounts) for kind, amounts in parts if kind == "app"),
        init_containers=tuple(
            Container("", amounts, kind=_INIT_KINDS[kind]) for kind, amounts in parts if kind in _INIT_KINDS
        ),
        pod_requests=dict(parts).get("pod", {}),
        overhead=dict(parts).get("overhead", {}),
    )
    return {**pod.effective_requests, PODS: 1}


def _part(word: str) -> tuple[str, Amounts]:
    kind, *entries = word.split(",")
    pairs = (entry.partition("=") for entry in entries)
    return kind, parse_amounts((name, quantity) for name, _, quantity in pairs)
