"""``numaplace demo``: the promise of the first page of the README."""

import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from xml.etree import ElementTree

import pytest
from in_memory import short_folder
from numaplace.cli.simulation.demo import _own_command
from numaplace.core.model.names import ResourceName
from numaplace.demo.process import DaemonProcess
from numaplace.demo.run import MAX_TMPDIR_BYTES, logged_decision
from numaplace.demo.story import ARRIVING, SETTINGS, VF

ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="module")
def shown() -> dict[str, Any]:
    """The demo's document, with a TMPDIR that is too long for socket paths."""
    with short_folder() as directory:
        tmpdir = f"{directory}/".ljust(MAX_TMPDIR_BYTES + 1, "x")
        os.mkdir(tmpdir)
        done = subprocess.run(
            [sys.executable, "-m", "numaplace", "demo", "-o", "json"],
            capture_output=True,
            text=True,
            check=True,
            env={**os.environ, "NUMAPLACE_STRATEGY": "bogus", "TMPDIR": tmpdir},
        )
    assert done.stderr == ""
    document: dict[str, Any] = json.loads(done.stdout)
    return document


@pytest.fixture(scope="module")
def runs(shown: dict[str, Any]) -> dict[tuple[Any, str], dict[str, Any]]:
    """Pods by name, by (strategy, weights)."""
    return {
        (run["strategy"], run["weights"]): {one["name"]: one for one in run["pods"]} for run in shown["runs"]
    }


def test_it_ends_with_every_setting_shown(shown: dict[str, Any]) -> None:
    shown_settings = [(run["strategy"], run["weights"]) for run in shown["runs"]]
    assert shown_settings == [(one.strategy, one.weights) for one in SETTINGS]


def test_every_pod_runs_under_every_setting(runs: dict[Any, Any]) -> None:
    assert len(runs) == len(SETTINGS)
    for pods in runs.values():
        assert list(pods) == [pod.name for pod in ARRIVING]
        for pod in pods.values():
            assert {name: len(ids) for name, ids in pod["devices"].items()} == pod["requests"]
            assert pod["why"].keys() == pod["requests"].keys()
            assert pod["numaNodes"]
            assert all(pod["why"].values())


def landed(pods: dict[str, Any]) -> list[list[int]]:
    return [pod["numaNodes"] for pod in pods.values()]


def test_the_same_pods_land_differently(runs: dict[Any, Any]) -> None:
    plain = [landed(runs[strategy, ""]) for strategy in ("none", "most-allocated", "least-allocated")]
    assert plain[0] != plain[1] != plain[2] != plain[0]
    weighted = landed(runs["most-allocated", "intel.com/sriov_vf=10"])
    assert weighted != plain[1], "weights alone change the choice"


def test_packing_keeps_room_for_the_large_pod(runs: dict[Any, Any]) -> None:
    assert runs["most-allocated", ""]["train"]["numaNodes"] == [0]
    assert runs["most-allocated", ""]["train"]["why"]["nvidia.com/gpu"] == (
        "the kubelet offered devices of NUMA 0 only: notebook, encoder, infer, stream fill NUMA 1"
    )
    assert runs["none", ""]["train"]["numaNodes"] == [0, 1]
    assert runs["none", ""]["train"]["why"]["nvidia.com/gpu"] == "only NUMA 0,1 together can hold the request"


def test_gpu_and_vf_share_a_node_but_with_the_kubelet_alone(runs: dict[Any, Any]) -> None:
    for (strategy, _), pods in runs.items():
        assert (len(pods["stream"]["numaNodes"]) == 1) == (strategy is not None)


def test_the_kubelet_alone_gives_no_reason(runs: dict[Any, Any]) -> None:
    reasons = {text for pod in runs[None, ""].values() for text in pod["why"].values()}
    assert reasons == {"the kubelet picks at random"}


@pytest.fixture(scope="module")
def printed() -> str:
    """The default output, in an ASCII locale."""
    env = {**os.environ, "LC_ALL": "C", "PYTHONIOENCODING": "ascii"}
    command = [sys.executable, "-m", "numaplace", "demo"]
    return subprocess.run(command, capture_output=True, text=True, check=True, env=env).stdout


