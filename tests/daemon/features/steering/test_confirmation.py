"""The kubelet may be some lists behind: what it goes by is read back before a set counts."""

import asyncio
from dataclasses import replace

import pytest
from daemon_site import GPU, VF, RecordedLog, until
from gated_site import TIMES as GATE_TIMES
from gated_site import ended, gated, in_turn, spec
from numaplace.core.model.device import Device
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.podresources import Allocatable, DeviceBlock
from numaplace.core.model.topology import NumaTopology
from numaplace.core.steering.published_topology import is_reported
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.daemon.features.steering.publisher import Publisher
from numaplace.daemon.features.steering.report import SteeringReport
from numaplace.daemon.features.steering.times import Times
from numaplace.daemon.node_state import NodeStateHolder
from numaplace.metrics.metrics import Metrics
from numaplace.util.errors import PeerError
from steering_site import gpu_site, hidden
from turn_requests import turn

TIMES = Times()
ZERO, ONE = 0b1, 0b10


class Clock:
    def __init__(self):
        self.now = 100.0

    def __call__(self):
        return self.now


class Kubelet:
    """Takes in what was published ``behind`` questions later."""

    def __init__(self, clock, *, behind=0):
        self.clock = clock
        self.behind = behind
        self.asked = 0
        self.fails = False
        self.log = []

    def resource(self, name):
        return Resource(self, name)

    async def live_allocatable(self, *, timeout_seconds):
        self.asked += 1
        self.clock.now += 0.001
        await asyncio.sleep(0.001)
        if self.fails:
            raise PeerError("on purpose", code="UNAVAILABLE")
        return self.asked > self.behind


class Resource:
    def __init__(self, kubelet, name):
        self.kubelet = kubelet
        self.name = name
        self.withheld = 0

    def publish(self, withheld, *, in_use):
        changed, self.withheld = withheld != self.withheld, withheld
        if changed:
            self.kubelet.log.append((self.name, set(nodes_of(withheld))))
        return changed

    async def delivered(self, timeout_seconds):
        return True

    def shown_by(self, allocatable):
        return allocatable


@pytest.fixture
def clock():
    return Clock()


def made(clock, kubelet, *names, next_checkpoint=None):
    resources = {name: kubelet.resource(name) for name in names}
    report = SteeringReport(RecordedLog(), Metrics(version="test", clock=clock).steering)
    state = NodeStateHolder(NumaTopology((0, 1)), clock=clock)
    context = SteeringContext(lambda: resources, None, None, state, kubelet, None, report, clock, TIMES)
    return Publisher(replace(context, next_checkpoint=next_checkpoint))


async def test_a_list_is_waited_for_once(clock):
    kubelet = Kubelet(clock, behind=5)
    publisher = made(clock, kubelet, GPU)
    assert await publisher.switch({GPU: ZERO}, 1)
    assert (kubelet.asked, kubelet.log) == (6, [(GPU, {0})])
    assert await publisher.switch({GPU: ZERO}, 1)
    assert (kubelet.asked, kubelet.log) == (6, [(GPU, {0})]), "nothing was sent"


async def test_a_list_with_other_devices_counts_too(clock):
    kubelet = Kubelet(clock, behind=5)
    publisher = made(clock, kubelet, GPU)
    publisher.devices_changed()
    assert await publisher.switch({}, 1)
    assert kubelet.asked == 6


async def test_a_list_that_a_starved_daemon_writes_late_is_confirmed(clock, monkeypatch):
    async def delivered_late(*_):
        clock.now += TIMES.recent_seconds * 2
        return True

    monkeypatch.setattr(Resource, "delivered", delivered_late)
    kubelet = Kubelet(clock, behind=1)
    assert await made(clock, kubelet, GPU).switch({GPU: ZERO}, 1)
    assert kubelet.asked == 2


async def test_several_resources_count_when_all_are_in_force(clock):
    kubelet = Kubelet(clock, behind=3)
    assert await made(clock, kubelet, GPU, VF).switch({GPU: ONE, VF: ZERO}, 1)
    assert (kubelet.asked, kubelet.log) == (4, [(GPU, {1}), (VF, {0})])


