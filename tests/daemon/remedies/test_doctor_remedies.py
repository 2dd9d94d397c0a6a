"""Following a remedy of ``doctor`` removes its finding, and causes no other one of that level or worse.

A remedy that can harm pods names its price, and comes after the harmless ones. The test infers the harm from
the change that the remedy makes, and from the pods that the changed kubelet rejects.
"""

import re
from pathlib import Path

import pytest
from described_node import assert_remedied, described_node
from effort import sample
from numaplace.core.model.names import MARKER
from numaplace.core.model.prices import MARKER_PRICE
from waiting import until
from yaml_text import read_yaml

CASES = read_yaml((Path(__file__).parents[2] / "cases/remedies/applied.yaml").read_text())["cases"]
# Both pods are larger than a NUMA node.
BYSTANDERS = {"large": {"cpu": 10}, "pair": {"cpu": 5, "others": [{"cpu": 5}]}}


@pytest.mark.parametrize("case", sample(CASES), ids=lambda case: case["finding"].replace(" ", ":"))
async def test_each_remedy_removes_the_finding_and_adds_none(root, case):
    remedies = case["remedies"]
    bystanders = BYSTANDERS if any("kubelet" in change for change in remedies.values()) else {}
    async with described_node(root, case["node"]) as node:

        async def with_finding():
            found = await node.warnings()
            return case["finding"] in found and found

        before = await until(with_finding, case["finding"])
        admitted = await node.admitted_after_drain(bystanders)
    advice = before[case["finding"]]["advice"]
    for words, change in remedies.items():
        async with described_node(root, case["node"], change) as node:
            after = await node.warnings()
            if admitted - await node.admitted_after_drain(bystanders):
                assert re.search("check that .*each pod", advice), f"{words}: a bystander is rejected"
        assert_remedied(case["finding"], words, before=before, after=after)
    assert_priced(case, advice)


def assert_priced(case, advice):
    harmful = ""
    for words in sorted(case["remedies"], key=advice.index):
        patterns = list(prices(case, words))
        for pattern in patterns:
            assert re.search(pattern, advice), f"{words}: the price is missing"
        assert patterns or not harmful, f"{words}: must come before {harmful}"
        harmful = words if patterns else harmful


def prices(case, words):
    """Yield a pattern for each price that the advice must name for this remedy."""
    change, stated = case["remedies"][words], case.get("costs", {}).get(words)
    if stated:
        yield re.escape(stated)
    elif "pods" in change:
        assert all(limits == {MARKER: 1} for limits in change["pods"].values()), f"{words}: add it to costs"
        yield re.escape(MARKER_PRICE)
    if "kubelet" in change:
        yield r"docs/kubelet\.md|docs/nri\.md#move-from-static|see the findings under"
    if "version" in change:
        yield "drain the node"
