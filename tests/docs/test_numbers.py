"""The README's figures are those of the study."""

from __future__ import annotations

import re
from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"


def test_gpus_in_the_readme() -> None:
    study = (DOCS / "fragmentation.md").read_text()
    readme = (DOCS.parent / "README.md").read_text()
    for row, name in (
        ("the kubelet alone: random", "kubelet alone (random)"),
        ("NVIDIA's plugin: the best-linked set", "NVIDIA's plugin"),
        ("NVIDIA's plugin behind numaplace, `most-allocated`", "numaplace most-allocated"),
    ):
        found = re.search(rf"^\| {re.escape(name)} \|( \d.*)\|$", study, re.MULTILINE)
        assert found
        cells = [cell.strip().partition(" ")[0] for cell in found[1].split("|")]
        assert f"| {row} | {cells[0]} | {cells[2]} |" in readme
