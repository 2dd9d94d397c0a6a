"""The personas of vendors' device plugins behave as the real ones were seen to."""

import asyncio
import json
import os
import signal
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from itertools import groupby
from pathlib import Path

import grpc
import pytest
from grpc import aio
from kubelet_side import KubeletSide
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as rpc
from numaplace.adapters.kubelet.api import pluginregistration_pb2 as registry
from numaplace.adapters.kubelet.api import pluginregistration_pb2_grpc as registry_rpc
from numaplace.adapters.kubelet.channel import open_channel
from numaplace.core.model.names import ResourceName
from numaplace.core.model.topology import NumaTopology
from numaplace.demo.emulator import ContainerSpec, EmulatedNode, KubeletEmulator, PodSpec
from personas import AMD, INTEL, NVIDIA, SMARTER, SQUAT, SRIOV, VENDORS, Exit, Persona, Vendor, shared
from personas import Registered as Outcome
from waiting import until

NODES = (0, 0, 1, 1)


def every(*vendors: Vendor) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("vendor", vendors, ids=[one.name for one in vendors])


class Peer:
    """The kubelet's side of one persona: one connection, and the lists of one stream."""

    def __init__(self, persona: Persona) -> None:
        self.channel = open_channel(persona.directory / persona.endpoint)
        self.stub = rpc.DevicePluginStub(self.channel)
        self.lists: list[list[pb.Device]] = []
        self.ended: grpc.StatusCode | None = None
        self.task = asyncio.create_task(self._follow())

    async def _follow(self) -> None:
        try:
            async for message in self.stub.ListAndWatch(pb.Empty()):
                self.lists.append(list(message.devices))
            self.ended = grpc.StatusCode.OK
        except aio.AioRpcError as error:
            self.ended = error.code()

    async def close(self) -> None:
        self.task.cancel()
        await asyncio.gather(self.task, return_exceptions=True)
        await self.channel.close()

    async def prefer(self, available: list[str], size: int, must: list[str] | None = None) -> list[str]:
        request = pb.ContainerPreferredAllocationRequest(
            available_deviceIDs=available, must_include_deviceIDs=must or [], allocation_size=size
        )
        reply = await self.stub.GetPreferredAllocation(
            pb.PreferredAllocationRequest(container_requests=[request])
        )
        return [one for answer in reply.container_responses for one in answer.deviceIDs]

    def allocate(self, *containers: list[str]) -> Awaitable[pb.AllocateResponse]:
        requests = [pb.ContainerAllocateRequest(devices_ids=one) for one in containers]
        return self.stub.Allocate(pb.AllocateRequest(container_requests=requests))

    async def health(self, count: int) -> list[str]:
        """Return one letter per device for each list, once there are so many lists."""
        await until(lambda: len(self.lists) >= count)
        return ["".join(one.health[0] for one in devices) for devices in self.lists]


def persona_of(vendor: Vendor, directory: Path, **options: int) -> Persona:
    return Persona(vendor, directory, vendor.devices(NODES), **options)


@asynccontextmanager
async def met(vendor: Vendor, kubelet: KubeletSide) -> AsyncIterator[tuple[Persona, Peer]]:
    """A registered persona, whose only stream is the peer's; its own lists come by hand, not by time."""
    kubelet.abandon_streams = True
    async with persona_of(vendor, kubelet.directory) as persona:
        await persona.until(lambda: persona.registered)
        peer = Peer(persona)
        await until(lambda: peer.lists and len(peer.lists[-1]) == len(NODES))
        yield persona, peer
        await peer.close()


@pytest.fixture
async def emulator(root: Path) -> AsyncIterator[KubeletEmulator]:
    machine = EmulatedNode(NumaTopology((0, 1), {0: frozenset({0, 1}), 1: frozenset({2, 3})}))
    async with KubeletEmulator(root, machine) as one:
        yield one


@every(*VENDORS.values())
async def test_a_kubelet_gets_capacity_and_a_pod_its_devices(
    emulator: KubeletEmulator, vendor: Vendor
) -> None:
    resource = ResourceName(vendor.resource)
    async with persona_of(vendor, emulator.device_plugins_dir) as persona:
        await emulator.wait_registered(resource, count=4)
        admission = await emulator.admit(PodSpec("default", "one", (ContainerSpec("main", {resource: 2}),)))
        assert admission.admitted, admission.message
        assert [set(one) for (one,) in persona.asked("Allocate")] == [
            set(admission.containers["main"][resource])
        ]
        edits = admission.edits["main"][resource]
        assert edits.env or edits.device_nodes
        assert bool(persona.asked("GetPreferredAllocation")) is (vendor.prefer is not None)
        assert (
            emulator.registrations[0].endpoint
            == {
                "nvidia": "nvidia-gpu.sock",
                "amd": "amd.com_gpu",
                "intel": "gpu.intel.com-xe.sock",
                "sriov": "intel.com_sriov_vf.sock",
                "squat": "gdp-c3F1YXQuYWkva2Zk-1700000000.sock",
                "smarter": "smarter-kfd.sock",
            }[vendor.name]
        )


