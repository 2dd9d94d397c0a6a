import json
from pathlib import Path
from typing import Any

import pytest
from cli_runner import Runner
from doubles.host import FakeHost
from numaplace.config.load import load_config
from numaplace.config.schema import HostConfig
from numaplace.daemon.resources.sources import source_of
from yaml_text import read_yaml

PORT = "0000:18:00.0"
CASES = read_yaml((Path(__file__).parent.parent / "cases/config/convert.yaml").read_text(encoding="utf-8"))
BY_NODE = """
apiVersion: v1
kind: ConfigMap
data:
  worker-0: '{"resourceList": [{"resourceName": "a", "SelectorObj": null}]}'
  worker-1: '{"resourceList": [{"resourceName": "b", "SelectorObj": null}]}'
"""


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["id"])
def test_a_configuration_of_the_sriov_plugin_becomes_one_of_numaplace(
    case: Any, run: Runner, tmp_path: Path
) -> None:
    file = tmp_path / "sriovdp-config.yaml"
    file.write_text(case["text"])
    result = run("config", "convert", str(file))
    left_out = [f"not converted: {one.replace('FILE', str(file))}" for one in case.get("left_out", [])]
    assert (result.code, result.err.splitlines()) == (1 if left_out else 0, left_out)
    assert read_yaml(result.out) == {"resources": case["resources"]}
    ours = tmp_path / "config.yaml"
    ours.write_text(result.out)
    assert Runner()("config", "check", str(ours)).code == 0
    assert json.loads(Runner()("config", "convert", str(file), "-o", "json").out) == read_yaml(result.out)


@pytest.mark.parametrize(
    "selectors",
    [
        {"pfNames": ["ens1"]},
        {"pfNames": ["ens0", "ens1"]},
        {"rootDevices": [PORT]},
        {"rootDevices": [PORT], "vendors": ["8086"]},
        {"pfNames": ["ens1"], "pciAddresses": [PORT]},
        [{"pfNames": ["ens0#0-3"]}, {"pfNames": ["ens1"]}],
    ],
    ids=str,
)
def test_a_converted_pool_of_vfs_offers_no_port_that_has_none_yet(selectors, run, tmp_path):
    host = FakeHost(tmp_path / "host")
    host.numa_node(0, cpus="0-3", memory_bytes=1 << 30)
    host.default_route("eno1")
    host.pf(PORT, "ens1", numa=0, vfs=0)
    theirs, ours = tmp_path / "theirs.json", tmp_path / "ours.yaml"
    theirs.write_text(json.dumps({"resourceList": [{"resourceName": "vf", "selectors": selectors}]}))
    ours.write_text(run("config", "convert", str(theirs)).out)
    (resource,) = load_config(ours, env={}, flags={}).config.resources
    roots = HostConfig(sysfs=host.roots.sysfs, devfs=host.roots.devfs, procfs=host.roots.procfs)
    scan = source_of(resource, roots).scan()
    assert (scan.devices, [one.id for one in scan.left_out]) == ((), [PORT])


def test_one_of_the_operators_nodes_is_chosen_where_they_differ(tmp_path: Path) -> None:
    file = tmp_path / "device-plugin-config.yaml"
    file.write_text(BY_NODE)
    refused = Runner()("config", "convert", str(file))
    assert refused.code == 2
    assert "select one with --key: worker-0, worker-1" in refused.err
    chosen = Runner()("config", "convert", str(file), "--key", "worker-1", "--resource-prefix", "example.com")
    assert read_yaml(chosen.out)["resources"] == [{"name": "example.com/b", "sriov": {}}]
    absent = Runner()("config", "convert", str(file), "--key", "worker-9")
    assert 'data has no text "worker-9": it has worker-0, worker-1' in absent.err


DESCRIBED = """\
Name:         sriovdp-config
Namespace:    kube-system
Labels:       <none>

Data
====
config.json:
----
{"resourceList": []}
"""


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("strategy: none", "reads it from a ConfigMap, usually sriovdp-config or device-plugin-config"),
        ("kind: ConfigMap\ndata: {}", "data has no configuration"),
        ("data: {a: 'x: 1'}", 'has no list "resourceList"'),
        ("resourceList: 1", "resourceList must be a list, it is one value"),
        ("data: {worker-1: '{\"resourceList\": null}'}", "data.worker-1:1: resourceList is empty"),
        (DESCRIBED, "use kubectl get configmap sriovdp-config -n kube-system -o yaml"),
    ],
)
def test_another_file_is_refused(text: str, why: str, run: Runner, tmp_path: Path) -> None:
    file = tmp_path / "file.yaml"
    file.write_text(text)
    result = run("config", "convert", str(file))
    assert (result.code, result.out) == (2, "")
    assert str(file) in result.err
    assert why in result.err


@pytest.mark.parametrize(
    ("text", "word"),
    [
        ("version: v1\nflags: {migStrategy: none}", "it is a configuration of the NVIDIA device plugin"),
        ("configList: []", "it is a configuration of the RDMA shared device plugin"),
        ("apiVersion: a/v1\nkind: SriovNetworkNodePolicy", "the ConfigMap device-plugin-config"),
        ("---\napiVersion: a/v1\nkind: SriovNetworkNodePolicy\n" * 2, "the ConfigMap device-plugin-config"),
        (
            "{apiVersion: v1, kind: List, items: [{apiVersion: a/v1, kind: SriovNetworkNodePolicy}]}",
            "the ConfigMap device-plugin-config",
        ),
        ("{}\n---\n{}", "usually sriovdp-config"),
    ],
)
def test_the_file_of_another_program_is_named(text: str, word: str, run: Runner, tmp_path: Path) -> None:
    file = tmp_path / "file.yaml"
    file.write_text(text)
    assert word in run("config", "convert", str(file)).err


def test_the_config_map_may_be_one_of_a_list(run: Runner, tmp_path: Path) -> None:
    """As ``kubectl get configmap -o yaml`` prints them."""
    ours, other = BY_NODE.replace("-1", "-0"), "apiVersion: v1\nkind: ConfigMap\ndata: {ca.crt: x}"
    maps = [read_yaml(ours), read_yaml(other)]
    file = tmp_path / "list.yaml"
    file.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": maps}))
    assert read_yaml(run("config", "convert", str(file)).out)["resources"][0]["name"] == "openshift.io/b"
    file.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": [maps[0]] * 2}))
    assert "has several configurations" in Runner()("config", "convert", str(file)).err


def test_a_selector_in_the_wrong_place_selects_nothing(run: Runner, tmp_path: Path) -> None:
    """The plugin's first versions had them there; without them the resource would have every VF."""
    file = tmp_path / "old.json"
    file.write_text('{"resourceList": [{"resourceName": "a", "rootDevices": ["02:00.0"]}]}')
    result = run("config", "convert", str(file))
    assert read_yaml(result.out) == {"resources": []}
    assert "resourceList[0].rootDevices: belongs under selectors" in result.err
