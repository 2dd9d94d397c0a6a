"""What a kubelet refuses when it starts; ``make e2e`` asks the kubelet's own code the same."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from any_text import any_text
from hypothesis import given
from hypothesis import strategies as st
from numaplace.adapters.kubelet.config.start_up import HostMachine, start_up_refusals, state_problems
from numaplace.core.managers.cpu.topology import CpuDetail, CpuTopology
from numaplace.core.model.names import MEMORY
from numaplace.core.model.topology import NumaTopology
from yaml_text import read_yaml

CASES = read_yaml((Path(__file__).parents[2] / "cases/kubelet/configurations.yaml").read_text())
MACHINE = HostMachine(
    NumaTopology(nodes=(0, 1), cpus={0: frozenset(range(8)), 1: frozenset(range(8, 16))}, distances={}),
    CpuTopology.of({cpu: CpuDetail(cpu // 8, cpu // 8, cpu // 2 * 2, cpu // 8) for cpu in range(16)}),
    {node: {MEMORY: 8 << 30, "hugepages-1Gi": 0, "hugepages-2Mi": 0} for node in (0, 1)},
)


@pytest.mark.parametrize("case", CASES, ids=lambda case: str(case["config"]))
def test_a_kubelet_starts_or_says_which_key_is_wrong(case: Any) -> None:
    found = start_up_refusals(case["config"], replace(MACHINE, minor=case.get("minor", 37)))
    assert [one.key for one in found][:1] == ([case["refused"]] if case["refused"] else [])
    assert all(one.text and one.source for one in found)


@pytest.mark.parametrize(
    ("config", "starts"),
    [
        ({"systemReserved": {"memory": "15Gi"}, "kubeReserved": {"memory": "512Mi"}}, True),
        ({"systemReserved": {"memory": "15Gi"}, "kubeReserved": {"memory": "1Gi"}}, False),
        ({"kubeReserved": {"cpu": "16"}}, True),
        ({"kubeReserved": {"cpu": "16500m"}}, False),
        ({"kubeReserved": {"cpu": "20"}, "reservedSystemCPUs": "0"}, True),
    ],
)
def test_no_more_can_be_kept_back_than_there_is(config: Any, starts: bool) -> None:
    """``cm.validateNodeAllocatable``; the managers alone, which ``make e2e`` asks, do not look at it."""
    found = [one.key for one in start_up_refusals(config, MACHINE)]
    assert found == ([] if starts else ["systemReserved"])


STATE_FILES = read_yaml((Path(__file__).parents[2] / "cases/kubelet/state_files.yaml").read_text())


@pytest.mark.parametrize("case", STATE_FILES, ids=lambda case: case["id"])
def test_a_kubelet_starts_with_its_state_file_or_not(case: Any) -> None:
    manager = "cpu" if "cpu" in case else "memory"
    files = {f"{manager}_manager_state": case[manager].replace(*case.get("edit", ("", ""))).encode()}
    [problem] = state_problems(case["config"], MACHINE, files).values()
    assert case["problem"] in problem if case["problem"] else not problem


@pytest.mark.parametrize(
    ("gate", "rejected_by"),
    [
        ("PerPodPIDLimit", [33, 37]),
        ("PodsAPI", [33]),
        ("AppArmorFields", [33, 37, 38]),
        ("SidecarContainers", [37, 38]),
        ("NodeSwap", [38]),
        ("ContextualLogging", []),
        ("Misspelt", [0, 33, 37, 38]),
    ],
)
def test_gates_are_judged_only_for_known_versions(gate: str, rejected_by: list[int]) -> None:
    config = {"featureGates": {gate: True}}
    minors = (0, 28, 33, 37, 38, 39)
    assert [
        minor for minor in minors if start_up_refusals(config, replace(MACHINE, minor=minor))
    ] == rejected_by


@pytest.mark.parametrize(("gate", "certain"), [("PodsAPI", False), ("AppArmorFields", True), ("Odd", True)])
def test_an_older_kubelet_may_have_a_backported_gate(gate: str, certain: bool) -> None:
    (refusal,) = start_up_refusals({"featureGates": {gate: True}}, replace(MACHINE, minor=33))
    assert refusal.certain is certain


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | any_text(max_size=8),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(any_text(max_size=8), inner, max_size=3),
    max_leaves=6,
)
KEYS = sorted({key for case in CASES for key in case["config"]})


@given(st.dictionaries(st.sampled_from(KEYS), VALUES, max_size=4))
def test_no_value_breaks_the_examination(document: dict[str, Any]) -> None:
    start_up_refusals(document, MACHINE)
