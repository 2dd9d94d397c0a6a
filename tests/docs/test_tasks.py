"""Each task page leads from prerequisites through commands and their output to the removal."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from doc_commands import excerpts, shows

ROOT = Path(__file__).resolve().parents[2]
_ROLES = (ROOT / "docs/README.md").read_text()
TASKS = re.findall(r"\]\(([\w-]+\.md)", _ROLES.partition("| Administrator")[2].partition("| Developer")[0])


def test_the_index_has_tasks() -> None:
    assert "install.md" in TASKS


@pytest.mark.parametrize("name", TASKS)
def test_a_task_has_prerequisites_output_and_a_removal(name: str) -> None:
    page = ROOT / "docs" / name
    headings = re.findall(r"^## (.+)$", page.read_text(), re.MULTILINE)
    assert (headings[0], headings[-1]) == ("Before you begin", "Remove")
    assert any(excerpt for _, excerpt in excerpts(page))


@pytest.mark.parametrize("name", TASKS)
def test_a_cluster_test_follows_the_task(name: str) -> None:
    tests = ("test_guide.py", "test_quickstart.py")
    assert any(f'"docs/{name}"' in (ROOT / "e2e/cluster" / test).read_text() for test in tests)


def test_an_excerpt_belongs_to_the_command_before_it(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(
        "```sh\na\nb\n```\nYou should\nsee:\n```text\nout\n```\n```sh\nc\n```\nA file:\n```text\nx\n```\n"
    )
    assert list(excerpts(page)) == [("a", ""), ("b", "out\n"), ("c", "")]


@pytest.mark.parametrize(
    ("excerpt", "expected"),
    [
        ("POD NUMA\n  b 1", True),
        ("a ...\n... 1", True),
        ("b 1\na 0", False),
        ("a 1", False),
        ("POD", False),
        ("a 0\na 0", False),
        ("a .", False),
    ],
)
def test_an_excerpt_has_whole_lines_in_order(excerpt: str, expected: bool) -> None:
    assert shows("POD   NUMA\na     0\nb     1\n", excerpt) is expected
