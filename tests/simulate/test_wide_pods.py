"""Pods that fill NUMA nodes, under a goal's defaults."""

import json

import pytest
from numaplace.adapters.host.host import parse_cpulist
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.simulator.document import run_document
from numaplace.simulate.simulator.run import simulate

GPU = "nvidia.com/gpu"


def played(pods, placement, *, numa_nodes=2, kubelet=None, **node):
    """Each NUMA node has 32 CPUs, 256Gi and 4 GPUs."""
    node |= {
        "numaNodes": [
            {"id": n, "cpus": f"{32 * n}-{32 * n + 31}", "memory": "256Gi"} for n in range(numa_nodes)
        ],
        "devices": [{"resource": GPU, "numa": n, "count": 4} for n in range(numa_nodes)],
    }
    steps = [
        {"create": {"name": f"p{n}", "containers": [{"name": f"c{i}", **one} for i, one in enumerate(pod)]}}
        for n, pod in enumerate(pods)
    ]
    kubelet = {"reservedSystemCPUs": "0", **(kubelet or {})}
    document = {"node": node, "kubelet": kubelet, "placement": placement, "steps": steps}
    return run_document(simulate(parse_scenario(json.dumps(document), source="scenario")))["steps"]


def box(cpu, gib=8, gpus=0, **more):
    return {"cpu": cpu, "memory": f"{gib}Gi", **({GPU: gpus} if gpus else {}), **more}


def homes(step):
    """Return the NUMA nodes of each container's CPUs and GPUs."""
    return [
        {cpu // 32 for cpu in parse_cpulist(one["cpus"])}.union(*(d["numa"] for d in one["devices"].values()))
        for one in step["containers"]
    ]


@pytest.mark.parametrize("goal", ["pack", "spread"])
@pytest.mark.parametrize(
    "pod",
    [[box(16), box(24, gpus=4)], [box(20), box(20)], [box(8, 160), box(8, 160)], [box(2, 16), box(16, 248)]],
    ids=["beside GPUs", "CPUs", "memory", "a sidecar's memory"],
)
def test_containers_that_fit_only_one_by_one_get_a_numa_node_each(goal, pod):
    (step,) = played([pod], {"goal": goal, "nri": {"mode": "exclusive"}})
    assert sorted(map(sorted, homes(step))) == [[0], [1]]


def test_a_pod_takes_no_further_socket_for_that():
    sockets = {"0": "0-63", "1": "64-127"}
    placement = {"goal": "spread", "nri": {"mode": "exclusive"}}
    *_, step = played(
        [[box(2)], [box(20), box(20)]], placement, numa_nodes=4, cpuTopology={"sockets": sockets}
    )
    assert len({numa // 2 for home in homes(step) for numa in home}) == 1


def test_pods_that_are_sized_to_their_share_of_memory_are_packed():
    marker = {"numaplace.io/numa": 1}
    kubelet = {"cpuManagerPolicy": "static", "topologyManagerPolicy": "single-numa-node"}
    pods = [[box(8, 126, 2, **marker)], [box(8, 126, 2, **marker)], [box(16, 252, 4, **marker)]]
    assert list(map(homes, played(pods, {"goal": "pack"}, kubelet=kubelet))) == [[{0}], [{0}], [{1}]]
