"""Turns: how long a binding waits for the daemon, and how long the kubelet waits for Allocate.

A large machine, on an emulated kubelet with the policy ``single-numa-node``; daemon and kubelet are processes
of their own. Replicas arrive in small bursts, and each is announced with ``POST /turn``. A burst's first turn
includes a List, the plan, the new device lists and their confirmation. An Allocate call includes the delivery
of the next pod's topology.

The reference is a bare List of the same kubelet, plus an Allocate at a server that returns a constant; it is
taken before each burst.
"""

import asyncio
import contextlib
import json
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import count, product
from pathlib import Path
from random import Random
from typing import Any

from aiohttp import ClientSession
from grpc import aio
from numaplace.adapters.kubelet.api.deviceplugin_pb2 import AllocateRequest
from numaplace.adapters.kubelet.api.deviceplugin_pb2_grpc import DevicePluginStub
from numaplace.adapters.kubelet.api.podresources_pb2 import ListPodResourcesRequest
from numaplace.adapters.kubelet.api.podresources_pb2_grpc import PodResourcesListerStub
from numaplace.adapters.kubelet.channel import unix_target
from numaplace.adapters.kubelet.constants import CHECKPOINT
from numaplace.core.model.names import CPU, MEMORY, ResourceName
from numaplace.core.model.topology import NumaTopology
from numaplace.core.topology_manager.options import PolicyName
from numaplace.demo.emulator import ContainerSpec, EmulatedNode, KubeletEmulator, PodSpec

from bench.parts import KUBELET_DIAL_OPTIONS, Child, Daemon
from bench.stats import Row, middle_round
from e2e.harness.ports import free_ports
from tests.doubles.host import FakeHost

NODES, RESOURCES, DEVICES_PER_NODE, CPUS_PER_NODE = 8, 6, 8, 16
KEPT_PODS, REPLICAS = 28, 4
PAUSE_SECONDS = 0.2
"""Between bursts, for the daemon's own rate limit for PodResources: latency is measured, not waiting."""
ROUNDS = 3
START_SECONDS = 60.0
DIFFERENT_REQUESTS = (1, 50)
MAX_RATIOS = {"A burst's first turn": 7.0, "Allocate in a turn": 1.2}

GIB = 1 << 30

Request = Mapping[ResourceName, int]
Announce = Callable[..., Awaitable[Any]]


@dataclass(slots=True)
class _Samples:
    """Milliseconds, each with its reference."""

    ours: list[float] = field(default_factory=list)
    bare: list[float] = field(default_factory=list)

    def add(self, seconds: Sequence[float], reference_ms: float) -> None:
        self.ours += [1000 * one for one in seconds]
        self.bare += [reference_ms] * len(seconds)


def measure_steering(folder: Path, *, calls: int) -> list[Row]:
    """Return p50 and p99 of first turns and of Allocate, in milliseconds, with one request and with many."""
    rows: list[Row] = []
    for requests in DIFFERENT_REQUESTS:
        measured = asyncio.run(_measured(folder / str(requests), _requests(requests), calls=calls))
        kinds = f"{NODES} nodes, {RESOURCES} resources, {requests} request{'s' if requests > 1 else ''}"
        rows += [
            Row(
                f"{name}, {kinds}, beside a bare List and Allocate: p{percent}",
                "ms",
                *middle_round(samples.ours, samples.bare, percent, rounds=ROUNDS),
                max_ratio=max_ratio if percent == 50 else None,
            )
            for (name, max_ratio), samples in zip(MAX_RATIOS.items(), measured, strict=True)
            for percent in (50, 99)
        ]
    return rows