@every(SRIOV, INTEL)
async def test_without_a_kubelet_or_refused_it_exits(
    root: Path, kubelet: KubeletSide, vendor: Vendor
) -> None:
    kubelet.refuse = "no"
    for prepare in (kubelet.stop, kubelet.start):
        await prepare()
        async with persona_of(vendor, root) as persona:
            await persona.until(lambda: persona.exited)
            assert persona.exited is not None
            assert persona.exited.code == {"sriov": 2, "intel": 1}[vendor.name]
            assert (root / persona.endpoint).is_socket()


@pytest.mark.parametrize(("vendor", "registrations"), [(NVIDIA, 1), (AMD, 1), (SQUAT, 1), (SMARTER, 2)])
async def test_it_waits_for_a_kubelet(root: Path, vendor: Vendor, registrations: int) -> None:
    kubelet = KubeletSide(root)
    async with persona_of(vendor, root) as persona:
        await persona.until(lambda: len(persona.registrations) >= (3 if vendor is AMD else 1))
        await kubelet.start(clean=False)
        await until(lambda: len(kubelet.accepted) == registrations and kubelet.last.lists)
        assert Outcome.REFUSED not in persona.registrations
    await kubelet.stop()


async def test_a_failed_connection_to_its_socket_does_not_refuse_the_next_registration(
    root: Path, kubelet: KubeletSide
) -> None:
    """The kubelet dials anew for each registration, so no back-off of an earlier connection applies."""
    request = pb.RegisterRequest(version="v1beta1", endpoint=SMARTER.socket, resource_name=SMARTER.resource)
    async with open_channel(root / "kubelet.sock") as channel:
        with pytest.raises(aio.AioRpcError, match="failed to connect"):
            await rpc.RegistrationStub(channel).Register(request)
    async with persona_of(SMARTER, root) as persona:
        await persona.until(lambda: persona.registered)
        assert persona.registrations == [Outcome.ACCEPTED]


async def test_refused_amd_tries_three_times_and_others_go_on(root: Path, kubelet: KubeletSide) -> None:
    kubelet.refuse = "no"
    async with persona_of(AMD, root) as amd, persona_of(SQUAT, root) as squat:
        async with persona_of(NVIDIA, root) as nvidia, persona_of(SMARTER, root) as smarter:
            await smarter.until(lambda: len(smarter.registrations) > 100)
            await nvidia.until(lambda: len(nvidia.registrations) > 2)
        await squat.until(lambda: len(squat.registrations) > 9)
        assert amd.registrations == 3 * [Outcome.REFUSED]
        kubelet.refuse = ""
        await squat.until(lambda: squat.registered)
        assert not amd.registered
        assert amd.exited is None


@every(NVIDIA, SRIOV, SQUAT, SMARTER)
async def test_it_registers_again_with_a_new_kubelet(
    root: Path, kubelet: KubeletSide, vendor: Vendor
) -> None:
    async with persona_of(vendor, root) as persona:
        # A list comes before the kubelet's answer: a restart in between is a failed registration.
        await persona.until(lambda: persona.registered and persona.service.lists_sent)
        first = persona.endpoint
        await kubelet.restart()
        await until(lambda: kubelet.last.lists and len(kubelet.accepted) == 2)
        assert (persona.endpoint == first) is (vendor is not SQUAT)
        assert persona.exited is None


async def test_amd_exits_with_the_kubelet_and_intel_at_its_next_list(
    root: Path, kubelet: KubeletSide
) -> None:
    async with persona_of(AMD, root) as amd, persona_of(INTEL, root) as intel:
        for one in (amd, intel):
            # The stream opens before the kubelet answers: a restart in between is a failed registration.
            await one.until(lambda one=one: one.registered and one.service.streams)
        # A real kubelet is away for seconds, so a plugin sees its stream close before the new socket.
        await kubelet.stop()
        await amd.until(lambda: amd.exited)
        await kubelet.start()
        await intel.until(lambda: intel.exited)
        assert [one.exited and one.exited.code for one in (amd, intel)] == [1, 2]
        amd.start()
        await until(lambda: kubelet.last.endpoint == "amd.com_gpu" and kubelet.last.lists)


