"""Passes the kubelet's GetPreferredAllocation and Allocate calls to the queue of turns.

``core.steering`` defines *turn* and *marker*. A *step* is the part of a pod's plan for one decision of the
Topology Manager (``core.steering.turn``).
"""

import asyncio
from contextlib import suppress

from numaplace.core.managers.amounts import is_device
from numaplace.core.model.names import MARKER, ResourceName
from numaplace.core.steering.queue import messages as m
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.daemon.features.steering.publisher import Publisher
from numaplace.daemon.features.steering.turns.effects import Granted
from numaplace.daemon.features.steering.turns.planner import Planner
from numaplace.daemon.features.steering.turns.report import TurnReport
from numaplace.daemon.features.steering.turns.shell import Shell


class Calls:
    """The kubelet waits while these methods run. The controller adds the deadline, and handles failures."""

    def __init__(
        self,
        context: SteeringContext,
        publisher: Publisher,
        planner: Planner,
        shell: Shell,
        report: TurnReport,
    ) -> None:
        self._context, self._publisher = context, publisher
        self._planner, self._shell, self._report = planner, shell, report

    def preference_requested(self, resource: ResourceName) -> bool:
        """Note a GetPreferredAllocation call; return whether its decision needs a new PodResources List."""
        self._shell.send(m.PreferenceRequested())
        # It needs none if the pod is planned for one NUMA node, and has no devices of other resources. The
        # marker does not count as a device.
        for entry, _ in self._shell.queue.steps[:1]:
            devices = {name for name in entry.pod.effective_limits if is_device(name)} - {MARKER}
            if entry.plan and entry.plan.turn.after and devices == {resource} and not entry.pod.claims:
                return False
        return True

    def preferred(self, granted: Granted) -> None:
        """Note the response to GetPreferredAllocation, before it is sent."""
        self._shell.send(m.Preferred((granted[0], len(granted[1]))), granted)

    async def before_grant(self, granted: Granted) -> None:
        """Delay the response to Allocate briefly, if the next pod can be planned in that time."""
        shell, grant, clock = self._shell, (granted[0], len(granted[1])), self._context.clock
        seconds = min(self._context.times.hold_seconds, self._context.settings.deadline_seconds / 2)
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await shell.changed.until(lambda: not shell.queue.holds_allocate(grant, clock()) or None)

    def granted(self, granted: Granted) -> None:
        """Note an Allocate call."""
        (resource, ids), expected, report = granted, self._shell.queue.expected, self._report
        report.grants.pop(granted, None)
        if resource == MARKER:
            report.missed.allocated(ids, self._planner.off())
        if self._shell.queue.history.may_be_for_gone_pod(resource, self._context.clock()):
            self._context.node.pod_lost()
        if expected or self._planner.takes_turns:
            announced = any(one.by_gate and resource in one.pod.effective_limits for one in expected)
            report.allocated(announced=announced)
            devices = self._context.state.devices.get(resource, {})
            masks = [devices[one].mask for one in ids if one in devices and devices[one].mask]
            self._shell.send(m.Allocated((resource, len(ids)), masks), granted)

    async def deliver_next(self) -> bool:
        """Publish the topology for the kubelet's next decision; return whether the kubelet has applied it."""
        queue, seconds = self._shell.queue, self._context.settings.deadline_seconds
        if queue.withheld and not queue.steps:
            # No step is pending. The next pod's turn waits until the kubelet has applied the topology that is
            # published for that pod.
            return True
        return await self._publisher.switch(queue.withheld, seconds, in_allocate=True)
