"""The list of tests that a plain ``make test`` leaves out."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
LINES = (ROOT / "tests/slow.txt").read_text().splitlines()
SLOW = [Path(line) for line in LINES if line and not line.startswith("#")]


def test_each_listed_path_exists():
    """pytest accepts a missing path, so a renamed file would return to ``make test`` unnoticed."""
    assert [path for path in SLOW if not (ROOT / path).exists()] == []
