"""A goal on servers with several NUMA nodes per socket, with NVLink bridges, and with AMD's XGMI hives."""

from dataclasses import replace

import pytest
from numaplace.core.explain.room import find_room
from numaplace.core.model.names import Strategy
from numaplace.core.state.view import AlignmentPolicy
from numaplace.core.topology_manager.options import PolicyName
from numaplace.simulate.scenario.records import Enforcement
from numaplace.simulate.simulator.comparison import Setting, with_setting
from numaplace.simulate.simulator.run import Simulator, simulate
from scenario_cases import parse
from servers import XE9680, node_section

NVIDIA, AMD = "nvidia.com/gpu", "amd.com/gpu"
FOUR_TIMES_TWO = ["G G"] * 4
ONE_HIVE, PAIRS = "01234567", "01 23 45 67"
PACK = {"goal": "pack"}


def scenario(numa_nodes, *pods, gpu=NVIDIA, links="", placement=PACK, node=None, init=0, **more):
    """A machine with two sockets. A pod is its number of GPUs, or a request. Each NIC is a rail.

    ``init`` is the number of GPUs of the last pod's init container.
    """
    names = {"G": gpu} | {f"N{number}": f"example.com/rail{number}" for number in range(8)}
    section = node_section(numa_nodes, names, per_socket=len(numa_nodes) // 2)
    section["links"] = [{"resource": gpu, "ids": [f"G{n}" for n in group]} for group in links.split()]
    requests = (pod if isinstance(pod, dict) else {gpu: pod} for pod in pods)
    steps = [
        {"create": {"name": f"p{number}", "containers": [{"name": "main", **request}]}}
        for number, request in enumerate(requests)
    ]
    if init:
        steps[-1]["create"]["initContainers"] = [{"name": "init", gpu: init}]
    return parse({"node": section | (node or {}), "placement": placement, "steps": steps, **more})


def last_gpus(played):
    """Return the numbers of the last pod's GPUs, such as ``45``."""
    container = simulate(played).steps[-1].containers[-1]
    return "".join(sorted(id_[1:] for held in container.devices.values() for id_ in held.ids if "G" in id_))


def with_rails(gpu, rails):
    return {gpu: len(rails)} | {f"example.com/rail{number}": 1 for number in rails}


@pytest.mark.parametrize(
    ("placement", "expected"),
    [
        (PACK, "4567"),
        ({"goal": "spread"}, "4567"),
        (PACK | {"preferClosestNUMANodes": False}, "2345"),
        ({"strategy": "most-allocated"}, "2345"),
    ],
    ids=str,
)
def test_a_goal_keeps_a_pod_on_one_socket(placement, expected):
    assert last_gpus(scenario(FOUR_TIMES_TWO, 2, 4, placement=placement)) == expected


@pytest.mark.parametrize("policy", ["best-effort", "restricted"])
def test_with_nri_the_cpus_are_on_that_socket_too(policy):
    pods = ({NVIDIA: size, "cpu": 3 * size, "memory": "1Gi"} for size in (2, 4))
    played = scenario(
        FOUR_TIMES_TWO, *pods, placement=PACK | {"nri": {"mode": "exclusive"}, "policy": policy}
    )
    assert last_gpus(played) == "4567"
    assert {cpu // 8 for cpu in simulate(played).steps[-1].containers[0].cpus} == {2, 3}


@pytest.mark.parametrize(
    ("options", "expected"), [({}, "2345"), ({"prefer-closest-numa-nodes": "true"}, "4567")]
)
def test_under_an_aligning_policy_only_the_kubelets_option_counts(options, expected):
    kubelet = {"topologyManagerPolicy": "best-effort", "topologyManagerPolicyOptions": options}
    played = scenario(FOUR_TIMES_TWO, 2, 4, placement=PACK | {"attached": []}, kubelet=kubelet)
    assert last_gpus(played) == expected


@pytest.mark.parametrize("distances", [None, [[10 if a == b else 21 for a in range(4)] for b in range(4)]])
def test_missing_or_equal_distances_change_nothing(distances):
    played = scenario(FOUR_TIMES_TWO, 2, 4, node={"distances": distances})
    assert (last_gpus(played), played.notes) == ("2345", ())


@pytest.mark.parametrize("goal", ["pack", "spread"])
@pytest.mark.parametrize("gpu", [NVIDIA, AMD])
def test_a_link_between_sockets_comes_first(goal, gpu):
    assert last_gpus(scenario(["G"] * 4, 2, gpu=gpu, links="02 13", placement={"goal": goal})) == "02"


@pytest.mark.parametrize(
    ("placement", "expected"), [({}, "4567"), ({"preferClosestNUMANodes": False}, "2345")]
)
def test_a_comparison_gives_a_node_without_a_strategy_the_whole_goal(placement, expected):
    pack = Setting(Enforcement.PREFERRED, Strategy.MOST_ALLOCATED)
    assert last_gpus(with_setting(scenario(FOUR_TIMES_TWO, 2, 4, placement=placement), pack)) == expected


@pytest.mark.parametrize(
    ("links", "rails", "expected"),
    [
        pytest.param(ONE_HIVE, "4567", "4567", id="one hive"),
        pytest.param(ONE_HIVE, "123456", "123456", id="on both NUMA nodes"),
        pytest.param("0123 4567", "57", "57", id="a hive on each NUMA node"),
        pytest.param(PAIRS, "567", "567", id="as many links as the plugin's"),
        pytest.param(PAIRS, "56", "45", id="a link comes before the second rail"),
        pytest.param("", "4567", "0123", id="unknown hives"),
        pytest.param("01 12 23 34 45 56 67", "67", "01", id="links that form no hives"),
    ],
)
def test_amds_gpus_follow_their_rails(links, rails, expected):
    assert last_gpus(scenario(XE9680, with_rails(AMD, rails), gpu=AMD, links=links)) == expected


@pytest.mark.parametrize("gpu", [NVIDIA, AMD])
def test_of_equally_linked_gpus_a_pod_gets_those_on_the_fewest_numa_nodes(gpu):
    """The GPUs beside the rails have no link, and that of GPU 3 leads to the other NUMA node."""
    assert last_gpus(scenario(XE9680, with_rails(gpu, "35"), gpu=gpu, links="07 12 34 56")) == "56"


def test_of_nvidias_bridges_a_pod_gets_one_beside_its_rails():
    assert last_gpus(scenario(XE9680, with_rails(NVIDIA, "34"), links=PAIRS)) == "23"


@pytest.mark.parametrize(
    ("numa_nodes", "links", "goal", "pods", "expected"),
    [
        (XE9680, ONE_HIVE, "spread", (2, 2), "45"),
        (XE9680, "02 13 46 57", "pack", (1, 1), "2"),
        (FOUR_TIMES_TWO, ONE_HIVE, "pack", (2, 4), "4567"),
    ],
)
def test_amds_gpus_follow_the_goal(*, numa_nodes, links, goal, pods, expected):
    assert last_gpus(scenario(numa_nodes, *pods, gpu=AMD, links=links, placement={"goal": goal})) == expected


@pytest.mark.parametrize("gpu", [NVIDIA, AMD])
def test_an_init_containers_gpu_is_part_of_the_next_containers_best_set(gpu):
    assert last_gpus(scenario(XE9680, 1, 2, init=1, gpu=gpu, links=PAIRS)) == "23"
    assert last_gpus(scenario(FOUR_TIMES_TWO, 1, 4, init=1, gpu=gpu, links=ONE_HIVE)) == "4567"


def test_a_pod_does_not_span_sockets_to_leave_a_link_between_them_whole():
    layout = ["G G", "G", "G", "G (GN)"]
    assert last_gpus(scenario(layout, with_rails(AMD, "0"), 3, gpu=AMD, links="01 23 45")) == "012"


@pytest.mark.parametrize(("gpus", "room"), [(3, 0b0011), (4, 0)])
def test_no_room_is_promised_where_best_effort_splits_the_gpus_of_an_empty_node(gpus, room):
    node = node_section(["G G N", "G N", "G", "G G"], {"G": NVIDIA, "N": "example.com/vf"})
    view = Simulator(parse({"node": node})).node.view()
    view = replace(view, policy=AlignmentPolicy(PolicyName.BEST_EFFORT))
    assert find_room(view, {NVIDIA: gpus, "example.com/vf": 1}).mask == room


def test_gpus_that_need_more_numa_nodes_than_best_efforts_hint_have_room():
    node = node_section(["G N", "G"] * 2, {"G": NVIDIA, "N": "example.com/vf"})
    view = replace(
        Simulator(parse({"node": node})).node.view(), policy=AlignmentPolicy(PolicyName.BEST_EFFORT)
    )
    assert find_room(view, {NVIDIA: 4, "example.com/vf": 1}).mask
