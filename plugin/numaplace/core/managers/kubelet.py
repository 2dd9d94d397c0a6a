"""Combines the resource managers into a model of a kubelet, which admits, rejects and deletes pods.

The CPU and memory policies keep no state themselves, so this module holds their states. As in a kubelet, only
one pod is admitted at a time.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Protocol

from numaplace.core.managers.admission import (
    HintProvider,
    Hints,
    Merge,
    Outcome,
    ResourcePolicy,
    Scope,
    admit,
)
from numaplace.core.managers.device_hints import container_device_hints, pod_device_hints
from numaplace.core.managers.device_manager import ContainerRequest, DeviceManager
from numaplace.core.managers.devices import PreferredCall
from numaplace.core.managers.node_fit import NodeFit
from numaplace.core.model.names import Amounts, DeviceId
from numaplace.core.model.pod import Container, ContainerKind, Pod, PodUid
from numaplace.core.model.topology import NumaTopology
from numaplace.core.topology_manager.hint import Hint

Answer = Callable[[PreferredCall, Pod, Container], Sequence[DeviceId] | None]
"""Stands in for a plugin's GetPreferredAllocation, and returns ``None`` if the plugin does not offer it.

The real call names neither the pod nor the container, so a real plugin has to infer them.
"""


class RemovingProvider(HintProvider, Protocol):
    """A hint provider that is notified when a container is removed."""

    def remove(self, pod: PodUid, container: str) -> None: ...


class StatefulProvider[S]:
    """A policy with its current state."""

    def __init__(self, policy: ResourcePolicy[S]) -> None:
        self.policy = policy
        self.state = policy.initial_state()

    def container_hints(self, pod: Pod, container: Container) -> Hints:
        return self.policy.container_hints(self.state, pod, container)

    def pod_hints(self, pod: Pod) -> Hints:
        return self.policy.pod_hints(self.state, pod)

    def allocate(self, pod: Pod, container: Container, affinity: Hint) -> None:
        self.state = self.policy.allocate(self.state, pod, container, affinity)

    def remove(self, pod: PodUid, container: str) -> None:
        self.state = self.policy.remove(self.state, pod, container)


class DeviceProvider:
    """The device manager as a ``HintProvider``. ``answer`` stands in for the device plugins.

    The kubelet allocates a container's resources in random order. Here they are sorted by name. If
    ``backwards`` is set, that order is reversed.
    """

    def __init__(
        self,
        manager: DeviceManager,
        *,
        numa_nodes: tuple[int, ...],
        answer: Answer,
        over_all_nodes: bool = False,
    ) -> None:
        self.manager = manager
        self.active: set[PodUid] = set()
        self.backwards = False
        self._numa_nodes = numa_nodes
        self._over_all_nodes = over_all_nodes
        self._answer = answer

    def container_hints(self, pod: Pod, container: Container) -> Hints:
        self.manager.release_inactive(self.active)
        return container_device_hints(
            self.manager,
            pod,
            container,
            numa_nodes=self._numa_nodes,
            over_all_nodes=self._over_all_nodes,
        )

    def pod_hints(self, pod: Pod) -> Hints:
        self.manager.release_inactive(self.active)
        return pod_device_hints(
            self.manager, pod, numa_nodes=self._numa_nodes, over_all_nodes=self._over_all_nodes
        )

    def allocate(self, pod: Pod, container: Container, affinity: Hint) -> None:
        """Allocate the container's devices, and pass each GetPreferredAllocation to ``answer``."""
        request = ContainerRequest(
            pod=pod.uid,
            name=container.name,
            resources=tuple(sorted(container.limits.items(), reverse=self.backwards)),
            kind=container.kind,
            affinity=affinity.mask,
        )
        steps = self.manager.allocate(request, active=self.active)
        reply: Sequence[DeviceId] | None = None
        try:
            while True:
                call = steps.send(reply)
                reply = self._answer(call, pod, container) if isinstance(call, PreferredCall) else None
        except StopIteration:
            return


@dataclass(frozen=True, slots=True)
class TopologyManager:
    """The Topology Manager's settings on this node; ``merge`` is ``None`` under policy ``none``."""

    merge: Merge | None
    scope: Scope = Scope.CONTAINER


class Kubelet:
    """The managers of one node. ``cpu`` and ``memory`` are its CPU manager and its memory manager.

    ``fit`` is the node-wide check of requests, which runs last; without it, every pod fits the node.
    ``hints_over_all_nodes`` selects the device hints of kubelets before 1.36 (see ``device_hints``).
    """

    def __init__(
        self,
        topology: NumaTopology,
        *,
        topology_manager: TopologyManager,
        cpu: RemovingProvider,
        memory: RemovingProvider,
        devices: DeviceManager,
        answer: Answer,
        fit: NodeFit | None = None,
        hints_over_all_nodes: bool = False,
    ) -> None:
        self._fit = fit
        self.cpu = cpu
        self.memory = memory
        self.devices = DeviceProvider(
            devices, numa_nodes=topology.nodes, answer=answer, over_all_nodes=hints_over_all_nodes
        )
        self._topology_manager = topology_manager
        self._pods: dict[PodUid, Pod] = {}
        self._requests: dict[PodUid, Amounts] = {}

    @property
    def pods(self) -> Mapping[PodUid, Pod]:
        return self._pods

    def admit(self, pod: Pod) -> Outcome:
        """Admit a pod.

        A rejected pod leaves no state behind. If the pod is admitted, call ``start`` for it before you admit
        the next pod.
        """
        self.devices.active.add(pod.uid)
        outcome = admit(
            pod,
            (self.devices, self.cpu, self.memory),
            merge=self._topology_manager.merge,
            scope=self._topology_manager.scope,
        )
        refusal = self._fit.refusal(pod, self._requests.values()) if outcome.admitted and self._fit else None
        if refusal is not None:
            outcome = replace(outcome, admitted=False, reason=refusal[0], message=refusal[1])
        if outcome.admitted:
            self.adopt(pod)
        else:
            self._forget(pod)
        return outcome

    def adopt(self, pod: Pod) -> None:
        """Register a pod that is already running. The caller puts its resources into the managers' states."""
        self.devices.active.add(pod.uid)
        self._pods[pod.uid] = pod
        if self._fit:
            self._requests[pod.uid] = pod.effective_requests

    def start(self, pod: Pod) -> None:
        """Run an admitted pod: its init containers exit before its app containers start.

        Only the memory manager releases the resources of an exited init container (``AddContainer``). CPUs
        and devices that no later container of the pod reused stay with the pod until it is deleted.
        """
        for container in pod.init_containers:
            if container.kind is ContainerKind.INIT:
                self.memory.remove(pod.uid, container.name)

    def delete(self, pod: Pod) -> None:
        self._pods.pop(pod.uid, None)
        self._requests.pop(pod.uid, None)
        self._forget(pod)

    def _forget(self, pod: Pod) -> None:
        for container in pod.in_order:
            self.cpu.remove(pod.uid, container.name)
            self.memory.remove(pod.uid, container.name)
        self.devices.active.discard(pod.uid)
        self.devices.manager.release_inactive(self.devices.active)
