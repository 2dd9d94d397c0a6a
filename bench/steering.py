"""Allocate while steering: the next withheld set is computed and delivered before the answer.

A large machine and many declared requests, on an emulated kubelet with the policy ``single-numa-node``;
daemon and kubelet are processes of their own. What is measured is what the kubelet waits for: the List, the
decision, the new lists and their delivery included. The reference is a bare List of the same kubelet, plus
an Allocate at a server that returns a constant; it is taken before each pod.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from itertools import count, product
from pathlib import Path
from random import Random
from typing import Any

from grpc import aio
from numaplace.adapters.kubelet.api.deviceplugin_pb2 import AllocateRequest
from numaplace.adapters.kubelet.api.deviceplugin_pb2_grpc import DevicePluginStub
from numaplace.adapters.kubelet.api.podresources_pb2 import ListPodResourcesRequest
from numaplace.adapters.kubelet.api.podresources_pb2_grpc import PodResourcesListerStub
from numaplace.adapters.kubelet.channel import unix_target
from numaplace.core.model.names import CPU, MEMORY, ResourceName
from numaplace.core.model.topology import NumaTopology
from numaplace.core.topology_manager.options import PolicyName
from numaplace.demo.emulator import ContainerSpec, EmulatedNode, KubeletEmulator, PodSpec

from bench.parts import KUBELET_DIAL_OPTIONS, Child, Daemon
from bench.stats import Row, middle_round
from tests.doubles.host import FakeHost

NODES, RESOURCES, DEVICES_PER_NODE, CPUS_PER_NODE = 8, 6, 8, 16
KEPT_PODS = 30
PODS_PER_SECOND = 15.0
"""Few enough for the daemon's own rate limit for PodResources: latency is measured, not waiting."""
ROUNDS = 3
START_SECONDS = 60.0
MAX_RATIOS = {1: 3.0, 50: 3.75}
"""By the number of declared requests."""

GIB = 1 << 30

Request = Mapping[ResourceName, int]


def measure_steering(folder: Path, *, calls: int) -> list[Row]:
    """Return p50 and p99 of Allocate, in milliseconds, with one request and with many."""
    rows: list[Row] = []
    for requests, max_ratio in MAX_RATIOS.items():
        ours, bare = asyncio.run(_measured(folder / str(requests), _requests(requests), calls=calls))
        kinds = f"{NODES} nodes, {RESOURCES} resources, {requests} request{'s' if requests > 1 else ''}"
        rows += [
            Row(
                f"Allocate while steering, {kinds}, beside a bare List and Allocate: p{percent}",
                "ms",
                *middle_round(ours, bare, percent, rounds=ROUNDS),
                max_ratio=max_ratio if percent == 50 else None,
            )
            for percent in (50, 99)
        ]
    return rows


async def _measured(folder: Path, requests: list[Request], *, calls: int) -> tuple[list[float], list[float]]:
    """Return the milliseconds of each Allocate and of its reference, while pods come and go."""
    ours: list[float] = []
    bare: list[float] = []
    alive: list[PodSpec] = []
    chance, numbers = Random(1), count(1)
    async with _steered(folder, requests) as kubelet, _reference(folder, kubelet) as reference_ms:
        while len(ours) < calls:
            due = time.monotonic() + 1 / PODS_PER_SECOND
            reference = await reference_ms()
            request = dict(chance.choice(requests))
            cpu, memory = request.pop(CPU), request.pop(MEMORY)
            pod = PodSpec("bench", f"p{next(numbers)}", (ContainerSpec("c", request, cpu, memory),))
            if (await kubelet.admit(pod)).admitted:
                alive.append(pod)
            if len(alive) > KEPT_PODS:
                await kubelet.remove(alive.pop(chance.randrange(len(alive))))
            ours = [1000 * one.seconds for one in kubelet.calls if one.method == "Allocate"]
            bare += [reference] * (len(ours) - len(bare))
            await asyncio.sleep(max(0.0, due - time.monotonic()))
    return ours, bare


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
async def _steered(folder: Path, requests: list[Request]) -> AsyncIterator[KubeletEmulator]:
    """Yield a kubelet whose daemon is ready to steer."""
    host, cpus = _host(folder)
    machine = EmulatedNode(
        NumaTopology(tuple(cpus), {node: frozenset(of_node) for node, of_node in cpus.items()}),
        memory_bytes=dict.fromkeys(cpus, 64 * GIB),
        reserved_cpus=frozenset(range(0, NODES * CPUS_PER_NODE, CPUS_PER_NODE)),
        topology_policy=PolicyName.SINGLE_NUMA_NODE,
    )
    kubelet = KubeletEmulator(folder, machine, seed=1)
    # The daemon distrusts a kubelet's configuration file that is newer than the kubelet.
    config = _config(folder, host, kubelet, requests)
    async with kubelet:
        daemon = Daemon(folder, config)
        try:
            async with asyncio.timeout(START_SECONDS):
                while not _steers(daemon):  # noqa: ASYNC110 - the log is a file
                    await asyncio.sleep(0.1)
            for resource in _names():
                await kubelet.wait_registered(resource, count=NODES * DEVICES_PER_NODE)
            yield kubelet
        finally:
            await asyncio.to_thread(daemon.stop)


def _steers(daemon: Daemon) -> bool:
    """Return whether the daemon has no reason to withhold nothing: otherwise steering is not measured."""
    lines = (json.loads(one) for one in daemon.log.read_text().split("\n")[:-1] if one.startswith("{"))
    return any(line["event"] == "steering" and not line["why"] for line in lines)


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


def _config(
    folder: Path, host: FakeHost, kubelet: KubeletEmulator, requests: list[Request]
) -> dict[str, Any]:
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
        "steering": {"mode": "always", "requests": requests, "trustRequests": True},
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
