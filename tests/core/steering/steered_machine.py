"""A kubelet of ported managers, steered as by the daemon: at each Allocate call, and between admissions.

The daemon's I/O is left out. Lists are read in the middle of an admission, and a change of the withheld
topology reaches the kubelet at once.
"""

from __future__ import annotations

from dataclasses import replace

from numaplace.core.managers.device_manager import AllocateCall, ContainerRequest
from numaplace.core.managers.devices import natural_order
from numaplace.core.managers.kubelet import DeviceProvider
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.observation import Observation
from numaplace.core.model.pod import PodUid
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.request import Request
from numaplace.core.state.admission import AdmissionLog
from numaplace.core.state.attribution import NO_SPECS, Specs, attribute
from numaplace.core.state.list_change import ListChange
from numaplace.core.state.snapshot import Snapshot, build_snapshot
from numaplace.core.steering.decision import Decided
from numaplace.core.steering.guess.triggers import (
    GrantSeen,
    RequestsInForce,
    decision_at_rest,
    decision_on_allocate,
)
from numaplace.core.steering.known_state import known_state
from steering_machine import Hardware, Machine


def aligned(machine: Machine, name: str) -> bool:
    """Return whether each container of the pod has all its resources on one NUMA node."""
    node_of_cpu = machine.topology.node_of_cpu()
    uid = PodUid(name)
    for container in machine.kubelet.pods[uid].containers:
        homes = [{node_of_cpu[cpu]} for cpu in machine.cpu.state.cpus(uid, container.name) or ()]
        homes += [set(block.nodes) for block in machine.memory.state.assigned.get((uid, container.name), ())]
        for resource, ids in machine.devices.held(uid, container.name).items():
            homes += [set(machine.tables[resource][one].nodes) for one in ids]
        if homes and not set.intersection(*homes):
            return False
    return True


class _Provider(DeviceProvider):
    """Allocates one resource after another, as the kubelet does, and reports each Allocate to ``granted``."""

    granted = staticmethod(lambda _resource, _ids: None)

    def allocate(self, pod, container, affinity):
        request = ContainerRequest(
            pod=pod.uid,
            name=container.name,
            resources=tuple(sorted(container.limits.items())),
            kind=container.kind,
            affinity=affinity.mask,
        )
        steps = self.manager.allocate(request, active=self.active)
        reply = None
        try:
            while True:
                call = steps.send(reply)
                if isinstance(call, AllocateCall):
                    self.granted(call.resource, call.ids)
                    reply = None
                else:
                    reply = natural_order(call.available)[: call.size]
        except StopIteration:
            return


class SteeredMachine(Machine):
    """``requests`` are the requests that may arrive. ``decisions`` records all decisions, oldest first."""

    def __init__(
        self,
        hardware: Hardware,
        requests: RequestsInForce,
        settings: PlacementSettings,
        *,
        specs: bool = False,
    ) -> None:
        super().__init__(hardware)
        old = self.kubelet.devices
        provider = _Provider(
            old.manager,
            numa_nodes=self.topology.nodes,
            answer=lambda *_: None,
            over_all_nodes=hardware.hints_over_all_nodes,
        )
        provider.granted = self._granted
        self.kubelet.devices = provider
        self.requests, self.settings, self.with_specs = requests, settings, specs
        self.node = hardware.steering_node()
        self.withheld = {}
        self.decisions: list[Decided] = []
        self._log, self._list = AdmissionLog(), ListChange()
        self._under_admission = None
        self.at_rest()

    def at_rest(self) -> None:
        """Decide which topology to withhold while no pod is being admitted."""
        state = self._known(self._list_pods())
        self._apply_decision(
            decision_at_rest(self.node, state, requests=self.requests, settings=self.settings),
            in_flight={},
        )

    def admit(self, name: str, request: Request):
        """Admit a pod with the currently published topology, and return the kubelet's outcome."""
        pod = replace(request.pod(), uid=PodUid(name), name=name, namespace="default")
        self._under_admission = pod
        outcome = self.kubelet.admit(pod)
        if outcome.admitted:
            self.kubelet.start(pod)
        self._under_admission = None
        return outcome

    def stock(self, name: str, request: Request) -> tuple[bool, bool]:
        """Return whether a stock kubelet in the same state admits the pod, and aligns each container."""
        copy = self.copy()
        admitted = copy.create(name, request).admitted
        return admitted, admitted and aligned(copy, name)

    def _granted(self, resource: ResourceName, ids) -> None:
        if resource not in self.hardware.steerable:
            return
        granted = {resource: frozenset(ids)}
        snapshot = self._list_pods(granted=granted)
        admission = self._log.admission_for(self._list.entries, resource)
        pod = self._under_admission
        specs = Specs({(pod.namespace, pod.name): pod}) if self.with_specs else NO_SPECS
        grant = GrantSeen(
            resource, granted[resource], attribute(admission, resource, len(granted[resource]), specs=specs)
        )
        decided = decision_on_allocate(
            self.node,
            snapshot,
            grant,
            requests=self.requests,
            settings=self.settings,
            withheld=self.withheld,
            state=self._known(snapshot),
        )
        self._apply_decision(decided, in_flight=granted)

    def _known(self, snapshot):
        return known_state(self.node, snapshot, specs=NO_SPECS, unlisted={})

    def _apply_decision(self, decided: Decided, *, in_flight) -> None:
        self.decisions.append(decided)
        self.withheld = decided.decision.withheld
        for resource, table in self.tables.items():
            used = self.devices.in_use(resource) | in_flight.get(resource, frozenset())
            hidden = self.withheld.get(resource, 0)
            self.devices.publish(
                resource,
                [
                    device
                    if id_ in used or not device.healthy or not hidden & device.mask
                    else replace(device, nodes=())
                    for id_, device in table.items()
                ],
            )

    def _list_pods(self, *, granted=None) -> Snapshot:
        pods = [self._listed(pod) for pod in self.kubelet.pods.values()]
        if self._under_admission is not None:
            pods.append(self._listed(self._under_admission))
        self._list = self._list.then(Observation(tuple(pods), Allocatable(), 0.0))
        self._log = self._log.after_list(self._list)
        return build_snapshot(
            topology=self.topology,
            allocatable=self.allocatable(),
            pods=pods,
            devices={one: table for one, table in self.tables.items() if one in self.hardware.steerable},
            granted=granted or {},
            taken_at_seconds=0.0,
        )

    def _listed(self, pod) -> PodUse:
        return PodUse(
            "default",
            pod.name,
            tuple(
                ContainerUse(
                    one.name,
                    tuple(
                        DeviceBlock(resource, tuple(DeviceId(id_) for id_ in ids))
                        for resource, ids in self.devices.held(pod.uid, one.name).items()
                    ),
                    self.cpu.state.cpus(pod.uid, one.name) or frozenset(),
                    self.memory.state.assigned.get((pod.uid, one.name), ()),
                )
                for one in pod.containers
            ),
        )
