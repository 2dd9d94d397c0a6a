"""Following a remedy of ``doctor`` removes its finding, and causes no other one of that level or worse."""

from __future__ import annotations

from pathlib import Path

import pytest
from described_node import assert_remedied, described_node
from effort import sample
from waiting import until
from yaml_text import read_yaml

CASES = read_yaml((Path(__file__).parents[2] / "cases/remedies/applied.yaml").read_text())["cases"]


@pytest.mark.parametrize("case", sample(CASES), ids=lambda case: case["finding"].replace(" ", ":"))
async def test_each_remedy_removes_the_finding_and_adds_none(root, case):
    async with described_node(root, case["node"]) as node:

        async def with_finding():
            found = await node.warnings()
            return case["finding"] in found and found

        before = await until(with_finding, case["finding"])
    for words, change in case["remedies"].items():
        async with described_node(root, case["node"], change) as node:
            after = await node.warnings()
        after.pop(case.get("prices", {}).get(words), None)
        assert_remedied(case["finding"], words, before=before, after=after)
