"""Mode exclusive on a runtime that loses a starting container's updates, without a second connection."""

import random
from contextlib import AsyncExitStack

import pytest
from daemon_site import pod, until
from doubles.runtime_connection import Behaviour
from effort import part
from nri_site import page
from numaplace.adapters.nri.values import Container
from older_runtime import ALL, admit, begin_start, cpus, older_node, size


@pytest.fixture
async def node(root):
    async with older_node(root) as found:
        yield found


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


async def test_a_container_keeps_avoiding_exclusive_cpus_until_it_has_started(node):
    """It would get the crashed container's CPUs in its spec, and miss their removal during its start."""
    async with node.serving("exclusive"):
        router, logger = await admit(node, "router", 3), await admit(node, "logger")
        shared = await node.runtime.create_container(
            Container("shared", logger.id, "main", resources=size(0))
        )
        await node.runtime.stop_container((await node.start(router, "main", size(3))).id)
        async with node.runtime.starting(shared.id):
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