@every(*VENDORS.values())
async def test_its_socket_is_deleted(root: Path, kubelet: KubeletSide, vendor: Vendor) -> None:
    async with met(vendor, kubelet) as (persona, _), persona_of(SQUAT, root, started=1) as other:
        await other.until(lambda: other.registered)
        for one in (persona, other):
            (root / one.endpoint).unlink()
        # What takes others the longest has happened, and this vendor has done nothing or the same.
        await other.until(lambda: other.registered == 2)
        if vendor.socket_lost_seconds is not None:
            await persona.until(lambda: persona.registered == 2)
        assert persona.registered == (2 if vendor in (INTEL, SRIOV, SQUAT) else 1)
        if vendor is INTEL:
            await persona.until(lambda: persona.exited)


@every(*VENDORS.values())
async def test_its_stream_is_closed(kubelet: KubeletSide, vendor: Vendor) -> None:
    async with met(vendor, kubelet) as (persona, peer):
        await peer.close()
        await persona.until(lambda: not persona.service.streams)
        if vendor.stream_closed is not None:
            await persona.until(lambda: persona.exited)
            assert persona.exited == vendor.stream_closed
            return
        again = Peer(persona)
        await until(lambda: again.lists)
        assert persona.exited is None
        await again.close()


@every(NVIDIA, AMD, INTEL)
async def test_a_second_stream(kubelet: KubeletSide, vendor: Vendor) -> None:
    async with met(replace(vendor, list_every_seconds=None), kubelet) as (persona, peer):
        second = Peer(persona)
        await until(lambda: second.lists and second.lists[-1])
        before = len(peer.lists), len(second.lists)
        persona.service.publish()
        persona.service.publish()
        more = 2 if vendor is AMD else 1
        await until(lambda: (len(peer.lists), len(second.lists)) == (before[0] + more, before[1] + more))
        await second.close()
        await persona.until(lambda: persona.service.streams < 2)
        if vendor is NVIDIA:
            # The second of these goes to the handler of the closed stream.
            for device in persona.service.devices[:3]:
                persona.service.set_health(device.id, healthy=False)
            await until(lambda: sum(d.health != "Healthy" for d in peer.lists[-1]) == 3)
            assert len(peer.lists) == before[0] + more + 2
        else:
            # Intel's process ends with the list after that.
            persona.service.publish()
            await persona.until(lambda: persona.exited)


@every(*VENDORS.values())
async def test_terminated(root: Path, kubelet: KubeletSide, vendor: Vendor) -> None:
    async with met(vendor, kubelet) as (persona, peer):
        await persona.terminate()
        await until(lambda: peer.ended)
        assert (peer.ended is grpc.StatusCode.OK) is (vendor in (SRIOV, AMD))
        assert (root / persona.endpoint).exists() is (vendor in (INTEL, AMD))
        assert persona.exited == Exit(-15 if vendor is INTEL else 0, "terminated")


async def test_killed_it_leaves_its_socket_and_can_start_again(root: Path, kubelet: KubeletSide) -> None:
    async with met(NVIDIA, kubelet) as (persona, _):
        await persona.kill()
        assert (root / "nvidia-gpu.sock").is_socket()
        assert persona.exited == Exit(-9, "killed")
        persona.start()
        await persona.until(lambda: persona.registered == 2)


async def test_the_older_of_two_processes_removes_the_socket_of_the_newer(
    root: Path, kubelet: KubeletSide
) -> None:
    async with met(NVIDIA, kubelet) as (older, _), met(NVIDIA, kubelet) as (newer, peer):
        await older.terminate()
        assert not (root / "nvidia-gpu.sock").exists()
        newer.service.set_health(newer.service.devices[0].id, healthy=False)
        assert await peer.health(2) == ["HHHH", "UHHH"]


async def test_a_stopped_process_answers_when_it_goes_on(kubelet: KubeletSide) -> None:
    async with met(NVIDIA, kubelet) as (persona, peer):
        persona.stop()
        ids = [one.id for one in persona.service.devices]
        late = asyncio.ensure_future(peer.allocate(ids[:1]))
        with pytest.raises(aio.AioRpcError, match="Deadline"):
            await peer.stub.GetDevicePluginOptions(pb.Empty(), timeout=0.05)
        assert not persona.service.calls[2:]
        persona.cont()
        assert (await late).container_responses[0].envs == {"NVIDIA_VISIBLE_DEVICES": ids[0]}


