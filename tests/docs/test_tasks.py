"""A cluster test follows each walkthrough, and compares its output with the page's excerpts."""

from pathlib import Path

import pytest
from doc_commands import excerpts, shows

ROOT = Path(__file__).resolve().parents[2]
WALKTHROUGHS = (
    "quickstart.md",
    "kind.md",
    "upgrade.md",
    "gpudirect.md",
    "steering.md",
    "databases.md",
    "dra.md",
)


@pytest.mark.parametrize("name", WALKTHROUGHS)
def test_a_cluster_test_follows_the_walkthrough(name: str) -> None:
    tests = ("test_guide.py", "test_quickstart.py", "test_databases_page.py")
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
