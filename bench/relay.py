"""What the relay adds to a vendor's device plugin, beside a process that passes bytes on and does no more.

Vendor, relay and bare hop are processes of their own; all calls are made from this one, interleaved call by
call, with the kubelet's dial options.
"""

import contextlib
import gc
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import permutations
from pathlib import Path
from typing import Any

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as rpc

from bench.child import CONTROL_SERVICE
from bench.parts import KUBELET_DIAL_OPTIONS, Child, Daemon, channel
from bench.stats import Row, middle_round
from tests.doubles.host import FakeHost

RESOURCE = "example.com/gpu"
MAX_RATIOS = {50: 1.45, 99: None}
MAX_LIST_RATIOS = {50: 3.0, 99: None}
"""By percentile. A p99 follows the machine's other work: it differs by half between runs of one commit."""
ROUNDS = 5
WARM_UP = 100
ORDERS = tuple(permutations(("direct", "hop", "relay")))
SETTLE_SECONDS = 0.001
"""Before each call: the relay notes a grant after its response, which would delay the next peer's call."""
LIST_CHANGES, LIST_ROUNDS = 1500, 3
"""A round's p99 is its sixth-slowest change. With 100 changes or fewer, one disturbance would decide it."""
PAUSE_SECONDS = 0.03
"""Before each change. The relay gets every other change, and reads at most 20 lists a second of a vendor."""


@dataclass(frozen=True, slots=True)
class _Peers:
    direct: rpc.DevicePluginStub
    hop: rpc.DevicePluginStub
    relay: rpc.DevicePluginStub
    flip: Callable[[int], object]
    kubelet: Child


def measure_relay(folder: Path, *, calls: int) -> Iterator[Row]:
    """Yield p50 and p99 of what is added to Allocate, and the time of a changed list, in milliseconds."""
    with _peers(folder) as peers:
        for _ in range(WARM_UP):
            _added(peers, turn=0)
        samples = [_added(peers, turn=turn) for turn in range(calls)]
        ours, bare = [one[0] for one in samples], [one[1] for one in samples]
        for percent, max_ratio in MAX_RATIOS.items():
            name = f"Allocate through the relay, added to a vendor's, beside a bare hop: p{percent}"
            yield Row(name, "ms", *middle_round(ours, bare, percent, rounds=ROUNDS), max_ratio=max_ratio)
        # What the calls above have left in this process would be searched while a list is waited for.
        gc.collect()
        gc.freeze()
        # This process is the kubelet now. The emulator would read each list too, on the same cores.
        with peers.kubelet.paused():
            changes = _list_changes(peers)
        for percent, max_ratio in MAX_LIST_RATIOS.items():
            what = f"A changed list of 512 devices through the relay, beside a bare hop: p{percent}"
            yield Row(what, "ms", *middle_round(*changes, percent, rounds=LIST_ROUNDS), max_ratio=max_ratio)
        yield Row("The first of them: no device is as in an earlier list", "ms", changes[0][0], changes[1][0])


def _added(peers: _Peers, *, turn: int) -> tuple[float, float]:
    """Return the milliseconds that the relay and the bare hop add to one Allocate."""
    request = pb.AllocateRequest(
        container_requests=[
            pb.ContainerAllocateRequest(devices_ids=[f"GPU-{turn % 512:08x}-0000-0000-0000-000000000000"])
        ]
    )
    stubs = {"direct": peers.direct, "hop": peers.hop, "relay": peers.relay}
    took = {}
    for name in ORDERS[turn % len(ORDERS)]:
        time.sleep(SETTLE_SECONDS)
        started = time.perf_counter()
        stubs[name].Allocate(request)
        took[name] = (time.perf_counter() - started) * 1000
    return took["relay"] - took["direct"], took["hop"] - took["direct"]


def _list_changes(peers: _Peers) -> tuple[list[float], list[float]]:
    """Return the milliseconds from a change to the list at the end of the relay, and of the bare hop.

    Only the one that is timed gets the change: the other would take a core away from it.
    """
    streams: list[Any] = [peers.relay.ListAndWatch(pb.Empty()), peers.hop.ListAndWatch(pb.Empty())]
    for stream in streams:
        next(stream)
    took: tuple[list[float], list[float]] = ([], [])
    for turn in range(2 * LIST_CHANGES):
        time.sleep(PAUSE_SECONDS)
        started = time.perf_counter()
        peers.flip(turn % 2)
        next(streams[turn % 2])
        took[turn % 2].append((time.perf_counter() - started) * 1000)
    for stream in streams:
        stream.cancel()
    return took


@contextlib.contextmanager
def _peers(folder: Path) -> Iterator[_Peers]:
    directory = folder / "np/device-plugins"
    directory.mkdir(parents=True)
    host = FakeHost(folder / "host")
    for node in range(2):
        host.numa_node(node, cpus=f"{node * 32}-{node * 32 + 31}", memory_bytes=128 << 30)
    with contextlib.ExitStack() as stack:
        kubelet = Child("kubelet", folder, RESOURCE)
        stack.callback(kubelet.stop)
        kubelet.fact()
        config = {
            "strategy": "least-allocated",
            "variables": True,
            "resources": [{"name": RESOURCE, "relay": {}}],
            "relay": {"directory": str(directory)},
            "host": {"sysfs": str(host.roots.sysfs)},
        }
        # They end after the daemon: gRPC prints a traceback for a stream that is open at a server's end.
        plugins = stack.enter_context(contextlib.ExitStack())
        daemon = Daemon(folder, config)
        stack.callback(daemon.stop)
        for role in ("vendor", "hop"):
            child = Child(role, folder, *([RESOURCE] if role == "vendor" else []))
            plugins.callback(child.stop)
            child.fact(hint=daemon.log)
        sockets = kubelet.fact(hint=daemon.log)["sockets"]
        assert isinstance(sockets, dict)

        def opened(path: Path) -> Any:
            return stack.enter_context(channel(path, KUBELET_DIAL_OPTIONS))

        vendor = opened(directory / "vendor.sock")
        flip = vendor.unary_unary(f"/{CONTROL_SERVICE}/Flip")
        yield _Peers(
            rpc.DevicePluginStub(vendor),
            rpc.DevicePluginStub(opened(folder / "hop.sock")),
            rpc.DevicePluginStub(opened(Path(sockets[RESOURCE]))),
            lambda stream: flip(bytes([stream])),
            kubelet,
        )
