"""GetPreferredAllocation through real gRPC, interleaved with its reference call by call.

The reference of each sample: a call to a server that decodes the same request and returns a constant, plus a
bare List of the same state, whose reply is decoded by protobuf and dropped. All three calls are made
from this process, with a client of the kubelet's dial options; daemon, reference and kubelet are processes of
their own.
"""

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import cycle, islice, permutations
from pathlib import Path

import yaml
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as rpc

from bench.machine import RESOURCE, Machine, Request, distances_from
from bench.parts import KUBELET_DIAL_OPTIONS, Child, Daemon, PodResources, channel
from bench.stats import Row, middle_round
from tests.doubles.host import FakeHost

CALLS_PER_SECOND = 33.0
"""Below the daemon's own rate limit for PodResources: what is measured is latency, not waiting."""
ROUNDS = 3
PODS_API_RATIO = 1.45
WATCHDOG_RATIO = 1.05


@dataclass(frozen=True, slots=True)
class Setting:
    """A machine, and how many times the reference a decision may take, by percentile."""

    request: Request
    max_ratios: Mapping[int, float]


SETTINGS = (
    Setting(Request(nodes=8, devices_per_node=64, pods=110, devices_per_pod=2), {50: 2.25, 99: 2.5}),
    Setting(Request(nodes=2, devices_per_node=8, pods=10, devices_per_pod=1), {50: 2.0, 99: 2.0}),
)


@dataclass(frozen=True, slots=True)
class Peers:
    """The three servers."""

    daemon: rpc.DevicePluginStub
    reference: rpc.DevicePluginStub
    pod_resources: PodResources


def measure(setting: Setting, folder: Path, *, calls: int, warm_up: int) -> list[Row]:
    """Return p50 and p99 of one setting, in milliseconds."""
    machine = Machine(setting.request)
    with _peers(machine, folder) as peers:
        for _ in range(warm_up):
            _decide(machine, peers, turn=0)
        samples = [_decide(machine, peers, turn=turn) for turn in range(calls)]
    ours, reference = [one[0] * 1000 for one in samples], [one[1] * 1000 for one in samples]
    return [
        Row(
            f"GetPreferredAllocation, {setting.request}: p{percent}",
            "ms",
            *middle_round(ours, reference, percent, rounds=ROUNDS),
            max_ratio=max_ratio,
        )
        for percent, max_ratio in setting.max_ratios.items()
    ]


def measure_pods_api(folder: Path, *, calls: int, warm_up: int) -> list[Row]:
    """Return a decision with the kubelet's Pods API, in milliseconds.

    Each is for a new pod, whose request has to be read among those of all pods. The reference is a daemon
    that receives the reply and does not read it; that of the last row is a daemon without the Pods API.
    """
    folder.mkdir()
    machines = [Machine(SETTINGS[0].request) for _ in range(3)]
    with (
        _peers(machines[0], folder / "with", pods_api=True) as asking,
        _peers(machines[1], folder / "without") as not_asking,
        _peers(machines[2], folder / "unread", pods_api=True, module="bench.unread_pods") as not_reading,
    ):
        peers = (asking, not_asking, not_reading)
        ours, without, unread = _in_turn(machines, peers, calls=calls, warm_up=warm_up)
    rows = [
        Row(
            f"decision with the Pods API, {SETTINGS[0].request} of 8 KiB, beside an unread reply: p{percent}",
            "ms",
            *middle_round(ours, unread, percent, rounds=ROUNDS),
            max_ratio=PODS_API_RATIO if percent == 50 else None,
        )
        for percent in (50, 99)
    ]
    name = "the same, beside a decision without the Pods API: p50"
    return [*rows, Row(name, "ms", *middle_round(ours, without, 50, rounds=ROUNDS))]


def measure_watchdog(folder: Path, *, calls: int, warm_up: int) -> list[Row]:
    """Return a decision in milliseconds, beside a daemon without a watchdog and without heartbeats."""
    folder.mkdir()
    machines = [Machine(SETTINGS[1].request) for _ in range(2)]
    with (
        _peers(machines[0], folder / "with") as watched,
        _peers(machines[1], folder / "without", module="bench.unwatched") as unwatched,
    ):
        ours, without = _in_turn(machines, (watched, unwatched), calls=calls, warm_up=warm_up)
    name = "a decision with the watchdog, beside none: p50"
    return [Row(name, "ms", *middle_round(ours, without, 50, rounds=ROUNDS), max_ratio=WATCHDOG_RATIO)]