async def _measured(folder: Path, requests: list[Request], *, calls: int) -> tuple[_Samples, _Samples]:
    """Return the times of each burst's first turn and of each Allocate, while pods come and go."""
    turns, allocates = _Samples(), _Samples()
    alive: list[PodSpec] = []
    outcomes: Counter[str] = Counter()
    chance, numbers = Random(1), count(1)
    async with (
        _steered(folder, requests[0]) as (kubelet, announce),
        _reference(folder, kubelet) as reference_ms,
    ):
        while len(allocates.ours) < calls or len(turns.ours) < ROUNDS:
            reference, request = await reference_ms(), chance.choice(requests)
            pods = [_pod(f"p{next(numbers)}", request) for _ in range(REPLICAS)]
            allowed: list[PodSpec] = []
            for pod in pods:
                started = time.perf_counter()
                response = await announce(pod)
                if pod is pods[0]:
                    turns.add([time.perf_counter() - started], reference)
                outcomes["steered" if response["steered"] else response["reason"]] += 1
                allowed += [] if response["verdict"] == "reject" else [pod]
                # After a pod without a plan, the next turn begins only once that pod is admitted.
                if pod is pods[-1] or not response["numaNodes"]:
                    alive += [one for one in allowed if (await kubelet.admit(one)).admitted]
                    allowed = []
            seconds = [one.seconds for one in kubelet.calls if one.method == "Allocate"]
            allocates.add(seconds[len(allocates.ours) :], reference)
            # Only older pods go: the daemon would go on expecting a pod that no List has shown.
            while len(alive) > KEPT_PODS:
                await kubelet.remove(alive.pop(chance.randrange(len(alive) - REPLICAS)))
            await asyncio.sleep(PAUSE_SECONDS)
    if outcomes["steered"] < outcomes.total() / 2:
        raise RuntimeError(f"too few pods were steered to measure steering: {dict(outcomes)}")
    return turns, allocates


def _pod(name: str, request: Request) -> PodSpec:
    devices = dict(request)
    cpus, memory = devices.pop(CPU), devices.pop(MEMORY)
    return PodSpec("bench", name, (ContainerSpec("c", devices, cpus, memory),), uid=name)


def _turn_request(pod: PodSpec, *, check: bool) -> dict[str, Any]:
    (container,) = pod.containers
    amounts = {**container.devices, CPU: container.cpus, MEMORY: container.memory_bytes}
    limits = {name: str(amount) for name, amount in amounts.items()}
    manifest = {
        "metadata": {"namespace": pod.namespace, "name": pod.name, "uid": pod.uid},
        "spec": {
            "containers": [{"name": container.name, "resources": {"limits": limits, "requests": limits}}]
        },
    }
    return {"pod": manifest, "check": check}


@contextlib.asynccontextmanager
async def _reference(folder: Path, kubelet: KubeletEmulator) -> AsyncIterator[Callable[[], Awaitable[float]]]:
    """Yield a function that returns the milliseconds of a bare List and a constant Allocate."""
    server = Child("reference", folder)
    try:
        await asyncio.to_thread(server.fact)
        async with (
            aio.insecure_channel(unix_target(kubelet.pod_resources_socket)) as lister,
            aio.insecure_channel(unix_target(folder / "reference.sock"), KUBELET_DIAL_OPTIONS) as constant,
        ):
            pod_resources, plugin = PodResourcesListerStub(lister), DevicePluginStub(constant)

            async def milliseconds() -> float:
                started = time.perf_counter()
                await pod_resources.List(ListPodResourcesRequest())
                await plugin.Allocate(AllocateRequest())
                return 1000 * (time.perf_counter() - started)

            yield milliseconds
    finally:
        await asyncio.to_thread(server.stop)