async def test_a_hook_answers_or_ends_the_process_within_allocate(kubelet: KubeletSide) -> None:
    async def answer(request: pb.AllocateRequest) -> pb.AllocateResponse | None:
        if "die" in request.container_requests[0].devices_ids:
            persona.crash(Exit(2, "within Allocate"))
            await asyncio.Event().wait()
        return pb.AllocateResponse(container_responses=[pb.ContainerAllocateResponse(envs={"own": "answer"})])

    async with met(NVIDIA, kubelet) as (persona, peer):
        persona.service.allocate_hook = answer
        assert (await peer.allocate(["any"])).container_responses[0].envs == {"own": "answer"}
        with pytest.raises(aio.AioRpcError):
            await peer.allocate(["die"])
        await persona.until(lambda: persona.exited)


async def test_nvidia_sends_a_list_per_unhealthy_device_and_others_one(kubelet: KubeletSide) -> None:
    for vendor, expected in ((NVIDIA, ["HHHH", "UHHH", "UUHH"]), (SRIOV, ["HHHH", "UUHH"])):
        async with met(vendor, kubelet) as (persona, peer):
            persona.service.set_health(*(one.id for one in persona.service.devices[:2]), healthy=False)
            assert await peer.health(len(expected)) == expected


@every(AMD, INTEL)
async def test_lists_come_at_intervals_and_intels_first_is_empty(
    kubelet: KubeletSide, vendor: Vendor
) -> None:
    async with met(vendor, kubelet) as (persona, peer):
        persona.service.set_health(persona.service.devices[3].id, healthy=False)
        lists = await peer.health(len(peer.lists) + 4)
        assert lists[-3:] == 3 * ["HHHU"]
        assert [one for one, _ in groupby(lists)] == [*([""] if vendor is INTEL else []), "HHHH", "HHHU"]


@every(*VENDORS.values())
async def test_the_topology_that_it_publishes(kubelet: KubeletSide, vendor: Vendor) -> None:
    async with met(vendor, kubelet) as (_, peer):
        nodes = [[node.ID for node in device.topology.nodes] for device in peer.lists[-1]]
    none: list[int] = []
    assert nodes == {AMD: 4 * [[-1]], SQUAT: 4 * [none], SMARTER: 4 * [none]}.get(
        vendor, [[0], [0], [1], [1]]
    )


@pytest.mark.parametrize(
    ("vendor", "ask", "code"),
    [
        (NVIDIA, lambda peer, ids: peer.prefer([ids[0], ids[0], ids[1]], 1), 2),
        (AMD, lambda peer, ids: peer.prefer([*ids, "unknown"], 1), 2),
        (INTEL, lambda peer, ids: peer.prefer(ids, 0), 2),
    ],
    ids=["nvidia: a duplicate id", "amd: an unknown id", "intel: size 0"],
)
async def test_a_question_that_kills(
    kubelet: KubeletSide, vendor: Vendor, ask: Callable[[Peer, list[str]], Awaitable[list[str]]], code: int
) -> None:
    async with met(vendor, kubelet) as (persona, peer):
        with pytest.raises(aio.AioRpcError):
            await ask(peer, [one.id for one in persona.service.devices])
        await persona.until(lambda: persona.exited)
        assert persona.exited is not None
        assert persona.exited.code == code


async def test_preferences(kubelet: KubeletSide) -> None:
    async with met(NVIDIA, kubelet) as (persona, peer):
        a, b, c, d = (one.id for one in persona.service.devices)
        assert await peer.prefer([c, a, b], 1) == [c]
        assert await peer.prefer([d, c, b], 2, [b]) == [b, d]
        persona.service.set_devices(shared(NVIDIA.devices((0, 1)), 2))
        assert set(await peer.prefer([f"{a}::0", f"{a}::1", f"{b}::0"], 2)) == {f"{a}::0", f"{b}::0"}
        persona.service.lose(f"{a}::0")
        with pytest.raises(aio.AioRpcError, match="lost"):
            await peer.prefer([f"{b}::0", f"{b}::1"], 1)
    async with met(INTEL, kubelet) as (_, peer):
        assert await peer.prefer(["card0-0", "card0-1", "card1-0"], 2, ["card0-1"]) == ["card0-0", "card1-0"]
    async with met(SRIOV, kubelet) as (persona, peer):
        assert await peer.prefer([one.id for one in persona.service.devices], 1) == []


