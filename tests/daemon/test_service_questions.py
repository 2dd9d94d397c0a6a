"""How an Allocate is matched with the question before it."""

import asyncio
from itertools import count

import pytest
from daemon_site import GPU, NODES, VF, RecordedLog, until
from numaplace.adapters.host.scan import Scan
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.directories import DirectoryWatch
from numaplace.adapters.kubelet.plugin.preference import fallback
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId
from numaplace.core.model.observation import Observation
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.daemon.node_state import NodeStateHolder
from numaplace.daemon.preference.request import CallStart
from numaplace.daemon.resources.context import (
    AdmissionContext,
    ResourceContext,
    ResourceSettings,
    ScanContext,
)
from numaplace.daemon.resources.host_supply import MAX_REMOVED, HostSupply
from numaplace.daemon.resources.service import ResourceService
from numaplace.metrics.metrics import Metrics
from numaplace.util.errors import PeerError
from virtual_time import monotonic

SETTINGS = ResourceSettings(None, 30.0)
IDS = tuple(DeviceId(name) for name in "ab")


class Source:
    watch_paths = ()

    def scan(self):
        return Scan(tuple(Device(one, (0,)) for one in IDS))


class Steering:
    acts = True

    def __init__(self):
        self.delivered = []
        self.grants = []

    def preference_requested(self, resource):
        return True

    def preferred(self, resource, ids):
        pass

    def reset(self):
        pass

    def kubelet_lost(self):
        pass

    def lost_alignment(self, resource):
        return False

    def granted(self, resource, ids):
        self.grants.append((resource, ids))

    async def deliver_next(self, resource, ids):
        self.delivered.append((resource, ids))


class Decider:
    def __init__(self, node_state, clock):
        self.node_state = node_state
        self.clock = clock

    def begin(self, resource, *, needs_list):
        return CallStart(self.clock(), None)

    async def respond(self, ask):
        ids = fallback(ask.available, ask.must_include, ask.size)
        self.node_state.preferred(ask.resource, ids, attribution=None, called_at_seconds=ask.start.at_seconds)
        return ids


def context_of(steering, *, clock):
    node_state = NodeStateHolder(NumaTopology(NODES), clock=clock)
    node_state.observed(Observation((), Allocatable(), 0.0))
    return ResourceContext(
        node_state=node_state,
        scans=ScanContext(DirectoryWatch(on_degraded=pytest.fail)),
        registration=None,  # Nothing is registered here.
        admission=AdmissionContext(Decider(node_state, clock), steering, None),
        metrics=Metrics(version="test", clock=monotonic),
        log=RecordedLog(),
        clock=clock,
    )


@pytest.fixture
def steering():
    return Steering()


def allocation(ids):
    return pb.AllocateRequest(container_requests=[pb.ContainerAllocateRequest(devices_ids=ids)])


@pytest.fixture
def clock():
    """Each look at it is a second later."""
    ticks = count(1000)
    return lambda: float(next(ticks))


@pytest.fixture
async def service(steering, clock):
    context = context_of(steering, clock=clock)
    supply = HostSupply(GPU, Source(), context, SETTINGS)
    await supply.rescan()
    return ResourceService(GPU, supply, context, SETTINGS)


def shown_since(service):
    """Return how old a List may be that shows the pod of the last Allocate call."""
    return service._node_state.now.ledger.latest.shown_since_seconds


async def test_a_list_since_the_question_shows_who_asks(service, clock):
    with service.following():
        asked = clock()
        answer = await service.begin_preference()(frozenset(IDS), (), 1)
        between = clock()
        await service.allocate(allocation(answer))
        first = shown_since(service)
        await service.allocate(allocation(answer))
    assert asked < first < between < shown_since(service), "an answer is followed once"


async def test_without_steering_the_answer_leaves_before_the_grant_is_noted(service, steering, clock):
    """The kubelet's next call is read from the socket later, when the grant is noted."""
    steering.acts = False
    with service.following():
        answer = await service.begin_preference()(frozenset(IDS), (), 1)
        assert await service.allocate(allocation(answer))
        assert not steering.grants
        await asyncio.sleep(0)
    assert steering.grants == [(GPU, list(answer))]
    assert not steering.delivered


async def test_a_question_of_a_kubelet_that_has_gone_says_nothing(service, clock):
    """Another one may give the same devices without a question."""
    with service.following():
        answer = await service.begin_preference()(frozenset(IDS), (), 1)
    restarted = clock()
    with service.following():
        await service.allocate(allocation(answer))
    assert shown_since(service) > restarted


@pytest.mark.parametrize(("resource", "left"), [(VF, 1), ("example.com/foreign", 2)])
async def test_an_id_of_another_plugin_may_be_another_device(steering, clock, resource, left):
    """Under two resources of ours it is the same one."""
    context = context_of(steering, clock=clock)
    context.node_state.set_devices(VF, ())
    held = ContainerUse("main", (DeviceBlock(resource, IDS[:1], (0,)),))
    context.node_state.observed(Observation((PodUse("default", "p", (held,)),), Allocatable(), 1.0))
    supply, published = HostSupply(GPU, Source(), context, SETTINGS), []
    running = asyncio.ensure_future(supply.run(lambda devices: published.append(len(devices))))
    await until(lambda: published)
    running.cancel()
    assert published == [left]


async def test_of_devices_that_have_gone_only_the_latest_are_answered_for():
    """A vendor's replica ids never end; a device that has just gone may be about to be allocated."""
    source = Source()
    shown = [Device(DeviceId(f"d{number}"), (0,)) for number in range(MAX_REMOVED + 2)]
    source.scan = lambda: Scan(tuple(shown))
    clock = count(1000, 20)
    supply = HostSupply(GPU, source, context_of(Steering(), clock=lambda: float(next(clock))), SETTINGS)
    await supply.rescan()
    for _ in range(2):
        del shown[-1]
        for _ in range(6):
            await supply.rescan()
        assert await supply.allocate(allocation([f"d{len(shown)}"]))
    gone, shown[:] = list(shown), []
    for _ in range(6):
        await supply.rescan()
    assert await supply.allocate(allocation([gone[0].id, gone[-1].id]))
    with pytest.raises(PeerError, match="unknown device ids"):
        await supply.allocate(allocation([f"d{MAX_REMOVED + 1}"]))
