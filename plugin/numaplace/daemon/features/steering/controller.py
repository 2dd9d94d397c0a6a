"""Runs the steering mode that the configuration selects, and publishes true topology whenever in doubt.

Steering *withholds* topology: it publishes some free devices without their NUMA nodes (``core.steering``).
The *true topology*, with nothing withheld, is always safe, because it is what the kubelet would have without
numaplace. So the controller publishes true topology in these cases:

- After every error and timeout.
- While the node's state is unknown, and when the kubelet has just started.
- For some time after the kubelet has rejected a pod while topology was withheld. This is the *circuit
  breaker*.

An Allocate call never fails because of steering. It is delayed by ``deadline_seconds`` at most, not counting
time in which the daemon waits for a CPU.

No device list is sent when the daemon exits: the kubelet then marks all devices unhealthy, and the next
daemon starts with true topology.

The *binding gate* is a webhook that announces each pod to the daemon before the pod is bound. Steering has
one mode for nodes with the gate, and one for nodes without it. The module ``mode`` describes both.

``MARKER`` is a resource of placeholder devices, which a container without real devices can request in order
to be steered (``daemon.resources.marker``).
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING, cast

from numaplace.core.model.names import MARKER, DeviceId, ResourceName
from numaplace.core.model.pod import Pod
from numaplace.core.steering.decision import Decided, Reason, SteeringDecision, WithoutSteering, refused
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.daemon.features.steering.guess.guessing import Guessing
from numaplace.daemon.features.steering.mode import Mode
from numaplace.daemon.features.steering.publisher import NoSetError, Publisher
from numaplace.daemon.features.steering.quiescence import Quiescence
from numaplace.daemon.features.steering.report import TransientCause
from numaplace.daemon.features.steering.settings import Settings
from numaplace.daemon.features.steering.status import SteeringStatus
from numaplace.daemon.features.steering.suspension import BreakerBox, CheckpointReader, Suspension
from numaplace.daemon.kubelet_probe import KubeletProbe
from numaplace.metrics.labels import SteeringFailure
from numaplace.util.patience import Stopwatch, patient_timeout

if TYPE_CHECKING:
    from numaplace.daemon.features.steering.turns.turns import Turns


class SteeringController:
    """Steers all served resources. Implements ``mode.Controller`` and ``ResourceSteering``."""

    def __init__(
        self,
        context: SteeringContext,
        settings: Settings,
        *,
        probe: KubeletProbe,
        checkpoint: CheckpointReader,
        breaker: BreakerBox,
    ) -> None:
        self.context = context
        self.settings = settings
        self.probe = probe
        self.quiescence = Quiescence(context)
        self.suspension = Suspension(
            context,
            probe=probe,
            quiescence=self.quiescence,
            checkpoint=checkpoint,
            breaker=breaker,
            mode_off=lambda: self.mode.off(),
        )
        self.publisher = Publisher(context)
        self.mode = self._new_mode()
        self._wake = asyncio.Event()
        self._running = False

    def _new_mode(self) -> Mode:
        if self.settings.gate:
            # Imported here, so that a daemon without the gate starts sooner and takes less memory.
            from numaplace.daemon.features.steering.turns.turns import Turns

            mode: Mode = Turns(self)
        else:
            mode = Guessing(self)
        mode.interrupt(refused(Reason.STATE_UNKNOWN, TransientCause.UNDECIDED))
        return mode

    @property
    def turns(self) -> Turns | None:
        return cast("Turns", self.mode) if self.settings.gate else None

    def reload(self, settings: Settings) -> None:
        before, self.settings = self.settings, settings
        if settings.only_add_plugins_to(before):
            # The only change is that numaplace has found further resources of vendor plugins. The current
            # steering decisions stay valid until one of those resources publishes its devices.
            return
        if before.gate != settings.gate:
            self.reset()
            self.mode.close()
            self.mode = self._new_mode()
        self.reset()

    def wake(self) -> None:
        self._wake.set()

    def pods_changed(self) -> None:
        """Decide again: the API server has announced a pod, which may be admitted at any moment."""
        self.mode.pods_changed(ended=self.context.node.announced(self.context.announced))
        self._wake.set()

    def preference_requested(self, resource: ResourceName) -> bool:
        self.quiescence.active()
        return self.mode.preference_requested(resource)

    def preferred(self, resource: ResourceName, ids: Collection[DeviceId]) -> None:
        self.mode.preferred((resource, frozenset(ids)))

    def lost_alignment(self, resource: ResourceName) -> bool:
        """Return whether topology was withheld after the kubelet had chosen a container's NUMA nodes.

        The caller has found that the available devices of a GetPreferredAllocation call include devices with
        topology and devices without it. That is normal under a Topology Manager policy that admits unaligned
        containers. Under any other policy it is a failure, and true topology is published.
        """
        if not self.probe.model.refuses:
            return False
        what = f"steering hid devices of {resource} from a container that needed them"
        self.failed(SteeringFailure.ALIGNMENT, what)
        return True

    def reset(self) -> None:
        """Publish true topology and decide again: devices, resources or settings have changed."""
        self.publisher.devices_changed()
        self.publish_true_topology(refused(Reason.STATE_UNKNOWN, TransientCause.CHANGED))

    def kubelet_lost(self) -> None:
        self.quiescence.active()
        self.suspension.kubelet_lost()
        self.publish_true_topology(refused(Reason.KUBELET_STARTED))
        self.publisher.kubelet_lost()

    def kubelet_returned(self) -> None:
        self.quiescence.active()
        self.suspension.kubelet_returned()
        self._wake.set()

    def pod_rejected(self, pod: Pod) -> None:
        """Note a ``TopologyAffinityError``, and open the circuit breaker if steering may be its cause."""
        backoff_seconds = self.settings.backoff_seconds
        if (
            not self.settings.on
            or not self.publisher.lately_withheld(pod.effective_limits.keys())
            or self.mode.is_unaffected(pod.key)
        ):
            self.mode.pod_rejected(pod)
            return
        held_off = self.suspension.trip(pod.key, backoff_seconds=backoff_seconds)
        self.context.report.tripped(pod.key, self.mode.decided.decision, backoff_seconds=backoff_seconds)
        self.publish_true_topology(held_off)

    @property
    def acts(self) -> bool:
        """Whether topology may be withheld at all."""
        return self.settings.on and self.probe.aligns and self.suspension.off(self.settings) is None

    def granted(self, resource: ResourceName, ids: Collection[DeviceId]) -> None:
        self.quiescence.active()
        self.mode.granted((resource, frozenset(ids)))

    async def deliver_next(
        self, resource: ResourceName, ids: Collection[DeviceId], *, since_seconds: float
    ) -> None:
        """Record an Allocate call, and send the kubelet the topology for the next admission.

        A failure is reported, and never raised. The node's state must already count the devices ``ids`` as
        allocated. Any PodResources List that is requested after the time ``since_seconds`` includes the pod
        that is being admitted.
        """
        settings, granted = self.settings, (resource, frozenset(ids))
        try:
            try:
                with Stopwatch() as held:
                    await self.mode.before_grant(granted)
            finally:
                self.granted(resource, ids)
            if not self.acts or (resource == MARKER and not settings.gate):
                return
            if self._running and self.suspension.why(settings) is None:
                async with patient_timeout(settings.deadline_seconds - held.seconds):
                    await self.mode.in_allocate(granted, since_seconds=since_seconds)
        except NoSetError as error:
            self.failed(error.reason, str(error))
        except asyncio.CancelledError:
            # The kubelet or our server has cancelled the call. A change of topology may have been sent only
            # in part.
            self.publish_true_topology(refused(Reason.UNDER_ADMISSION))
            raise
        except TimeoutError:
            self.failed(SteeringFailure.DEADLINE, f"no decision within {settings.deadline_seconds} s")
        except Exception as exc:  # noqa: BLE001 - an error would fail the pod
            self.failed(SteeringFailure.ERROR, repr(exc), exc)
        finally:
            self.quiescence.active()
            self._wake.set()

    def without_steering(self, resource: ResourceName, ids: Collection[DeviceId]) -> WithoutSteering | None:
        return self.mode.without_steering((resource, frozenset(ids)))

    @property
    def status(self) -> SteeringStatus:
        return SteeringStatus(
            self.probe.known,
            self.mode.decided.decision,
            self.suspension.breaker_left_seconds,
            self.suspension.trips,
            self.mode.requests_source,
            self.quiescence.quiet,
        )

    async def run(self) -> None:
        self.start()
        try:
            while True:
                self._wake.clear()
                await self.decide_if_due()
                await self.quiescence.wait(self._wake, self._due_seconds())
        finally:
            self._running = False
            self.publish_true_topology(refused(Reason.STATE_UNKNOWN, TransientCause.STOPPED))
            self.mode.close()

    def start(self) -> None:
        """Start to steer in Allocate calls. Between admissions, the caller has to call ``decide_if_due``."""
        self._running = True
        self.suspension.begin()

    async def decide_if_due(self) -> None:
        """Make a decision between admissions, if one is due.

        All inputs are read before deciding, so that they describe the same moment.
        """
        await self.probe.read()
        if self.mode.busy and self.suspension.why(self.settings) is None:
            return
        if self.settings.on and self.suspension.off(self.settings) is None:
            await self.quiescence.request_list_if_due()
            await self.suspension.read()
        settings = self.settings
        if settings.gate or not settings.on:
            # Whether the gate denies a pod depends on the health of other plugins' devices, even while
            # steering is off.
            self.context.lists.follow_allocatable(on=settings.gate)
        if not settings.on:
            self.publish_true_topology(Decided(SteeringDecision()), log=False)
            self._wake.clear()
            return
        suspended = self.suspension.update(settings)
        if self.suspension.is_about_to_end(settings):
            # Bindings are waiting, and the kubelet admits pods without devices without a call.
            self.quiescence.expect()
        if suspended is None:
            await self.mode.at_rest()
        elif suspended != self.mode.decided or self.publisher.withheld:
            self.publish_true_topology(suspended)

    def publish_true_topology(self, decided: Decided, *, log: bool = True) -> None:
        self.publisher.expose_all()
        self.mode.interrupt(decided)
        if log:
            self.context.report.in_force(decided.decision)
        self._wake.set()

    def failed(self, reason: SteeringFailure, what: str, exc: BaseException | None = None) -> None:
        self.context.report.failed(reason, what, exc)
        self.publish_true_topology(refused(Reason.FAILED, what))

    def _due_seconds(self) -> Iterator[float | None]:
        settings, now = self.settings, self.context.clock()
        if settings.on and not self.mode.busy:
            yield from (
                due for due in (*self.suspension.times(settings), *self.mode.due_seconds()) if due > now
            )
            yield None if self.suspension.off(settings) else self.quiescence.list_due_seconds
