"""Without numaplace, and behind it, the simulator has the user's plugin. e2e/vendors runs the real ones."""

import json
from pathlib import Path

import pytest
import yaml
from numaplace.core.managers.devices import PreferredCall
from numaplace.simulate.plugins.choice import baseline_text, vendors_of
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.simulator.comparison import compare, settings_for
from numaplace.simulate.simulator.run import simulate
from numaplace.util.errors import ScenarioError

NVIDIA, AMD = "nvidia.com/gpu", "amd.com/gpu"
RECORDED = Path(__file__).parents[1] / "cases/simulate_scenario/best_linked.yaml"
FOUR_AND_FOUR = [{"numa": 0, "ids": list("abcd")}, {"numa": 1, "ids": list("efgh")}]
PACK = {"goal": "pack"}


def scenario(resource, devices, sizes=(), *, links=(), placement=None):
    document = {
        "node": {
            "numaNodes": [{"id": node, "cpus": f"{8 * node}-{8 * node + 7}"} for node in range(4)],
            "devices": [{"resource": resource, **entry} for entry in devices],
            "links": [{"resource": resource, "ids": list(ids)} for ids in links],
        },
        "placement": placement,
        "steps": [
            {"create": {"name": f"p{number}", "containers": [{"name": "main", resource: size}]}}
            for number, size in enumerate(sizes)
        ],
    }
    return parse_scenario(json.dumps(document), source="test")


def given(played, seed=None):
    steps = simulate(played, seed=seed).steps
    return [" ".join(held.ids) for step in steps for held in step.containers[0].devices.values()]


def shares(form):
    return [{"numa": card // 2, "ids": [form.format(card, n) for n in range(4)]} for card in range(4)]


def test_the_best_linked_gpus_are_those_of_nvidias_own_code():
    for case in yaml.safe_load(RECORDED.read_text()):
        ids = tuple(f"GPU{number}" for number in range(len(case["nodes"])))
        devices = [{"numa": node, "ids": [id_]} for node, id_ in zip(case["nodes"], ids, strict=True)]
        call = PreferredCall(NVIDIA, ids, tuple(ids[one] for one in case["required"]), case["size"])
        found = vendors_of(scenario(NVIDIA, devices).machine)[NVIDIA](call)
        assert sorted(map(ids.index, found)) == sorted(case["set"]), case


@pytest.mark.parametrize("gpus", [4, 8])
@pytest.mark.parametrize(
    ("resource", "splits"),
    [(NVIDIA, False), (AMD, False), (f"{AMD}-mi300x-spx-nps1", False), ("habana.ai/gaudi", True)],
)
def test_the_baseline_splits_pods_only_if_the_plugin_would(resource, splits, gpus):
    played = scenario(resource, [{"numa": node, "count": gpus} for node in (0, 1)], [gpus, 2, 2])
    (alone,) = compare(played, settings_for(played)[:1], runs=10, seed=0)
    assert bool(alone.measures.split) == splits


@pytest.mark.parametrize("placement", [None, PACK])
@pytest.mark.parametrize("resource", [NVIDIA, AMD])
def test_a_link_outranks_the_numa_node(resource, placement):
    assert given(scenario(resource, FOUR_AND_FOUR, [2], links=["cg"], placement=placement), 1) == ["c g"]


def test_nvidias_plugin_prefers_a_pcie_switch():
    devices = [
        {"numa": 0, "ids": [gpu], "pciPath": [host, "root", "switch", f"port-{gpu}", gpu]}
        for gpu, host in zip("abcd", "xyzy", strict=True)
    ]
    assert given(scenario(NVIDIA, devices, [2])) == ["b d"]


def test_packing_fills_a_stated_bridge():
    played = scenario(NVIDIA, FOUR_AND_FOUR, [1, 1, 2], links=["ac", "bd", "eg", "fh"], placement=PACK)
    assert given(played) == ["a", "c", "b d"]


def test_amds_plugin_follows_the_addresses():
    addresses = [f"0000:{bus}:00.0" for bus in ("c1", "1a", "10", "9f")]
    assert given(scenario(AMD, [{"numa": 0, "ids": addresses}], [1] * 4), 1) == sorted(addresses)


def test_amds_plugin_takes_the_fullest_card_that_holds_the_partitions():
    devices = [
        {
            "numa": 0,
            "pciPath": ["pci0", f"0000:0{card}:00.0"],
            "ids": [f"amdgpu_xcp_{card}{n}" for n in range(4)],
        }
        for card in (1, 2)
    ]
    found = [ids.replace("amdgpu_xcp_", "") for ids in given(scenario(AMD, devices, [2, 3, 1]), 1)]
    assert found == ["10 11", "20 21 22", "23"]


def test_amds_partitions_without_paths_keep_the_scenarios_order():
    ids = ["0000:01:00.0", "amdgpu_xcp_1", "0000:02:00.0", "amdgpu_xcp_9"]
    assert given(scenario(AMD, [{"numa": 0, "ids": ids}], [1] * 4), 1) == ids


def test_amds_gpus_are_spread_although_the_plugin_ignores_the_order():
    played = scenario(AMD, [{"numa": n, "count": 4} for n in (0, 1)], [1, 1], placement={"goal": "spread"})
    assert given(played) == ["gpu-0-0", "gpu-1-0"]


def test_intels_plugin_gives_a_container_different_cards():
    assert given(scenario("gpu.intel.com/xe", shares("card{}-{}"), [2])) == ["card0-0 card1-0"]


@pytest.mark.parametrize("form", ["GPU-{}a::{}", "nvidia{}/vgpu{}"])
@pytest.mark.parametrize(
    ("placement", "numa_nodes"),
    [
        (PACK, 2),
        (PACK | {"attached": []}, 2),
        (PACK | {"enforcement": "nri"}, 2),
        ({"strategy": "most-allocated", "resources": [{"name": NVIDIA, "relay": {}}]}, 2),
        (PACK | {"resources": [{"name": NVIDIA, "relay": {"chooser": "numaplace"}}]}, 1),
        ({"strategy": "most-allocated"}, 1),
    ],
)
def test_time_slices_are_packed_only_where_numaplace_chooses(form, placement, numa_nodes):
    steps = simulate(scenario(NVIDIA, shares(form), [1] * 4, placement=placement)).steps
    assert len({step.containers[0].numa_nodes for step in steps}) == numa_nodes


def test_nvidias_plugin_takes_the_least_busy_card():
    found = given(scenario(NVIDIA, shares("GPU-{}a::{}"), [1] * 8), 1)
    assert [len({id_.partition("::")[0] for id_ in half}) for half in (found[:4], found[4:])] == [4, 4]


def test_a_plugin_without_a_model_is_named():
    assert "not modelled" in baseline_text(scenario(NVIDIA, shares("GPU-{}a-{}")).machine.located)


@pytest.mark.parametrize(("ids", "message"), [("az", 'has no device "z"'), ("aa", "2 to 64 different ids")])
def test_invalid_links_are_rejected(ids, message):
    with pytest.raises(ScenarioError, match=message):
        scenario(NVIDIA, FOUR_AND_FOUR, links=[ids])