def _in_turn(
    machines: Sequence[Machine], peers: Sequence[Peers], *, calls: int, warm_up: int
) -> list[list[float]]:
    """Call the daemons in every order; return the milliseconds of each daemon's decisions."""
    samples: list[list[float]] = [[] for _ in peers]
    for order in islice(cycle(permutations(range(len(peers)))), warm_up + calls):
        due = time.perf_counter() + 1 / CALLS_PER_SECOND
        for one in order:
            samples[one].append(_answer(machines[one], peers[one]) * 1000)
        time.sleep(max(0.0, due - time.perf_counter()))
    return [one[warm_up:] for one in samples]


def _answer(machine: Machine, peers: Peers) -> float:
    """Admit one pod; return the seconds of our answer."""
    machine.step()
    peers.pod_resources.show(machine.listing())
    peers.pod_resources.set_pods(machine.pods())
    request = _request(machine)
    started = time.perf_counter()
    answer = peers.daemon.GetPreferredAllocation(request)
    seconds = time.perf_counter() - started
    _allocate(machine, peers, answer.container_responses[0].deviceIDs)
    return seconds


def _decide(machine: Machine, peers: Peers, *, turn: int) -> tuple[float, float]:
    """Admit one pod; return the seconds of our answer, and of the reference."""
    due = time.perf_counter() + 1 / CALLS_PER_SECOND
    machine.step()
    peers.pod_resources.show(machine.listing())
    request = _request(machine)
    answers: dict[str, pb.PreferredAllocationResponse] = {}
    steps: dict[str, Callable[[], object]] = {
        "constant": lambda: peers.reference.GetPreferredAllocation(request),
        "list": peers.pod_resources.bare_list,
        "daemon": lambda: answers.update(daemon=peers.daemon.GetPreferredAllocation(request)),
    }
    names = list(steps)
    order = [*names[turn % 3 :], *names[: turn % 3]]
    seconds = {name: _timed(steps[name]) for name in order}
    _allocate(machine, peers, answers["daemon"].container_responses[0].deviceIDs)
    time.sleep(max(0.0, due - time.perf_counter()))
    return seconds["daemon"], seconds["constant"] + seconds["list"]


def _request(machine: Machine) -> pb.PreferredAllocationRequest:
    one = pb.ContainerPreferredAllocationRequest(
        available_deviceIDs=machine.offered(), allocation_size=machine.request.devices_per_pod
    )
    return pb.PreferredAllocationRequest(container_requests=[one])


def _allocate(machine: Machine, peers: Peers, ids: Sequence[str]) -> None:
    peers.daemon.Allocate(
        pb.AllocateRequest(container_requests=[pb.ContainerAllocateRequest(devices_ids=ids)])
    )
    machine.give(list(ids))


def _timed(call: Callable[[], object]) -> float:
    started = time.perf_counter()
    call()
    return time.perf_counter() - started


@contextlib.contextmanager
def _peers(
    machine: Machine, folder: Path, *, pods_api: bool = False, module: str = "numaplace"
) -> Iterator[Peers]:
    folder.mkdir()
    with contextlib.ExitStack() as stack:
        kubelet = Child("kubelet", folder, RESOURCE)
        stack.callback(kubelet.stop)
        kubelet.fact()
        bare = PodResources(stack.enter_context(channel(folder / "list.sock")))
        bare.set_allocatable(machine.allocatable())
        bare.show(machine.listing())
        reference = Child("reference", folder)
        stack.callback(reference.stop)
        reference.fact()
        bare.set_pods(machine.pods())
        daemon = Daemon(folder, _config(machine.request, folder), pods_api=pods_api, module=module)
        stack.callback(daemon.stop)
        sockets = kubelet.fact(hint=daemon.log)["sockets"]
        assert isinstance(sockets, dict)

        def plugin(path: Path) -> rpc.DevicePluginStub:
            return rpc.DevicePluginStub(stack.enter_context(channel(path, KUBELET_DIAL_OPTIONS)))

        yield Peers(plugin(Path(sockets[RESOURCE])), plugin(folder / "reference.sock"), bare)


def _config(request: Request, folder: Path) -> dict[str, object]:
    host = FakeHost(folder / "host")
    for node in range(request.nodes):
        host.numa_node(
            node,
            cpus=f"{node * 32}-{node * 32 + 31}",
            memory_bytes=128 << 30,
            distances=distances_from(node, request.nodes),
        )
    devices = folder / "devices.yaml"
    listed = [{"id": device, "numaNode": node} for device, node in request.devices.items()]
    devices.write_text(yaml.safe_dump({"devices": listed}))
    return {
        "strategy": "least-allocated",
        "preferClosestNUMANodes": True,
        "resources": [{"name": RESOURCE, "declared": {"file": str(devices)}}],
        "host": {"sysfs": str(host.roots.sysfs)},
    }
