"""The workflows and forms for GitHub, and the copies of the version."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest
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


RELEASE = re.compile(r"(?<![\w.:-])0\.\d+\.\d+")
OTHER_PROJECTS = ("Kueue", "KAI", "MetalLB", "scheduler-plugins", "NRI before", "NRI 0.")
"""Their versions look like numaplace's."""


def test_the_manual_tells_no_history_of_releases() -> None:
    """Only the changelog and the page on upgrades name releases. An image's tag does not count."""
    pages = [page for page in (ROOT / "README.md", *ROOT.glob("docs/**/*.md")) if page.name != "upgrade.md"]
    lines = [line for page in pages for line in page.read_text().splitlines() if RELEASE.search(line)]
    assert [line for line in lines if not any(name in line for name in OTHER_PROJECTS)] == []


def test_no_message_names_a_release() -> None:
    """Docstrings may, to say which stored data or older peer some code serves."""
    texts = []
    for file in (*ROOT.glob("plugin/**/*.py"), *ROOT.glob("kubectl-plugin/**/*.py")):
        if RELEASE.search(source := file.read_text()):
            nodes = list(ast.walk(ast.parse(source)))
            docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
            texts += [
                str(one.value) for one in nodes if isinstance(one, ast.Constant) and one not in docstrings
            ]
    assert [text for text in texts if " " in text and RELEASE.search(text)] == []


@pytest.mark.parametrize(
    "form", sorted((GITHUB / "ISSUE_TEMPLATE").glob("*.yml")), ids=lambda path: path.name
)
def test_forms_have_what_github_asks_for(form: Path) -> None:
    document = yaml.safe_load(form.read_text())
    assert document["name"]
    assert document["description"]
    fields = [field for field in document["body"] if field["type"] != "markdown"]
    assert len({field["id"] for field in fields}) == len(fields)
    assert all(field["attributes"]["label"] for field in fields)
