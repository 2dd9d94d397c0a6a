"""The workflows for GitHub, and the copies of the version."""

import re
from pathlib import Path

import yaml
from numaplace import __version__

from hack import version

ROOT = Path(__file__).resolve().parents[2]
GITHUB = ROOT / ".github"


def test_the_workflow_runs_what_ci_runs_and_kind() -> None:
    jobs = yaml.safe_load((GITHUB / "workflows/ci.yml").read_text())["jobs"]
    commands = [step.get("run", "") for job in jobs.values() for step in job["steps"]]
    run = {target for command in commands for target in command.partition(".ci/run ")[2].split()}
    default = re.search(r"set -- (.*)$", (ROOT / ".ci/run").read_text(), re.MULTILINE)
    assert default
    assert run == {*default[1].split(), "e2e-kind", "tutorial"}


def test_the_weekly_lanes_are_targets() -> None:
    lanes = yaml.safe_load((GITHUB / "workflows/weekly.yml").read_text())["jobs"]["lane"]["strategy"][
        "matrix"
    ]
    targets = re.findall(r"^([\w-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)
    assert set(lanes["lane"]) <= set(targets)


def test_a_new_version_reaches_each_of_its_copies() -> None:
    old = re.compile(rf"(numaplace:|[Vv]ersion(: |__ = .)|VERSION=){re.escape(__version__)}")
    changed = version.texts("98.7.6")
    documents = {file: file.read_text() for file in (ROOT / "README.md", *ROOT.glob("docs/**/*.*[dl]"))}
    assert [file for file, text in (documents | changed).items() if old.search(text)] == []
    assert [file for file, text in changed.items() if "98.7.6" not in text] == []
