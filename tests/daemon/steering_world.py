"""A steering controller with a scripted kubelet, without sockets."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from daemon_site import RecordedLog
from numaplace.core.managers.cpu.policy import NoneCpuPolicy
from numaplace.core.managers.memory.machine import machine_memory
from numaplace.core.managers.memory.policies import NoneMemoryPolicy
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName, Strategy
from numaplace.core.model.observation import Observation
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.request import Request
from numaplace.core.topology_manager.options import PolicyName
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.daemon.features.steering.controller import SteeringController
from numaplace.daemon.features.steering.report import SteeringReport
from numaplace.daemon.features.steering.settings import Settings
from numaplace.daemon.features.steering.suspension import BreakerBox
from numaplace.daemon.features.steering.times import Times
from numaplace.daemon.kubelet_probe import KnownKubelet, KubeletProbe
from numaplace.daemon.node_state import NodeStateHolder
from numaplace.metrics.metrics import Metrics
from numaplace.util.errors import PeerError

GPU, VF = ResourceName("example.com/gpu"), ResourceName("example.com/vf")
NODES = (0, 1)
DEVICES = {
    resource: [Device(DeviceId(f"{resource[-1]}{number}"), (number // 3,)) for number in range(6)]
    for resource in (GPU, VF)
}
ALLOCATABLE = Allocatable()
UNKNOWING = {"state-unknown", "failed", "kubelet-just-started", "held-off-after-a-refusal", "policy-unknown"}


@dataclass
class Published:
    """A fake published resource. ``taken`` says whether the kubelet receives its device lists in time."""

    withheld: int = 0
    taken: bool = True

    def publish(self, withheld, *, in_use):
        changed, self.withheld = withheld != self.withheld, withheld
        return changed

    async def delivered(self, timeout_seconds):
        return self.taken

    def shown_by(self, _allocatable):
        return self.taken


@dataclass
class Checkpoint:
    """A fake of the kubelet's checkpoint: ``written`` is the file, and ``devices`` what was last read."""

    written: dict[ResourceName, frozenset[DeviceId]] | None = None
    devices: dict[ResourceName, frozenset[DeviceId]] | None = None
    containers: None = None

    async def refresh(self):
        changed, self.devices = self.devices is not self.written, self.written
        return changed


@dataclass
class World:
    """A steering controller, and the fake kubelet that it sees, on a virtual clock.

    This object serves as the controller's poller and as the probe's source of the kubelet's settings. Its
    PodResources calls fail unless ``answers``, and its settings cannot be found unless ``known``.
    """

    now: float = 1000.0
    answers: bool = True
    known: bool = True
    pods: dict[str, PodUse] = field(default_factory=dict)

    def __post_init__(self):
        self.node_state = NodeStateHolder(NumaTopology(NODES), clock=lambda: self.now)
        for resource, devices in DEVICES.items():
            self.node_state.set_devices(resource, devices)
        self.published = {resource: Published() for resource in DEVICES}
        self.checkpoint = Checkpoint()
        declared = (Request.of({GPU: 1}), Request.of({VF: 1}))
        choice = PlacementSettings(strategy=Strategy.LEAST_ALLOCATED, always=True, requests=declared)
        self.settings = Settings(True, choice, backoff_seconds=5.0, deadline_seconds=60.0)
        self.log = RecordedLog()
        self.metrics = Metrics(version="test", clock=lambda: self.now)
        context = SteeringContext(
            lambda: self.published,
            self.node_state,
            self,
            None,
            SteeringReport(self.log, self.metrics.steering),
            clock=lambda: self.now,
            times=Times(),
        )
        self.probe = KubeletProbe(
            self,
            self.node_state,
            steerable=context.resources,
            metrics=self.metrics,
            log=self.log,
            clock=context.clock,
            chance=lambda: 0.5,
        )
        self.steerer = SteeringController(
            context, self.settings, probe=self.probe, checkpoint=self.checkpoint, breaker=BreakerBox()
        )
        self.steerer.start()

    def reload(self, **changes):
        """Reload the controller with these changes to its settings."""
        self.settings = replace(self.settings, **changes)
        self.steerer.reload(self.settings)

    def follow_allocatable(self, *, on):
        """Do nothing: this node has no devices of other plugins."""

    async def find(self):
        return KnownKubelet(problem="" if self.known else "on purpose", transient=True)

    def model(self, known, _allocatable, steerable):
        memory = NoneMemoryPolicy(machine_memory({node: {} for node in NODES}, {}))
        node = KubeletModel(
            NumaTopology(NODES),
            PolicyName.SINGLE_NUMA_NODE,
            cpu=NoneCpuPolicy(),
            memory=memory,
            steerable=steerable,
        )
        return replace(node, policy=None, problem=known.problem) if known.problem else node

    async def live_allocatable(self, *, timeout_seconds):
        # Advance the clock, so that a caller that polls reaches its deadline.
        self.now += timeout_seconds / 2
        return ALLOCATABLE

    async def live(self, *, timeout_seconds):
        if not self.answers:
            raise PeerError("on purpose", code="UNAVAILABLE")
        self.node_state.observed(Observation(tuple(self.pods.values()), ALLOCATABLE, self.now))

    async def step(self, what, number):
        """Apply the event ``what``, with ``number`` as its random input, and let the controller react."""
        resource = (GPU, VF)[number % 2]
        ids = frozenset((DEVICES[resource][number % 6].id,))
        match what:
            case "grant":
                self.pods[f"p{number}"] = PodUse("default", f"p{number}", (ContainerUse("c"),))
                self.steerer.preference_requested(GPU)
                self.node_state.granted(resource, tuple(ids))
                await self.steerer.deliver_next(resource, ids, since_seconds=self.now)
                block = DeviceBlock(resource, tuple(ids))
                self.pods[f"p{number}"] = PodUse("default", f"p{number}", (ContainerUse("c", (block,)),))
            case "pod":
                self.pods[f"c{number}"] = PodUse("default", f"c{number}", (ContainerUse("c"),))
            case "delete" if self.pods:
                del self.pods[sorted(self.pods)[number % len(self.pods)]]
            case "refused":
                self.steerer.pod_rejected(replace(Request.of({resource: 1}).pod(), name=f"p{number}"))
            case "lost":
                self.checkpoint.written = {GPU: ids} if number % 3 else None
                self.node_state.kubelet_restarted()
                self.probe.kubelet_restarted()
                self.steerer.kubelet_lost()
            case "returned":
                self.steerer.kubelet_returned()
            case "reset":
                self.steerer.reset()
            case "away":
                self.answers = not self.answers
            case "stuck":
                self.published[resource].taken = not self.published[resource].taken
            case "unknown":
                self.known = not self.known
                self.probe.kubelet_restarted()
                self.steerer.kubelet_lost()
            case "off":
                self.reload(on=not self.settings.on)
            case "list" if self.answers:
                await self.live(timeout_seconds=1)
            case "wait":
                self.now += (0.05, 0.4, 1.1, 7.0, 40.0)[number % 5]
        await self.steerer.decide_if_due()

    def check(self):
        """Assert that the decision is published, and that nothing is withheld while the state is unknown."""
        status = self.steerer.status
        withheld = {resource: one.withheld for resource, one in self.published.items() if one.withheld}
        assert withheld == dict(status.decision.withheld)
        reasons = {one.reason.value for one in status.decision.refusals}
        if reasons & UNKNOWING or status.held_off_seconds is not None or not self.settings.on:
            assert not withheld
        if self.node_state.now.observation is None or not self.known:
            assert not withheld
        if withheld:
            assert self.now - self.node_state.now.observation.taken_at_seconds <= 30.0