def test_only_requested_resources_are_scored_as_in_an_installation(runs: dict[Any, Any]) -> None:
    """Without pod specs, the GPUs in use on NUMA node 1 would draw the VFs to its empty NIC."""
    assert runs["most-allocated", ""]["firewall"]["why"] == {VF: "pack: NUMA 0 scores 37, NUMA 1 scores 1"}


def test_it_draws_each_goal_and_concludes(printed: str) -> None:
    assert max(map(len, printed.splitlines()[:-1])) <= 100
    assert "REASON" not in printed
    assert printed.split("\n\n")[4].splitlines() == [
        "GOAL           SPLIT PODS     VFS IN USE PER NIC",
        "kubelet alone  stream, train  5 and 1",
        "pack           none           5 and 1",
        "spread         train          4 and 2",
    ]


def test_the_readmes_picture_is_the_demos_drawing(printed: str) -> None:
    svg = ElementTree.parse(ROOT / "docs/images/before-after.svg")
    cells = re.findall(r"\[([A-Z.]+)\]", printed)
    for column, goal in enumerate(("alone", "pack", "spread")):
        pictured = "".join(
            "." if shape.get("class") == "free" else shape.text or ""
            for node in (0, 1)
            for shape in svg.findall(f".//*[@id='{goal}-{node}']/*")
            if shape.get("class") in ("free", "in")
        )
        assert pictured == "".join(cells[column::3]) != ""


def test_its_first_lines_name_the_mechanism(printed: str) -> None:
    first = printed.split("\n\n")[0]
    assert all(word in first for word in ("real", "daemon", "GetPreferredAllocation", "PodResources"))


@pytest.fixture(scope="module")
def verbose(printed: str) -> list[list[str]]:
    """The paragraphs that the last line of the default output prints, in a shell without a PATH."""
    command = ["/bin/sh", "-c", printed.splitlines()[-1]]
    done = subprocess.run(command, capture_output=True, text=True, check=True, cwd="/", env={"PATH": "/none"})
    return [[" ".join(line.split()) for line in one.splitlines()] for one in done.stdout.split("\n\n")]


def test_verbose_begins_with_one_decision(verbose: list[list[str]], runs: dict[Any, Any]) -> None:
    [gpu] = runs["most-allocated", ""]["infer"]["devices"]["nvidia.com/gpu"]
    assert verbose[2] == [
        "One decision: the pod infer under pack (most-allocated)",
        "STEP CONTENT",
        "1. The kubelet calls GetPreferredAllocation for 1 of 6 available nvidia.com/gpu",
        "2. PodResources List in use: 0 of 4 on NUMA 0, 2 of 4 on NUMA 1 (notebook, encoder)",
        "3. The daemon scores NUMA 0 scores 1, NUMA 1 scores 50 (the percentage in use, at least 1)",
        f"4. The daemon responds {gpu}, on NUMA 1",
        "5. PodResources List in use: 0 of 4 on NUMA 0, 3 of 4 on NUMA 1 (notebook, encoder, infer)",
    ]


def test_verbose_adds_the_reasons(verbose: list[list[str]]) -> None:
    [pack] = (lines for lines in verbose if lines[0] == "pack")
    assert "firewall 2 sriov_vf 0 pack: NUMA 0 scores 37, NUMA 1 scores 1" in pack


@pytest.mark.parametrize(
    ("started_as", "command"),
    [
        ("my venv/bin/numaplace", "'/my venv/bin/numaplace'"),
        ("/src/numaplace/__main__.py", f"{shlex.quote(sys.executable)} -m numaplace"),
    ],
)
def test_the_last_line_names_the_program_as_it_was_started(monkeypatch, started_as, command):
    monkeypatch.chdir("/")
    monkeypatch.setattr(sys, "argv", [started_as, "demo"])
    assert _own_command() == command


async def test_the_reason_is_that_of_the_pods_own_devices() -> None:
    """The daemon logs a decision after its answer: the line of the pod before may come late."""
    gpu = ResourceName("nvidia.com/gpu")
    daemon: Any = DaemonProcess(SimpleNamespace())
    for id_, why in (("gpu-7", "another's"), ("gpu-1", "its own")):
        daemon.lines.append({"event": "decision", "resource": gpu, "ids": [id_], "why": why})
    call: Any = SimpleNamespace(resource=gpu, answer=("gpu-1",))
    assert (await logged_decision(call, daemon))["why"] == "its own"