@pytest.mark.parametrize("fails", [True, False])
async def test_a_kubelet_that_does_not_take_it_in_is_told_of(clock, fails):
    kubelet = Kubelet(clock, behind=10**9)
    kubelet.fails = fails
    started = clock.now
    assert not await made(clock, kubelet, GPU).switch({GPU: ONE}, 0)
    assert clock.now - started < TIMES.confirm_seconds * 2


@pytest.mark.parametrize(
    ("following", "earlier", "in_allocate", "writes", "asked"),
    [
        pytest.param({GPU: ZERO}, False, True, True, 0, id="one list in Allocate"),
        pytest.param({GPU: ZERO}, False, True, False, 1, id="no checkpoint"),
        pytest.param({GPU: ZERO}, False, False, True, 1, id="an admission may have written it"),
        pytest.param({GPU: ZERO}, True, True, True, 1, id="an earlier list may have"),
        pytest.param({GPU: ZERO, VF: ZERO}, False, True, True, 1, id="two lists"),
    ],
)
async def test_a_checkpoint_confirms_only_a_single_list_in_allocate(
    clock, following, earlier, in_allocate, writes, asked
):
    kubelet, written = Kubelet(clock), asyncio.Event()
    publisher = made(clock, kubelet, GPU, VF, next_checkpoint=lambda: written.wait)
    if writes:
        written.set()
    if earlier:
        publisher.devices_changed()
    assert await publisher.switch(following, 1, in_allocate=in_allocate)
    assert kubelet.asked == asked


@pytest.mark.parametrize(("following", "asked"), [({GPU: ZERO}, 0), ({GPU: ONE}, 1)], ids=["same", "changed"])
async def test_a_checkpoint_confirms_a_list_that_was_sent_before_allocate(clock, following, asked):
    kubelet, written = Kubelet(clock), asyncio.Event()

    def next_checkpoint():
        return asyncio.Event().wait if written.is_set() else written.wait

    publisher = made(clock, kubelet, GPU, next_checkpoint=next_checkpoint)
    publisher.send({GPU: ZERO}, chosen={}, in_call=True)
    written.set()
    assert await publisher.switch(following, 1, in_allocate=True)
    assert kubelet.asked == asked


def test_what_the_kubelet_reports_is_compared():
    devices = [
        Device(DeviceId("a"), (0, 1)),
        Device(DeviceId("b"), ()),
        Device(DeviceId("c"), (0,), healthy=False),
    ]

    def reported(**nodes):
        blocks = tuple(
            DeviceBlock(GPU, (DeviceId(one),), (node,) if node is not None else ())
            for one, several in nodes.items()
            for node in several
        )
        return Allocatable(devices=(*blocks, DeviceBlock(ResourceName("x/y"), (DeviceId("b"),), (1,))))

    assert is_reported(GPU, devices, reported(a=[0, 1], b=[None]))
    assert not is_reported(GPU, devices, reported(a=[0, 1], b=[0]))
    assert not is_reported(GPU, devices, reported(a=[1], b=[None]))
    assert not is_reported(GPU, devices, reported())
    assert is_reported(VF, (), reported())


async def test_a_kubelet_that_is_behind_goes_by_no_old_list(root, monkeypatch):
    """Its GetAllocatableResources never shows what was sent: nothing stays withheld."""
    site = gpu_site(root)
    async with gated(site, times=replace(GATE_TIMES, confirm_seconds=0.1, at_rest_seconds=0.1)) as served:
        await in_turn(site, served, "p0", {GPU: 1})
        await ended(served, "admitted")
        monkeypatch.setattr(type(served.service(GPU)), "shown_by", lambda *_: False)
        assert (await turn(served, spec("p1")))["reason"] == "failed"
        assert served.count("numaplace_steering_failures_total", reason="undelivered") == 1
        await until(lambda: not hidden(site, GPU))
