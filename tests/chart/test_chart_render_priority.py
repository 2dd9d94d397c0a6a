"""No pod of the chart or of the example manifest evicts another, unless the values name such a class."""

from __future__ import annotations

import shutil

import pytest
from chart_tools import CASES, CHART, ROOT, Rendered, helm, render

PACK = {"image": {"repository": "example.com/numaplace"}, "goal": "pack"}
OWN = "numa-np-numaplace"


def classes_of(chart: Rendered) -> list[str | None]:
    workloads = (*chart.of("DaemonSet").values(), *chart.of("Deployment").values())
    return [one["spec"]["template"]["spec"].get("priorityClassName") for one in workloads]


def warnings_of(chart: Rendered) -> str:
    return chart.one("ConfigMap")["metadata"].get("annotations", {}).get("numaplace.io/warnings", "")


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({}, [OWN, OWN]),
        ({"gate": None}, [OWN, OWN]),
        ({"openshift": True}, [OWN, OWN]),
        ({"nodeConfigs": [{"name": "a", "nodeLabel": {"pool": "a"}, "config": {}}]}, [OWN, OWN, OWN]),
        ({"priorityClassName": "mine"}, ["mine", OWN]),
        ({"priorityClassName": "mine", "goal": "observe"}, ["mine"]),
        ({"priorityClassName": "mine", "gate": {"priorityClassName": "other"}}, ["mine", "other"]),
        ({"priorityClassName": "", "gate": {"priorityClassName": ""}}, [None, None]),
        ({"priorityClassName": None}, [None, OWN]),
    ],
    ids=str,
)
def test_the_class_exists_if_a_pod_has_it(values, expected, tmp_path):
    chart = render(PACK | values, tmp_path)
    assert classes_of(chart) == expected
    assert list(chart.of("PriorityClass")) == [OWN] * (OWN in expected)


def test_the_class_is_the_highest_of_users_and_never_preempts(tmp_path):
    """Both fields are immutable, so other values under the same name would fail each upgrade."""
    example = Rendered((ROOT / "docs/examples/daemonset.yaml").read_text())
    for manifests in (render(PACK, tmp_path), example):
        own = manifests.one("PriorityClass")
        assert (own["value"], own["preemptionPolicy"]) == (1_000_000_000, "Never")
        assert set(classes_of(manifests)) == {own["metadata"]["name"]}
        assert "globalDefault" not in own


def test_each_release_has_a_class_of_its_own_with_an_allowed_name():
    given = "--set=goal=pack,image.repository=a.example/b"
    releases = [("a", "one"), ("b", "one"), ("a", "two"), ("a", "system"), ("a", "system-addons")]
    charts = [Rendered(helm("template", name, str(CHART), "-n", space, given)) for name, space in releases]
    names = {name for chart in charts for name in chart.of("PriorityClass")}
    assert names == {name for chart in charts for name in classes_of(chart)}
    assert len(names) == len(releases)
    assert not any(name.startswith("system-") for name in names)


@pytest.mark.parametrize(("goal", "keys"), [("pack", 2), ("observe", 1), ("", 1)])
def test_the_reused_classes_of_0_14_0_are_warned_of(goal, keys, tmp_path):
    reused = shutil.copytree(CHART, tmp_path / "numaplace")
    shutil.copy(CASES.parent / "released/0.14.0/values.yaml", reused)
    line = ("template", "np", str(reused), "-n", "numa", f"--set=goal={goal},image.repository=a.example/b")
    said = warnings_of(Rendered(helm(*line)))
    assert said.count("evicts users' pods") == said.count("priorityClassName") == keys

    mended = Rendered(helm(*line, "--set=priorityClassName=auto,gate.priorityClassName=auto"))
    assert (set(classes_of(mended)), warnings_of(mended)) == (set(mended.of("PriorityClass")), "")
