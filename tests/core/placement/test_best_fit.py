"""Packing keeps large NUMA nodes and NVLink bridges free, behind NVIDIA's plugin."""

import pytest
from layout_nodes import LetterNode
from numaplace.core.model.names import Strategy
from numaplace.simulate.scenario.load import load_scenario
from numaplace.simulate.scenario.records import Create
from numaplace.simulate.simulator.run import Simulator

from study.layout_node import Layout
from study.play import pod_of

PAIRS = "ab cd ef gh"


@pytest.mark.parametrize(
    ("numa_nodes", "bridges", "free", "size", "expected"),
    [
        pytest.param("abcd ef", "", None, 1, "e", id="the smaller NUMA node"),
        pytest.param("ab cdef", "", None, 1, "a", id="its mirror"),
        pytest.param("abcd ef", "ab cd ef", None, 2, "ef", id="the smaller one with bridges"),
        pytest.param("abcdef g hij", "", None, 3, "hij", id="the smallest that suffices"),
        pytest.param("abcd ef", "", "cdf", 1, "f", id="both half full"),
        pytest.param("abcd ef", "", "bcdef", 1, "e", id="the fit before the score"),
        pytest.param("ab cdef", "", "abef", 1, "e", id="the score between equal fits"),
        pytest.param("abcd efgh", PAIRS, "abeg", 1, "e", id="links break a tie"),
        pytest.param("abcd efgh", PAIRS, "abefg", 1, "a", id="the score before links within NUMA nodes"),
        pytest.param("a b c d", "ab cd", "abd", 1, "d", id="bridges join NUMA nodes"),
        pytest.param("abcd efgh", "ae bf cg dh", "bcdefgh", 1, "e", id="such bridges before the score"),
        pytest.param("a b c d e f", "ab cd ef", "abcdf", 3, "abf", id="the odd GPU breaks no pair"),
        pytest.param("ab cd ef gh", "abcd efgh", "abcdgh", 2, "gh", id="a bridge of four stays whole"),
        pytest.param("abcdefgh", "abcd efgh", "abcdfgh", 3, "fgh", id="the same within a NUMA node"),
        pytest.param("abcdefgh", PAIRS, "acefgh", 4, "efgh", id="two pairs"),
    ],
)
def test_the_gpus_of_a_packed_pod(numa_nodes, bridges, free, size, expected):
    assert LetterNode(Layout(numa_nodes, bridges), free).admit(size) == expected


def test_the_reason_is_neither_the_score_nor_the_lowest_id():
    node = LetterNode(Layout("abcd ef"))
    node.admit(1)
    assert node.last.rule == "best-fit"


@pytest.mark.parametrize("strategy", [Strategy.NONE, Strategy.LEAST_ALLOCATED])
def test_other_strategies_keep_the_lowest_id(strategy):
    assert LetterNode(Layout("abcd ef"), strategy=strategy).admit(1) == "a"


@pytest.mark.parametrize(
    ("resource", "settings", "first", "expected"),
    [
        ("nvidia.com/gpu", "placement: {goal: pack}", 3, (1,)),
        ("nvidia.com/gpu", "placement: {goal: pack, weights: {nvidia.com/gpu: 5}}", 3, (0,)),
        ("example.com/vf", "placement: {goal: pack}", 3, (0,)),
        ("example.com/vf", "placement: {goal: pack}", 1, (1,)),
        ("nvidia.com/gpu", "placement: {goal: pack}\nkubelet: {topologyManagerPolicy: best-effort}", 1, (0,)),
    ],
)
def test_where_the_score_or_the_lowest_id_stays(tmp_path, resource, settings, first, expected):
    file = tmp_path / "scenario.yaml"
    file.write_text(f"""
node:
  numaNodes: [{{id: 0, cpus: 0-7, memory: 8Gi}}, {{id: 1, cpus: 8-15, memory: 8Gi}}]
  devices: [{{resource: {resource}, numa: 0, count: 6}}, {{resource: {resource}, numa: 1, count: 2}}]
{settings}
""")
    simulator = Simulator(load_scenario(file))
    for number, size in enumerate((first, 1)):
        created = simulator.play(Create(pod_of(number, {resource: size})), number=number)
    (device,) = created.containers[0].devices[resource].ids
    assert simulator.node.nodes_of(resource, device) == expected
