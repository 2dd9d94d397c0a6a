"""The promise of docs/waiting.md, on drawn nodes with gaps between their pods.

Each drawn pod gets a verdict, and is then admitted whatever that says. A pod that the node claims to align
must be aligned. A pod that it would hold must be split now, and aligned once the node is empty.
"""

import json
from dataclasses import replace
from itertools import chain, product
from random import Random

import pytest
from drawn_cases import SHAPES, Case, draw_pod
from drawn_node import drawn_node
from effort import part
from ground_truth import Container, Pod
from guarantee_judge import Judge
from numaplace.adapters.kubelet.plugin import service
from turn_requests import post

SEEDS = 12
MACHINES = ("4+4", "4+4", "unequal", "four-numa-nodes")


def waiting_case(seed):
    """Under ``none``, no CPUs are pinned: the kubelet would ignore the devices, and no wait changes that."""
    random, policy = Random(seed), "none" if seed % 3 == 2 else "best-effort"
    return Case(
        seed,
        machine=random.choice(MACHINES),
        gpus="nvidia",
        gpu_way="attached",
        nic_way="attached",
        misleading=False,
        strategy=random.choice(("most-allocated", "most-allocated", "least-allocated")),
        policy=policy,
        pinned="" if policy == "none" else random.choice(("", "cpus", "cpus", "cpus, memory")),
        marker=random.random() < 0.5,
        scope=random.choice(("container", "container", "pod")),
    )


async def leave_gaps(node, random):
    """Fill the node with pods of one GPU, and delete some on each NUMA node. Return the largest gap."""
    gpus, by_numa = next(iter(node.pools.values())), {}
    for number in range(len(gpus.devices)):
        outcome, _ = await node.create(Pod(f"small-{number}", (Container("main", {gpus.name: 1}),)))
        [id_] = outcome["main"].devices[gpus.name]
        by_numa.setdefault(gpus.devices[id_].numa, []).append(f"small-{number}")
    gaps = [random.sample(pods, random.randint(1, max(len(pods) - 1, 1))) for pods in by_numa.values()]
    await node.delete(*chain(*gaps))
    return max(map(len, gaps))


def drawn_pods(node, random, *, largest_gap):
    """Yield a pod of each shape, and pods that fit only if their first container leaves them the gap."""
    for shape in SHAPES:
        yield draw_pod(random, shape, shape=shape, free=node.free(), free_cpus=node.free_cpus())
    gpus = next(iter(node.pools))
    for role, devices in product(("init", "sidecar"), ({}, {gpus: 1})):
        containers = Container("first", devices, 1, role), Container("main", {gpus: largest_gap}, 2)
        yield Pod(f"tight-{role}-{len(devices)}", containers)


async def alignment_of(node, pod):
    request = {"pod": node._manifest(pod), "waitSeconds": 8, "check": True, "alignmentWait": {"hold": True}}
    response = json.loads((await post(node.relay.served, json.dumps(request).encode()))[1])
    assert (response["verdict"] == "split") == (response["alignment"] == "later"), response
    return response["alignment"]


async def is_split(node, pod):
    """Admit the pod, and delete it again. Return ``None`` if it is rejected."""
    outcome, _ = await node.create(pod)
    if not outcome:
        return None
    await node.delete(pod.name)
    return any(Judge(node.pools, []).is_split(outcome[one.name]) for one in pod.lasting)


@pytest.mark.parametrize("seed", range(part(SEEDS)))
async def test_a_pod_is_held_exactly_if_waiting_aligns_it(root, api, monkeypatch, seed):
    # The daemon would wait for further pods before it exits.
    monkeypatch.setattr(service, "NO_PODS_SECONDS", 0)
    monkeypatch.setattr(service, "QUIET_SECONDS", 0.01)
    case, random, held = waiting_case(seed), Random(f"waiting pods {seed}"), []
    async with drawn_node(case, root, api) as node:
        for pod in drawn_pods(node, random, largest_gap=await leave_gaps(node, random)):
            alignment, split = await alignment_of(node, pod), await is_split(node, pod)
            assert (alignment, split) not in (("now", True), ("later", False)), (case, node.free(), pod)
            if alignment == "later":
                held.append(pod)
        await node.delete(*node.running)
        for pod in held:
            again = replace(pod, name=f"{pod.name}-again")
            assert (await alignment_of(node, again), await is_split(node, again)) == ("now", False), (
                case,
                pod,
            )
