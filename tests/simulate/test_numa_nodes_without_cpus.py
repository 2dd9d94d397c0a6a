"""Steering leads no pod to a NUMA node without CPUs, such as CXL memory, unless the kubelet alone would."""

import io
import json

import pytest
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.core.model.names import MARKER
from telco_scenarios import ALIGNING, STATIC_MEMORY, VF, printed, result, scenario


def database(gib, name="main"):
    return {"name": name, "cpu": "1500m", "memory": f"{gib}Gi", MARKER: 1}


def with_cxl(pods, *, sockets=2, placement=None, **kubelet):
    """The NUMA nodes with CPUs are followed by two without. Each has 64 GiB."""
    kubelet = ALIGNING | STATIC_MEMORY | kubelet
    document = scenario(pods, placement=placement or {"goal": "spread"}, kubelet=kubelet, pages=[0] * sockets)
    document["node"]["numaNodes"] += [{"id": sockets + n, "memory": "64Gi"} for n in range(2)]
    return document


def homes(directory, document):
    steps = result(directory, document)["steps"]
    return [numa for step in steps for one in step["containers"] for numa in one["affinity"]]


def explained(directory, document, *options):
    file, out = directory / "explained.json", io.StringIO()
    file.write_text(json.dumps(document))
    main(["explain", str(file), *options], Console(out=out, err=out, env={}))
    return out.getvalue()


@pytest.mark.parametrize("policy", ["single-numa-node", "restricted", "best-effort"])
@pytest.mark.parametrize("scope", ["container", "pod"])
def test_databases_are_spread_over_the_sockets(tmp_path, policy, scope):
    document = with_cxl([[database(8)]] * 6, topologyManagerPolicy=policy, topologyManagerScope=scope)
    assert homes(tmp_path, document) == [0, 1, 0, 1, 0, 1]


def test_a_kubelet_with_the_kep_uses_every_numa_node(tmp_path):
    document = with_cxl([[database(8)]] * 4, placement={"goal": "spread", "enforcement": "kubelet"})
    assert homes(tmp_path, document) == [0, 1, 2, 3]


def test_once_the_sockets_are_full_the_kubelet_chooses(tmp_path):
    document = with_cxl([[database(gib)] for gib in (56, 56, 16, 16)])
    assert homes(tmp_path, document) == [0, 1, 2, 2]


def test_pack_does_not_follow_a_pod_that_has_overflowed(tmp_path):
    document = with_cxl([[database(gib)] for gib in (36, 40, 50, 8)], placement={"goal": "pack"})
    assert homes(tmp_path, document) == [0, 1, 2, 1]


def test_a_steered_container_does_not_displace_the_next_one(tmp_path):
    """On NUMA node 1, the small container would leave the large one only CXL memory."""
    document = with_cxl([[database(32)], [database(16), database(56, "large")]])
    assert homes(tmp_path, document) == [0, 0, 1]


def test_steering_by_devices_has_the_same_rule(tmp_path):
    placement = {"strategy": "least-allocated"}
    document = with_cxl([[{"name": "main", VF: 1}]] * 4, placement=placement)
    document["node"]["devices"].append({"resource": VF, "numa": 2, "count": 4})
    assert homes(tmp_path, document) == [0, 1, 0, 1]


@pytest.mark.parametrize("sockets", [1, 2])
def test_the_marker_is_advised_only_with_a_choice_of_sockets(tmp_path, sockets):
    document = with_cxl([[{"name": "main", "cpu": "1500m", "memory": "8Gi"}]], sockets=sockets)
    assert len(result(tmp_path, document)["notes"]) == sockets - 1


@pytest.mark.parametrize("policy", ["single-numa-node", "best-effort"])
def test_simulate_and_explain_give_the_reason(tmp_path, policy):
    document = with_cxl([[database(8)]] * 2, sockets=1, topologyManagerPolicy=policy)
    assert "each choice but NUMA 0 has a NUMA node without CPUs" in printed(tmp_path, document)[0]

    assert explained(tmp_path, document).count("loses: a NUMA node without CPUs") == 2
    masks = json.loads(explained(tmp_path, document, "-ojson"))["decisions"][0]["byStrategy"]["masks"]
    assert [one["numa"] for one in masks if one["lostBy"] == "without-cpus"] == [[1], [2]]


@pytest.mark.parametrize(("enforcement", "notes"), [("gate", 1), ("kubelet", 0)])
def test_explain_says_where_numaplace_departs_from_the_kep(tmp_path, enforcement, notes):
    document = with_cxl([[database(8)]] * 3, placement={"goal": "spread", "enforcement": enforcement})
    note = "Unlike KEP-6007, numaplace steers to no NUMA node without CPUs"
    assert explained(tmp_path, document).count(note) == notes
