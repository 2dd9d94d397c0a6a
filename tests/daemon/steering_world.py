"""A steering controller with a scripted kubelet, without sockets."""

import asyncio
import math
from dataclasses import dataclass, field, replace

import pytest
from daemon_site import RecordedLog
from numaplace.core.managers.cpu.policy import NoneCpuPolicy
from numaplace.core.managers.memory.machine import machine_memory
from numaplace.core.managers.memory.policies import NoneMemoryPolicy
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName, Strategy
from numaplace.core.model.observation import Observation
from numaplace.core.model.pod import PodUid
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
from numaplace.daemon.features.steering.suspension import CircuitBreaker
from numaplace.daemon.features.steering.times import Times
from numaplace.daemon.features.steering.turns import planner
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


AT_REST = (("list", 0), ("wait", 2), ("list", 0))
ONE_GPU_USED = (*AT_REST, ("announce", 0), ("admit", 0), ("list", 0), ("wait", 2), ("list", 0))


@pytest.fixture(autouse=True)
def plans_on_the_loop(monkeypatch):
    """``World.settle`` does not wait for threads."""
    monkeypatch.setattr(planner, "ON_LOOP_CPU_SECONDS", math.inf)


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
        self.requests, self.allowed = [], []
        choice = PlacementSettings(strategy=Strategy.LEAST_ALLOCATED)
        settings = Settings(True, choice, backoff_seconds=5.0, deadline_seconds=60.0, gate=True)
        self.log = RecordedLog()
        self.metrics = Metrics(version="test", clock=lambda: self.now)
        self.probe = KubeletProbe(
            self,
            self.node_state,
            steerable=lambda: self.published,
            metrics=self.metrics,
            log=self.log,
            clock=lambda: self.now,
            chance=lambda: 0.5,
        )
        context = SteeringContext(
            lambda: self.published,
            settings,
            self.probe,
            self.node_state,
            self,
            None,
            SteeringReport(self.log, self.metrics.steering),
            clock=lambda: self.now,
            times=Times(),
        )
        self.steerer = SteeringController(context, checkpoint=self.checkpoint, breaker=CircuitBreaker())
        self.steerer.start()

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        self.reload(gate=False)
        await asyncio.gather(*self.requests)

    @property
    def settings(self):
        return self.steerer.context.settings

    @property
    def withheld(self):
        return {resource: one.withheld for resource, one in self.published.items() if one.withheld}

    @property
    def reasons(self):
        return {one.reason.value for one in self.steerer.status.decision.refusals}

    def reload(self, **changes):
        """Reload the controller with these changes to its settings."""
        self.steerer.reload(replace(self.settings, **changes))

    def refresh_allocatable(self):
        """Do nothing: the capacity never changes."""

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
        self.now += 0.0001
        self.node_state.observed(Observation(tuple(self.pods.values()), ALLOCATABLE, self.now))
        self.steerer.listed()

    def announce(self, resource):
        """Send the gate's request for a pod with one device. Return the task that has the response."""
        name, verdicts = f"a{len(self.requests)}", self.steerer.turns.verdicts
        pod = replace(Request.of({resource: 1}).pod(), namespace="default", name=name, uid=PodUid(name))

        async def request():
            response = await verdicts.take(pod, wait_seconds=2.0, check=False)
            if response.verdict != "reject":
                self.allowed.append((name, resource))
            return response

        self.requests.append(asyncio.create_task(request()))
        return self.requests[-1]

    def begin_admission(self, name, resource, device):
        """Leave the node as it is when the kubelet calls Allocate."""
        self.now += 0.01
        self.pods[name] = PodUse("default", name, (ContainerUse("c"),))
        self.steerer.preference_requested(resource)
        self.node_state.granted(resource, (device,))

    async def admit(self, name, resource, device):
        self.begin_admission(name, resource, device)
        await self.steerer.deliver_next(resource, {device})
        self.pods[name] = PodUse("default", name, (ContainerUse("c", (DeviceBlock(resource, (device,)),)),))

    def chosen(self, resource):
        """Return the free device that the kubelet would take, or ``None``."""
        used = {one for pod in self.pods.values() for block in pod.containers[0].devices for one in block.ids}
        free = [one for one in DEVICES[resource] if one.id not in used]
        return next((one.id for one in free if not one.mask & self.published[resource].withheld), None)

    async def settle(self):
        for _ in range(20):
            await asyncio.sleep(0)

    async def play(self, *steps):
        for what, number in steps:
            await self.step(what, number)
            self.check()

    async def step(self, what, number):
        """Apply the event ``what``, with ``number`` as its random input, and let the controller react."""
        resource = (GPU, VF)[number % 2]
        ids = frozenset((DEVICES[resource][number % 6].id,))
        match what:
            case "announce" if self.settings.gate:
                self.announce(resource)
            case "admit" if self.allowed:
                name, resource = self.allowed.pop(0)
                if device := self.chosen(resource):
                    await self.admit(name, resource, device)
            case "bypass":
                await self.admit(f"p{number}", resource, *ids)
            case "pod":
                self.pods[f"c{number}"] = PodUse("default", f"c{number}", (ContainerUse("c"),))
            case "delete" if self.pods:
                del self.pods[sorted(self.pods)[number % len(self.pods)]]
            case "refused":
                self.steerer.pod_rejected(
                    replace(Request.of({resource: 1}).pod(), name=f"p{number}"), "TopologyAffinityError"
                )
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
            case "gate":
                self.reload(gate=not self.settings.gate)
            case "list" if self.answers:
                await self.live(timeout_seconds=1)
            case "wait":
                self.now += (0.05, 0.4, 1.1, 7.0, 40.0)[number % 5]
        await self.settle()
        await self.steerer.review()
        await self.settle()

    def check(self):
        """Assert that the decision is published, and that nothing is withheld in doubt or outside turns."""
        status, turns = self.steerer.status, self.steerer.turns
        assert status.decision.withheld.items() <= self.withheld.items()
        if self.withheld:
            assert turns._shell.queue.has_pods
            assert self.settings.on
            assert self.known
            assert status.held_off_seconds is None
            assert self.steerer.suspension.why() is None
            assert self.now - self.node_state.now.observation.taken_at_seconds <= 30.0
