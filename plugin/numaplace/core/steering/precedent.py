"""Denies a pod's binding if the kubelet has just rejected a pod with the same requests.

This applies only to pods whose admission numaplace cannot predict.

PodResources never shows whether an init container has kept a CPU (``core.prediction.unseen``). So the number
of free CPUs is uncertain for as long as the init container's pod runs. Under the scope ``container``, such a
CPU can decide the next pod's admission.

For example, seven pods run on a NUMA node with 31 CPUs. Each has an app container with four CPUs, and an init
container with one CPU. So between zero and three CPUs are free there. If a CPU is free, the eighth pod's init
container takes it, its app container must follow, and the kubelet rejects the pod. If no CPU is free, both
containers go to the next NUMA node. The binding gate, the webhook that allows or denies a pod's binding, has
to allow such a pod. But a Deployment replaces a rejected pod at once, so the gate would allow several pods
each second, and all would fail.

A *precedent* is a pod that the gate allowed, and that the kubelet then rejected. The kubelet gives equal pods
the same result in the same state. So further pods with the same requests (``same_shape``), whose own outcome
is uncertain, are denied until the node's allocations change. After any change, one further pod is
allowed, to find out whether it fits. The model cannot tell which changes matter: in the example, a pod that
fills the NUMA node makes the next replica fit.

Pinned memory has the same doubt: a restarted kubelet allocates the memory of finished init containers again.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

from numaplace.core.managers.admission import TOPOLOGY_AFFINITY_ERROR, UNEXPECTED_ADMISSION_ERROR
from numaplace.core.model.names import PodKey, ResourceName
from numaplace.core.model.pod import Pod
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.state import Unseen
from numaplace.core.state.attribution import Specs
from numaplace.core.state.snapshot import Held, Snapshot
from numaplace.core.steering.known_state import held_by_init_containers
from numaplace.core.steering.turn import Turn, same_shape

PRECEDENT_SECONDS = 300.0
"""The lifetime of a precedent.

It equals the longest time for which the gate denies one pod, so a wrong precedent does not outlast that
limit.
"""

_SAME_STATE = (
    "the kubelet has rejected a pod with the same requests, and the node's allocations have not changed "
    "since. Other pods' init containers may hold resources that look free"
)
_MANAGERS_ERRORS = ("[memorymanager]", "not enough cpus available")


def follows_from_allocations(reason: str, message: str) -> bool:
    """Return whether a resource manager's rejection recurs as long as the node's allocations are unchanged.

    If no NUMA node has enough memory, the memory manager gives no hints, and fails only in its allocation.
    The reason is then ``UnexpectedAdmissionError``, as after a device plugin's error, which may not recur.
    """
    return reason != UNEXPECTED_ADMISSION_ERROR or any(error in message for error in _MANAGERS_ERRORS)


class _Holdings(NamedTuple):
    listed: Counter[Held]
    unseen: tuple[Unseen, ...]


@dataclass(frozen=True, slots=True)
class Allocations:
    """The facts on which the kubelet's verdict on a pod depends. They serve only to detect a change.

    A ``ManagersState`` has the same facts, but is often unknown just after a rejection: the rejected pod's
    first container may have got devices that PodResources will never list.
    """

    node: KubeletModel
    healthy_devices: Mapping[ResourceName, Mapping[int, int]]
    pods: Mapping[PodKey, _Holdings]

    @classmethod
    def of(
        cls, node: KubeletModel, snapshot: Snapshot, *, specs: Specs, started_seconds: float
    ) -> Allocations:
        """Read the allocations from a List. ``started_seconds`` is as in ``held_by_init_containers``."""
        pods = {}
        for use in snapshot.pods:
            listed = Counter(held for container in use.containers for held in snapshot.held(container))
            unseen = held_by_init_containers(
                node, snapshot, use, specs=specs, started_seconds=started_seconds
            )
            if listed or unseen:
                pods[use.key] = _Holdings(listed, unseen)
        tables = {name: state.table for name, state in snapshot.device_states.items()}
        return cls(node, {name: table.capacity for name, table in tables.items() if table.healthy}, pods)

    def without(self, pod: Pod) -> Allocations:
        return replace(self, pods={key: held for key, held in self.pods.items() if key != pod.key})


@dataclass(frozen=True, slots=True)
class Precedent:
    """A pod that the kubelet rejected with ``reason``, and the allocations at that time.

    ``announced_seconds`` is the time at which the gate announced the pod.
    """

    pod: Pod
    allocations: Allocations
    announced_seconds: float
    reason: str = TOPOLOGY_AFFINITY_ERROR

    def holds(self, allocations: Allocations) -> bool:
        """Return whether the allocations are unchanged. A List may show the rejected pod for a moment."""
        return allocations.without(self.pod) == self.allocations.without(self.pod)

    def has_expired(self, now_seconds: float) -> bool:
        return now_seconds >= self.announced_seconds + PRECEDENT_SECONDS

    def cause_for(self, pod: Pod, turn: Turn) -> str:
        """Return why the kubelet would reject this pod too, or an empty string if the pod may fit.

        ``turn`` is the pod's plan (``core.steering.turn``). The precedent must still hold.
        """
        if turn.is_certain or not same_shape(pod, self.pod):
            return ""
        if turn.prediction is not None and turn.prediction.reason == self.reason:
            return turn.prediction.cause
        return f"{self.reason}: {_SAME_STATE}"
