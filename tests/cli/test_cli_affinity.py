"""``numaplace affinity`` prints the terms that match the fit labels."""

from __future__ import annotations

import io
import json

import pytest
import yaml
from affinity_cases import CASES, expected, manifest
from cli_runner import Runner


@pytest.mark.parametrize("goal", ["pack", "spread"])
@pytest.mark.parametrize("case", CASES, ids=lambda case: case["id"])
def test_the_affinity_of_a_pod(case, goal, tmp_path):
    (tmp_path / "pod.json").write_text(json.dumps(manifest(case)))
    result = Runner()("affinity", "-f", str(tmp_path / "pod.json"), "--goal", goal)
    if affinity := expected(case, goal):
        assert (result.code, yaml.safe_load(result.out)) == (0, {"affinity": affinity})
    else:
        assert (result.code, result.out) == (1, "")
        assert "no pod requests devices" in result.err


def test_workloads_of_standard_input(monkeypatch):
    template = {"spec": manifest(CASES[0])["spec"]}
    job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "j"}, "spec": {"template": template}}
    monkeypatch.setattr("sys.stdin", io.StringIO(yaml.safe_dump_all([job, manifest(CASES[-1])])))
    result = Runner()("affinity", "-f", "-", "-o", "json")
    assert json.loads(result.out)["workloads"] == [
        {"kind": "Job", "name": "j", "affinity": expected(CASES[0], "pack")}
    ]


@pytest.mark.parametrize("text", [None, "kind: Pod\nmetadata: {name: p}\nspec: {containers: 3}"])
def test_bad_input(text, tmp_path):
    if text:
        (tmp_path / "pod.yaml").write_text(text)
    result = Runner()("affinity", "-f", str(tmp_path / "pod.yaml"))
    assert (result.code, result.out) == (2, "")
    assert "the manifest is invalid" in result.err
    assert "pod.yaml" in result.err