@contextlib.asynccontextmanager
async def _steered(folder: Path, request: Request) -> AsyncIterator[tuple[KubeletEmulator, Announce]]:
    """Yield a kubelet whose daemon is ready to steer this request, and a function that announces a pod."""
    host, cpus = _host(folder)
    machine = EmulatedNode(
        NumaTopology(tuple(cpus), {node: frozenset(of_node) for node, of_node in cpus.items()}),
        memory_bytes=dict.fromkeys(cpus, 64 * GIB),
        reserved_cpus=frozenset(range(0, NODES * CPUS_PER_NODE, CPUS_PER_NODE)),
        topology_policy=PolicyName.SINGLE_NUMA_NODE,
    )
    kubelet = KubeletEmulator(folder, machine, seed=1)
    kubelet.on_publish = lambda _: _write_checkpoint(kubelet.device_plugins_dir)
    address = f"127.0.0.1:{free_ports(1)[0]}"
    # The daemon distrusts a kubelet's configuration file that is newer than the kubelet.
    config = _config(folder, host, kubelet) | {"http": {"address": address}}
    async with kubelet, ClientSession(f"http://{address}", raise_for_status=True) as session:

        async def announce(pod: PodSpec, *, check: bool = False) -> Any:
            async with session.post("/turn", json=_turn_request(pod, check=check)) as response:
                return await response.json()

        daemon = Daemon(folder, config)
        try:
            async with asyncio.timeout(START_SECONDS):
                for resource in _names():
                    await kubelet.wait_registered(resource, count=NODES * DEVICES_PER_NODE)
                probe = _pod("probe", request)
                while (await announce(probe, check=True))["reason"] not in ("", "nothing-to-gain"):  # noqa: ASYNC110 - another process
                    await asyncio.sleep(0.1)
            yield kubelet, announce
        finally:
            await asyncio.to_thread(daemon.stop)


def _write_checkpoint(directory: Path) -> None:
    """Replace the checkpoint, as a kubelet does after each device list. It is the daemon's receipt."""
    unfinished = directory / ".checkpoint"
    unfinished.write_text(
        json.dumps({"Data": {"PodDeviceEntries": [], "RegisteredDevices": {}}, "Checksum": 1})
    )
    unfinished.replace(directory / CHECKPOINT)


def _names() -> list[ResourceName]:
    return [ResourceName(f"bench.example.com/r{number}") for number in range(RESOURCES)]


def _requests(number: int) -> list[Request]:
    """Return ``number`` different requests: one to three resources, with CPUs and memory."""
    names = _names()
    kinds = product(range(RESOURCES), (1, 2, 3), (1, 2, 4))
    return [
        {**{names[(first + more) % RESOURCES]: 1 for more in range(wide)}, CPU: cpus, MEMORY: cpus * GIB}
        for first, wide, cpus in list(kinds)[:number]
    ]


def _host(folder: Path) -> tuple[FakeHost, Mapping[int, range]]:
    host = FakeHost(folder / "host")
    cpus = {}
    for node in range(NODES):
        cpus[node] = range(node * CPUS_PER_NODE, (node + 1) * CPUS_PER_NODE)
        host.numa_node(node, cpus=f"{cpus[node].start}-{cpus[node].stop - 1}", memory_bytes=64 * GIB)
    return host, cpus


def _config(folder: Path, host: FakeHost, kubelet: KubeletEmulator) -> dict[str, Any]:
    resources = []
    for index, name in enumerate(_names()):
        file = folder / f"r{index}.yaml"
        rows = [
            {"id": f"r{index}-{node}-{number}", "numaNode": node}
            for node in range(NODES)
            for number in range(DEVICES_PER_NODE)
        ]
        file.write_text(json.dumps(rows))
        resources.append({"name": name, "declared": {"file": str(file)}})
    reserved = ",".join(str(cpu) for cpu in range(0, NODES * CPUS_PER_NODE, CPUS_PER_NODE))
    (folder / "kubelet.yaml").write_text(json.dumps(_kubelet(reserved)))
    return {
        "strategy": "least-allocated",
        "resources": resources,
        "gate": {"serviceAccount": "numaplace/gate"},
        "kubelet": {
            "devicePluginDirectory": str(kubelet.device_plugins_dir),
            "podResourcesSocket": str(kubelet.pod_resources_socket),
            "configFile": str(folder / "kubelet.yaml"),
        },
        "host": {
            "sysfs": str(host.roots.sysfs),
            "devfs": str(host.roots.devfs),
            "procfs": str(host.roots.procfs),
        },
    }


def _kubelet(reserved: str) -> dict[str, str]:
    return {
        "kind": "KubeletConfiguration",
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "topologyManagerPolicy": "single-numa-node",
        "cpuManagerPolicy": "static",
        "memoryManagerPolicy": "Static",
        "reservedSystemCPUs": reserved,
    }
