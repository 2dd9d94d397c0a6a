"""docs/steering.md: each story's scenario has its documented settings, and needs them for its result."""

import io
import json
import re
from typing import Any

import pytest
import yaml
from doc_commands import commands
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.simulator.document import run_document
from numaplace.simulate.simulator.run import simulate
from stories_page import BOOT_RULE, INSTALL, KUBELET, NRI_VALUES, PAGE, POLICIES, STORIES, yaml_block

VF = "intel.com/sriov_dpdk"
NODE = {
    "numaNodes": [
        {"id": n, "cpus": f"{32 * n}-{32 * n + 31}", "memory": "64Gi", "hugepages-1Gi": "8Gi"} for n in (0, 1)
    ],
    "devices": [{"resource": VF, "numa": n, "count": 4} for n in (0, 1)],
}


def homes(*documents: Any) -> list[list[int]]:
    """Return the NUMA nodes of each pod's CPUs; none for a rejected pod. The NUMA nodes are equally large."""
    each = int(documents[0]["node"]["numaNodes"][1]["cpus"].partition("-")[0])
    steps = run_document(simulate(parse_scenario(yaml.safe_dump_all(documents), source="story")))["steps"]
    cpus = (" ".join(one["cpus"] for one in step["containers"]) for step in steps if "pod" in step)
    return [sorted({int(cpu) // each for cpu in re.findall(r"\d+", ranges)}) for ranges in cpus]


@pytest.mark.parametrize(
    ("number", "expected", "alone"),
    [
        (1, [[0], [1], [2], [3], [4], [5]], [[0]] * 6),
        (2, [[1], [0]], [[0], []]),
        (3, [[0], [1], [2], [3]], [[0]] * 4),
        (4, [[1]], [[0]]),
        (5, [[1]], [[0]]),
    ],
)
def test_a_story(number: int, expected: list[list[int]], alone: list[list[int]]) -> None:
    story = STORIES[number]
    scenario, *manifests = yaml.safe_load_all(story.scenario.read_text())
    assert {"weights": ""} | scenario["placement"] == {"goal": story.goal, "weights": story.weights}
    assert [scenario["kubelet"][key] for key in POLICIES] == [KUBELET[key] for key in POLICIES]
    assert homes(scenario, *manifests) == expected
    assert homes(scenario | {"placement": {"goal": story.goal, "enforcement": "off"}}, *manifests) == alone


@pytest.mark.parametrize(("number", "weights"), [(4, ""), (5, ""), (5, "cpu=0,memory=0")])
def test_fewer_weights_miss_the_story(number: int, weights: str) -> None:
    scenario = yaml.safe_load(STORIES[number].scenario.read_text())
    scenario["placement"]["weights"] = weights
    assert homes(scenario) == [[0]]


@pytest.mark.parametrize(
    ("number", "scores"),
    [(4, "pack: NUMA 1 scores 66, NUMA 0 scores 31"), (5, "spread: NUMA 1 scores 25, NUMA 0 scores 75")],
)
def test_a_worked_example_gives_the_keps_scores_as_its_only_reason(number: int, scores: str) -> None:
    out = io.StringIO()
    assert main(["simulate", str(STORIES[number].scenario)], Console(out=out, err=io.StringIO(), env={})) == 0
    reasons = [line.strip() for line in out.getvalue().splitlines() if "reason:" in line]
    assert reasons == [f"reason: steered: NUMA 1 instead of NUMA 0 ({scores})"]


def test_openshifts_profile_agrees_with_the_kubelet() -> None:
    profile = yaml_block("kind: PerformanceProfile", INSTALL)
    snippet = json.loads(profile["metadata"]["annotations"]["kubeletconfig.experimental"])
    assert snippet == {"topologyManagerScope": KUBELET["topologyManagerScope"]}
    assert profile["spec"]["numa"]["topologyPolicy"] == KUBELET["topologyManagerPolicy"]


def pod(name: str, *containers: dict[str, Any], init: dict[str, Any] | None = None) -> dict[str, Any]:
    small = {"cpu": 2, "memory": "1Gi"}
    return {
        "name": name,
        "containers": [{"name": f"c{n}", **small, **one} for n, one in enumerate(containers)],
        "initContainers": [{"name": "init", **small, **init}] if init else [],
    }


def test_nri_spreads_whole_pods_and_starts_a_larger_one() -> None:
    pods = [pod("a", {VF: 1}, {}), pod("b", {VF: 1}, {}), pod("large", {"cpu": 20}, {"cpu": 20})]
    placement = {"goal": NRI_VALUES["goal"], **NRI_VALUES["config"]}
    steps = [{"create": one} for one in pods]
    assert homes({"node": NODE, "placement": placement, "steps": steps}) == [[0], [1], [0, 1]]


def test_each_boot_deletes_only_the_memory_managers_state() -> None:
    """Without the CPU manager's state, pods would change their NUMA nodes. e2e/guest boots with the rule."""
    assert BOOT_RULE.split() == ["r!", "/var/lib/kubelet/memory_manager_state"]


def test_the_pods_return_from_the_drain_with_the_marker() -> None:
    """In another order they would miss the goal."""
    steps = ("helm install", "label namespace", "drain", "start kubelet", "uncordon")
    shown = list(commands(PAGE))
    positions = [next(n for n, command in enumerate(shown) if step in command) for step in steps]
    assert positions == sorted(positions)
