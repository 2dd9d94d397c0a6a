"""Tells a decision where the container's exclusive CPUs will be, so that the devices can be near them.

If numaplace assigns the CPUs through NRI, it plans and reserves them during the call. Otherwise it must
predict them, because the kubelet's static CPU manager allocates the CPUs after the devices.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Protocol

from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.model.exclusive_label import under_nri
from numaplace.core.model.mask import union_of, width
from numaplace.core.model.names import DeviceId, IdsByResource
from numaplace.core.model.pod import Pod
from numaplace.core.placement.call import DeviceRequest, PlannedNodes, Resource
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.cpus import cpus_ahead
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.state import StateUnknown, cpu_state_of
from numaplace.core.state.attribution import Specs
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.topology_manager.options import PolicyName
from numaplace.util.deadline import Interrupt
from numaplace.util.patience import cpu_limit

PLAN_SHARE = 0.85
"""The fraction of the deadline after which the planning of the pod's CPUs is interrupted."""


class Planner(Protocol):
    """Assigns exclusive CPUs to containers through NRI; ``daemon.features.pinning`` implements it."""

    def plan_for(
        self, pod: Pod, container: str, *, interrupt: Interrupt, chosen: IdsByResource | None = None
    ) -> PlannedNodes:
        """Reserve the container's CPUs, and return the NUMA nodes from which its devices should come.

        ``chosen`` are devices that the container is about to get. Raises ``PodRefusedError`` if the pod must
        be rejected because it cannot be aligned. ``interrupt`` may end the planning with ``TimeoutError``.
        """

    def free_cpus(self, pod: Pod) -> Mapping[int, int]:
        """Return how many CPUs the pod can get on each NUMA node.

        The result is empty unless the pod's CPUs are placed according to its devices.
        """

    def rejection(self, pod: Pod) -> str:
        """Return why ``plan_for`` would reject the pod now; empty if it would not. Reserves nothing."""


class ContainerCpus:
    """Plans or predicts the exclusive CPUs of the container under admission.

    ``kubelet`` returns the known parts of the kubelet's configuration. ``planner`` returns ``None`` if the
    kubelet assigns the CPUs.
    """

    def __init__(self, kubelet: Callable[[], KubeletModel], planner: Callable[[], Planner | None]) -> None:
        self._kubelet = kubelet
        self._planner = planner

    def labelled(self, specs: Specs) -> Specs:
        """Return the specs as the node's CPU manager sees them (``core.model.exclusive_label``)."""
        if self._planner() is None:
            return specs
        return replace(specs, pods={key: under_nri(pod) for key, pod in specs.pods.items()})

    def added_to(
        self,
        request: DeviceRequest,
        settings: PlacementSettings,
        *,
        snapshot: Snapshot | None,
        waited_seconds: float,
    ) -> DeviceRequest:
        """Return the request with the NUMA nodes of its container's CPUs. May raise ``PodRefusedError``."""
        requester = request.requester
        if requester.pod is None or requester.container is None:
            return request
        if (planner := self._planner()) is not None:
            limit = cpu_limit(settings.deadline_seconds * PLAN_SHARE - waited_seconds)
            nodes = planner.plan_for(requester.pod, requester.container, interrupt=limit)
            return replace(
                request,
                requester=replace(requester, cpu_mask=nodes.cpu_mask, planned_masks=nodes.planned_masks),
                strict_mask=nodes.cpu_mask if settings.strict else 0,
                free_cpus=planner.free_cpus(requester.pod),
            )
        if settings.follow_cpus and snapshot is not None:
            cpus = predicted_cpu_mask(self._kubelet(), requester.pod, requester.container, snapshot=snapshot)
            return replace(request, requester=replace(requester, cpu_mask=cpus)) if cpus else request
        return request

    def are_planned(self, request: DeviceRequest) -> bool:
        """Return whether the planner has chosen the NUMA nodes of the request's container."""
        return bool(request.requester.cpu_mask) and self._planner() is not None

    def move_reservation(self, request: DeviceRequest, ids: Sequence[DeviceId], *, facts: Resource) -> None:
        """Move the container's CPU reservation to the NUMA nodes of the chosen devices.

        Otherwise the next pod of a burst could take the CPUs there.
        """
        planner = self._planner()
        pod, container = request.requester.pod, request.requester.container
        if planner is None or pod is None or container is None or not request.free_cpus:
            return
        mask = union_of(facts.index.mask.get(device, 0) for device in ids)
        if mask != request.requester.cpu_mask or width(mask) > 1:
            limit = cpu_limit(facts.settings.deadline_seconds * PLAN_SHARE)
            chosen = {request.resource: frozenset(ids)}
            # After a timeout, the reservation stays where it was. The CPUs are planned again when the
            # container is created.
            with suppress(TimeoutError):
                planner.plan_for(pod, container, interrupt=limit, chosen=chosen)


def predicted_cpu_mask(kubelet: KubeletModel, pod: Pod, container: str, *, snapshot: Snapshot) -> int:
    """Return the NUMA nodes as a bit mask; 0 if the kubelet's configuration or its CPUs' state is not known.

    The result is also 0 under any Topology Manager policy other than ``none``. The kubelet then aligns the
    CPUs and the available devices itself.
    """
    if kubelet.policy is not PolicyName.NONE or not isinstance(kubelet.cpu, StaticCpuPolicy):
        return 0
    state = cpu_state_of(snapshot, kubelet.cpu)
    if isinstance(state, StateUnknown):
        return 0
    return cpus_ahead(kubelet.cpu, state, pod, container, topology=kubelet.topology)
