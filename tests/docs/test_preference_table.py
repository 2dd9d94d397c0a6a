"""The manual's order of preference is the code's."""

from __future__ import annotations

import re
from pathlib import Path

from numaplace.core.placement.preference import Criterion

PAGE = Path(__file__).resolve().parents[2] / "docs/internals/placement.md"


def test_the_table_has_each_criterion_in_its_place() -> None:
    rows = re.findall(r"^\| (\d+) \| ([^|]+) \|", PAGE.read_text(), re.MULTILINE)
    shown = [(int(number), name.upper().replace(" ", "_")) for number, name in rows]
    assert shown == [(criterion.value, criterion.name) for criterion in Criterion]
