"""Mode exclusive on a runtime that loses a starting container's updates, and takes no unsolicited ones."""

from __future__ import annotations

import random
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest
from daemon_site import MACHINE, VF, build_site, pod, until
from doubles.runtime import FakeRuntime
from doubles.runtime_connection import Behaviour
from effort import part
from nri_site import Node, page
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri.values import Container, Resources, Runtime
from numaplace.demo.emulator import ContainerSpec

ALL = frozenset(range(16))
GIB = 1 << 30
OLDER = Behaviour(Runtime("containerd", "v2.1.9"), request_timeout_seconds=30.0, own_calls=False)


@pytest.fixture
async def node(root):
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    site.resources, site.pods_api = (VF,), True
    runtime = FakeRuntime(root / "nri.sock", OLDER)
    async with site.kubelet, runtime.running():
        yield Node(site, runtime)


def size(cores):
    if not cores:
        return Resources(cpu_shares=2)
    return Resources(int(cores * 1024), int(cores * 100_000), 100_000, GIB)


async def admit(node, name, cores=0, *, vfs=0, init=0):
    first = (ContainerSpec("init", {}, cpus=init, memory_bytes=GIB),) if init else ()
    main = ContainerSpec("main", {VF: vfs} if vfs else {}, cpus=cores, memory_bytes=GIB if cores else 0)
    spec = pod(name, containers=(main,), init_containers=first)
    return node.sandbox(spec, await node.site.kubelet.admit(spec))


async def begin_start(node, stack, sandbox, cores=0):
    """Create the pod's container, which then is starting until the stack is closed."""
    container = Container(f"{sandbox.name}-starting", sandbox.id, "main", resources=size(cores))
    made = await node.runtime.create_container(container)
    await stack.enter_async_context(node.runtime.starting(made.id))
    return made


def cpus(node, container):
    return parse_cpulist(node.now(container).cpus) or ALL


@pytest.mark.parametrize("seed", range(part(12)))
async def test_after_a_burst_the_shared_containers_have_exactly_the_remaining_cpus(node, seed):
    chance = random.Random(seed)
    wanted = [0, 0, 0, *(chance.randint(1, 3) for _ in range(4))]
    strategy = chance.choice(["least-allocated", "most-allocated"])
    memory = chance.choice([False, "prefer", True])
    async with node.serving("exclusive", strategy=strategy, nri={"memory": memory}) as served:
        pods = [
            (await admit(node, f"p{number}", cores, vfs=chance.randint(0, 1) if cores else 0), cores)
            for number, cores in enumerate(wanted)
        ]
        chance.shuffle(pods)
        async with AsyncExitStack() as starts:
            made = [(await begin_start(node, starts, sandbox, cores), cores) for sandbox, cores in pods]
        assert (await page(served))["degraded"] == []
    exclusive = [cpu for one, cores in made if cores for cpu in cpus(node, one)]
    assert len(exclusive) == len(set(exclusive)) == sum(wanted)
    assert {cpus(node, one) for one, cores in made if not cores} == {ALL.difference(exclusive)}


@pytest.mark.parametrize("init", [0.5, 1, 4])
@pytest.mark.parametrize("has_exited", [False, True])
async def test_a_container_that_starts_beside_an_init_container_avoids_the_next_ones_cpus(
    node, init, has_exited
):
    async with node.serving("exclusive"), AsyncExitStack() as starts:
        router, logger = await admit(node, "router", 3, init=init), await admit(node, "logger")
        first = await node.start(router, "init", size(init))
        if has_exited:
            await node.runtime.stop_container(first.id)
        shared = await begin_start(node, starts, logger)
        await node.runtime.stop_container(first.id)
        main = await node.start(router, "main", size(3))
    assert len(cpus(node, main)) == 3
    assert cpus(node, shared).isdisjoint(cpus(node, main))


async def test_a_container_that_starts_beside_a_crashed_one_avoids_its_cpus(node):
    async with node.serving("exclusive"), AsyncExitStack() as starts:
        router = await admit(node, "router", 3)
        await node.runtime.stop_container((await node.start(router, "main", size(3))).id)
        shared = await begin_start(node, starts, await admit(node, "logger"))
        again = await node.start(router, "main", size(3))
    assert cpus(node, shared) == ALL - cpus(node, again) != ALL


async def test_a_pod_that_never_starts_costs_only_new_containers_its_cpus_and_only_while_it_exists(node):
    async with node.serving("exclusive") as served:
        earlier = await node.run("earlier")
        await admit(node, "stuck", 4)
        later = await node.run("later")
        await node.run("third")
        assert (len(cpus(node, earlier)), len(cpus(node, later))) == (16, 12)
        assert (await page(served))["containers"] == []
        await node.site.kubelet.remove(pod("stuck"))
        last = await node.run("last")
    assert cpus(node, later) == cpus(node, last) == ALL


async def test_a_container_gets_the_cpus_that_it_has_avoided_when_their_pod_stops(node):
    async with node.serving("exclusive"):
        router = await admit(node, "router", 4)
        async with AsyncExitStack() as starts:
            shared = await begin_start(node, starts, await admit(node, "logger"))
            main = await node.start(router, "main", size(4))
        await node.runtime.stop_container(main.id)
    assert cpus(node, shared) == ALL


async def test_a_split_reservation_is_not_kept_once_one_numa_node_has_room(node):
    async with node.serving("exclusive", strategy="least-allocated") as served, AsyncExitStack() as starts:
        old = [await node.start(await admit(node, name, 4), "main", size(4)) for name in ("a", "b")]
        router = await admit(node, "router", 6)
        shared = await begin_start(node, starts, await admit(node, "logger"))
        assert len(cpus(node, shared)) == 2
        await node.runtime.stop_container(old[0].id)
        await node.site.kubelet.remove(pod("a"))
        await node.start(router, "main", size(6))
        pinned = {one["pod"]: one["numaNodes"] for one in (await page(served))["containers"]}
    assert len(pinned["router"]) == 1


async def test_a_finished_init_container_gets_no_reservation(node):
    async with node.serving("exclusive"):
        sandbox = await admit(node, "pod", 0.5, init=4)
        await node.runtime.stop_container((await node.start(sandbox, "init", size(4))).id)
        main = await node.start(sandbox, "main", size(0.5))
        assert cpus(node, main) == cpus(node, await node.run("logger")) == ALL


async def test_a_runtime_that_takes_unsolicited_updates_shares_the_cpus_until_their_pod_starts(node):
    node.runtime.behaviour = Behaviour(request_timeout_seconds=30.0)
    async with node.serving("exclusive"):
        router = await admit(node, "router", 4)
        async with AsyncExitStack() as starts:
            shared = await begin_start(node, starts, await admit(node, "logger"))
            main = await node.start(router, "main", size(4))
            assert cpus(node, shared) == ALL
        await until(lambda: cpus(node, shared) == ALL - cpus(node, main))
