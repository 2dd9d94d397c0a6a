"""Reads the files in tests/cases/scenarios. Each has a scenario, and its expected outcome in each variant.

A variant may override parts of ``kubelet``, and replace ``placement`` and ``steps``. ``expect`` has the
expected values for each pod. They refer to the pod's only container, or are listed by container under
``containers``.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from numaplace.config.yamlfile.names import parse_cpu_list
from numaplace.core.model.quantity import parse_quantity
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.scenario.records import Scenario
from yaml_text import read_yaml

FOLDER = Path(__file__).parent.parent / "cases" / "scenarios"
Document = dict[str, Any]


def variants() -> Iterator[Any]:
    """Yield (scenario document, expectations) of every variant of every case file."""
    for file in sorted(FOLDER.glob("*.yaml")):
        case = read_yaml(file.read_text())
        for variant in case["variants"]:
            scenario = dict(case["scenario"])
            scenario["kubelet"] = scenario.get("kubelet", {}) | variant.get("kubelet", {})
            scenario |= {key: variant[key] for key in ("placement", "steps") if key in variant}
            name = f"{case['id']} {variant.get('id', '')}".strip()
            yield pytest.param(scenario, variant["expect"], id=name)


def parse(document: Document) -> Scenario:
    return parse_scenario(json.dumps(document), source="case")


def pinned(document: Document) -> Document:
    """Return the scenario with numaplace doing the work of the kubelet's managers (enforcement ``nri``)."""
    kubelet = document["kubelet"]
    policy = kubelet["topologyManagerPolicy"]
    theirs = {name for name in kubelet if name.startswith(("topologyManager", "cpuManager", "memoryManager"))}
    placement = {
        **document["placement"],
        "enforcement": "nri",
        "policy": "best-effort" if policy == "none" else policy,
        "scope": kubelet.get("topologyManagerScope", "container"),
        "nri": {
            "memory": kubelet.get("memoryManagerPolicy") == "Static",
            "policyOptions": kubelet.get("cpuManagerPolicyOptions", {}),
        },
    }
    left = {name: value for name, value in kubelet.items() if name not in theirs}
    node = {**document["node"]}
    if placement["nri"]["memory"]:
        reserved = {one["numaNode"]: one["limits"]["memory"] for one in left.pop("reservedMemory")}
        node["numaNodes"] = [_leaving_as_much(one, reserved.get(one["id"], 0)) for one in node["numaNodes"]]
    return {**document, "node": node, "kubelet": left, "placement": placement}


def _leaving_as_much(numa_node: Document, reserved: str | int) -> Document:
    """Return the NUMA node with so much memory that numaplace's 95 % equal the kubelet's allocatable."""
    allocatable = int(parse_quantity(str(numa_node["memory"])) - parse_quantity(str(reserved)))
    return {**numa_node, "memory": allocatable * 20 // 19}


def stated(step: Document, expected: Document, *, node: Document) -> Document:
    """Return the parts of a create step's outcome that ``expected`` mentions, in the same form."""
    if "refused" in expected:
        return {"refused": step["reason"] if not step["admitted"] else None}
    if not step["admitted"]:
        return {"refused": step["reason"]}
    containers = {one["name"]: one for one in step["containers"]}
    if "containers" in expected:
        return {
            "containers": {
                name: _of_container(containers[name], one, node)
                for name, one in expected["containers"].items()
            }
        }
    (container,) = containers.values()
    return _of_container(container, expected, node)


def _of_container(container: Document, expected: Document, node: Document) -> Document:
    single = [one["score"] for one in container["candidates"] if len(one["numa"]) == 1]
    values = {
        "numa": container["affinity"],
        "preferred": container["preferred"],
        "structural": container["structural"],
        "rule": container["decidedBy"],
        "scores": single,
        "cpus": container["cpus"],
        "cpu_nodes": _nodes_of_cpus(container["cpus"], node),
        "memory": container["memory"],
        "devices": {name: held["ids"] for name, held in container["devices"].items()},
        "pairs": [" ".join((*pair["ids"], pair["level"])) for pair in container["pairs"]],
        "device_nodes": sorted({one for held in container["devices"].values() for one in held["numa"]}),
    }
    return {key: values[key] for key in expected}


def _nodes_of_cpus(cpus: str, node: Document) -> list[int]:
    mine = parse_cpu_list(cpus)
    return [one["id"] for one in node["numaNodes"] if mine & parse_cpu_list(one.get("cpus", ""))]
