"""A turn knows its pod, so the requests of earlier containers say nothing about it."""

from collections import Counter

from drawn_cases import Case
from drawn_node import drawn_node
from ground_truth import Container, Pod

CASE = Case(
    seed=0,
    machine="equal",
    gpus="nvidia",
    gpu_way="redirected",
    nic_way="redirected",
    misleading=False,
    strategy="most-allocated",
    policy="restricted",
    pinned="cpus",
    marker=True,
    scope="container",
)


async def test_a_steered_bond_gets_even_ports_after_a_pod_whose_vfs_followed_a_gpu(root, api):
    async with drawn_node(CASE, root, api) as node:
        gpus, vfs, _ = node.pools

        async def ports(name, devices):
            outcome, _ = await node.create(Pod(name, (Container("main", devices, 1),)))
            cards = (node.pools[vfs].devices[one].card for one in outcome["main"].devices[vfs])
            return sorted(Counter(cards).values())

        assert await ports("train", {gpus: 1, vfs: 4}) == [1, 3]
        # The daemon learns a pod's requests when the next pod appears.
        await node.create(Pod("next", (Container("main", {gpus: 1}, 1),)))
        await node.delete("train", "next")
        assert await ports("router", {vfs: 4}) == [2, 2]
