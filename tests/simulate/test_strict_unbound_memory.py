"""Under a strict policy, ``nri.memory: prefer`` rejects no pod that ``false`` admits in the same state."""

import json
import random

import pytest
from effort import part
from numaplace.adapters.host.host import parse_cpulist
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.simulator.document import run_document
from numaplace.simulate.simulator.run import simulate

VF, PAGES = "example.com/vf", "hugepages-1Gi"
STRICT = pytest.mark.parametrize("policy", ["single-numa-node", "restricted"])


def box(cpu, gib, *, pages=0, vfs=1, name="main"):
    return {"name": name, "cpu": cpu, "memory": f"{gib}Gi", VF: vfs} | (
        {PAGES: f"{pages}Gi"} if pages else {}
    )


def played(pods, *, memory="prefer", pages=(8, 8), running=(), **placement):
    node = {
        "numaNodes": [
            {"id": n, "cpus": f"{16 * n}-{16 * n + 15}", "memory": "72Gi", PAGES: f"{pages[n]}Gi"}
            for n in (0, 1)
        ],
        "devices": [{"resource": VF, "numa": n, "count": 4} for n in (0, 1)],
    }
    document = {
        "node": node,
        "placement": {"goal": "spread", "nri": {"mode": "exclusive", "memory": memory}, **placement},
        "running": list(running),
        "steps": [{"create": {"name": f"p{n}", "containers": boxes}} for n, boxes in enumerate(pods)],
    }
    return run_document(simulate(parse_scenario(json.dumps(document), source="scenario")))["steps"]


def homes(step):
    """Return the NUMA nodes of the pod's CPUs and VFs; none for a rejected pod."""
    containers = step["containers"] if step["admitted"] else ()
    of_cpus = {cpu // 16 for one in containers for cpu in parse_cpulist(one["cpus"])}
    return sorted(of_cpus.union(*(one["devices"][VF]["numa"] for one in containers)))


@STRICT
@pytest.mark.parametrize(
    ("pods", "expected"),
    [
        pytest.param([[box(4, 80)]], [[0]], id="more than a NUMA node has"),
        pytest.param([[box(4, 40)]] * 3, [[0], [1], [0]], id="more than is left"),
        pytest.param([[box(4, 1, pages=5)]] * 3, [[0], [1], [0]], id="hugepages"),
    ],
)
def test_only_bound_memory_gets_a_pod_rejected(policy, pods, expected):
    assert list(map(homes, played(pods, policy=policy))) == expected
    assert not played(pods, policy=policy, memory=True)[-1]["admitted"]


@STRICT
def test_memory_still_chooses_the_numa_node(policy):
    """The scores alone would put the third pod beside the second."""
    pods = [[box(12, 8, vfs=2)], [box(2, 40)], [box(2, 40)]]
    assert list(map(homes, played(pods, policy=policy))) == [[0], [1], [0]]


@STRICT
def test_hugepages_stay_local_if_the_other_memory_cannot(policy):
    assert homes(*played([[box(4, 80, pages=4)]], policy=policy, pages=(0, 8))) == [1]


def test_cpus_are_still_a_reason():
    assert not played([[box(20, 80)]], policy="single-numa-node")[0]["admitted"]


@pytest.mark.parametrize("seed", range(part(30)))
def test_the_first_rejected_pod_is_rejected_without_counted_memory_too(seed):
    draw = random.Random(seed)
    settings = {"policy": draw.choice(["single-numa-node", "restricted"])}
    settings["scope"] = draw.choice(["container", "pod"])
    # These sizes fit the node together, so the kubelet's own check of the sums passes.
    sizes = [(gib, 0) for gib in draw.choice([(35, 35, 35), (70, 30)])] + [(1, 5)] * 3 + [(1, 0)] * 4
    draw.shuffle(sizes)
    pods = []
    while sizes:
        some = [sizes.pop() for _ in range(min(len(sizes), draw.randint(1, 2)))]
        pods.append(
            [box(draw.randint(1, 6), gib, pages=pages, name=f"c{n}") for n, (gib, pages) in enumerate(some)]
        )
    steps = played(pods, **settings)
    rejected = next(n for n, step in enumerate(steps) if not step["admitted"])
    running = [
        {
            "name": f"old{n}",
            "containers": pods[n],
            "holds": [
                {"container": one["name"], "cpus": one["cpus"], "devices": {VF: one["devices"][VF]["ids"]}}
                for one in step["containers"]
            ],
        }
        for n, step in enumerate(steps[:rejected])
    ]
    assert not played([pods[rejected]], memory=False, running=running, **settings)[-1]["admitted"]


@pytest.mark.parametrize(("memory", "expected"), [("prefer", [[0], [0], [1]]), (True, [[0], [1], [0, 1]])])
def test_only_bound_memory_leaves_a_reserve_beside_pods_that_fill_a_numa_node(memory, expected):
    pods = [[box(4, 32, vfs=2)], [box(4, 32, vfs=2)], [box(8, 56, vfs=4)]]
    assert list(map(homes, played(pods, memory=memory, goal="pack"))) == expected