async def test_allocations(kubelet: KubeletSide) -> None:
    async with met(AMD, kubelet) as (persona, peer):
        a, b = (one.id for one in persona.service.devices[:2])
        first, last = (await peer.allocate([a], [b])).container_responses
        assert first == last
        assert [one.host_path for one in last.devices] == [
            "/dev/kfd",
            "/dev/dri/card1",
            "/dev/dri/renderD129",
        ]
    for vendor in (NVIDIA, SRIOV):
        async with met(vendor, kubelet) as (persona, peer):
            unhealthy = persona.service.devices[0].id
            persona.service.set_health(unhealthy, healthy=False)
            if vendor is NVIDIA:
                [reply] = (await peer.allocate([unhealthy])).container_responses
                assert [one.name for one in reply.cdi_devices] == [f"nvidia.com/gpu={unhealthy}"]
            else:
                with pytest.raises(aio.AioRpcError, match="unhealthy"):
                    await peer.allocate([unhealthy])


async def test_it_is_found_in_the_registry_and_a_refusal_ends_its_server_for_good(root: Path) -> None:
    persona = Persona(SRIOV, root, SRIOV.devices(NODES), registry=root)
    async with persona, open_channel(root / SRIOV.socket) as channel:
        await until((root / SRIOV.socket).is_socket)
        peer, stub = Peer(persona), registry_rpc.RegistrationStub(channel)
        info = await stub.GetInfo(registry.InfoRequest())
        assert (info.type, info.name) == ("DevicePlugin", SRIOV.resource)
        assert info.endpoint == f"/var/lib/kubelet/plugins_registry/{SRIOV.socket}"
        assert await peer.health(1) == ["HHHH"]
        await stub.NotifyRegistrationStatus(registry.RegistrationStatus(plugin_registered=True))
        assert persona.registrations == [Outcome.ACCEPTED]
        await stub.NotifyRegistrationStatus(registry.RegistrationStatus(error="no"))
        await until(lambda: peer.ended and not (root / SRIOV.socket).exists())
        assert persona.exited is None
        await peer.close()


async def test_intel_fails_a_pre_start_that_it_has_not_announced(kubelet: KubeletSide) -> None:
    async with met(INTEL, kubelet) as (persona, peer):
        with pytest.raises(aio.AioRpcError, match="should not be called"):
            await peer.stub.PreStartContainer(pb.PreStartContainerRequest(devices_ids=["card0-0"]))
        persona.service.options.pre_start_required = True
        await peer.stub.PreStartContainer(pb.PreStartContainerRequest(devices_ids=["card0-0"]))


class Process:
    """A persona as a process, whose devices are in a file."""

    def __init__(self, vendor: Vendor, directory: Path) -> None:
        self.vendor = vendor
        self.directory = directory
        self.file = directory / f"{vendor.name}.json"
        self.ids = [one.id for one in vendor.devices(NODES)]
        self.process: asyncio.subprocess.Process

    def write(self, *, unhealthy: int = 0) -> None:
        devices = [{"id": one, "healthy": place >= unhealthy} for place, one in enumerate(self.ids)]
        self.file.write_text(json.dumps(devices))

    async def start(self) -> None:
        self.write()
        arguments = ["--directory", self.directory, "--devices", self.file, "--pace", "0.1"]
        self.process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "personas", self.vendor.name, *arguments),
            env={**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])},
            stdout=asyncio.subprocess.PIPE,
        )

    async def events(self) -> list[dict[str, object]]:
        """Return what it has told, once it has ended."""
        output, _ = await self.process.communicate()
        return [json.loads(line) for line in output.splitlines()]


@pytest.mark.parametrize(("vendor", "code"), [(NVIDIA, 0), (INTEL, -15)])
async def test_a_process_takes_signals(root: Path, kubelet: KubeletSide, vendor: Vendor, code: int) -> None:
    one = Process(vendor, root)
    await one.start()
    await until(lambda: kubelet.accepted and kubelet.last.lists and kubelet.last.lists[-1] == one.ids)
    lists = len(kubelet.last.lists)
    one.write(unhealthy=2)
    one.process.send_signal(signal.SIGHUP)
    await until(lambda: len(kubelet.last.lists) >= lists + (2 if vendor is NVIDIA else 1))
    one.process.terminate()
    events = await one.events()
    assert events[0] == {"event": "GetDevicePluginOptions", "request": {}}
    assert {"event": "Register", "outcome": "accepted", "endpoint": vendor.socket} in events
    assert one.process.returncode == code


async def test_a_process_crashes_with_the_vendors_code(root: Path) -> None:
    one = Process(SRIOV, root)
    await one.start()
    events = await one.events()
    assert events[-1] == {"event": "exit", "code": 2, "reason": "no kubelet"}
    assert one.process.returncode == 2
    assert (root / SRIOV.socket).is_socket()
