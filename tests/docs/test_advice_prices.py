"""Each message that advises a change of a kubelet's policy or a pod's resources names the price or the steps.

This reads the texts of all commands and Events. ``test_doctor_remedies`` applies the changes of ``doctor``.
"""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = ROOT / "plugin/numaplace"
POLICY = r"(Manager(Policy|Scope)| polic(y|ies)\b)"
STEPS = r"KUBELET_STEPS|MANY_NUMA_NODES_PAGE|POLICY_NONE|sets_kubelet=True|docs/(kubelet.md|nri.md#move-)"
MARKER_PRICE = r"MARKER_PRICE|docs/production.md#under-an-aligning-policy"
NRI_PRICE = r"EXCLUSIVE_PRICE|docs/nri.md#limits|no exclusive CPUs"
PRICES = {
    rf"\b(set|use|turn off|raise|admitted under)\b[^.;]*{POLICY}": STEPS,
    r"\bset memoryManagerPolicy: Static": r"STATIC_MEMORY_AT_BOOT",
    r"policy works|reserve whole cores": STEPS,
    r"\b(add|give|let pods request)\b[^.;]*(\{MARKER\}|numaplace.io/numa)": MARKER_PRICE,
    r"(inject-marker|INJECT_LABEL\})=true": MARKER_PRICE,
    r"\b(set|get)\b[^;]*nri.mode(:| to) (exclusive|follow)": NRI_PRICE,
    r"\bset cpuCFSQuota": r"no CPU limit",
    r"\bgive the init container": r"_INIT_PRICE",
    r"claim with a constraint": r"stays Pending",
    r"\b(recreates?|restart|delete|evict) (the|these|those|this|its) pods?\b": r"DELETION_PRICE",
}
"""The words that advise a change, and the words or constants that name its price."""

WITHOUT_PRICE = {
    "core/steering/remedies.py:marker_remedy": "doctor and simulate append MARKER_PRICE",
    "simulate/simulator/unmarked.py:_remedy": "marker_notes appends MARKER_PRICE",
    "simulate/live/kubelet.py:kubelet_sections": "it changes only a scenario file",
    "simulate/scenario/manifests.py:parse_manifests": "the namespace's label adds the marker anyway",
    "core/explain/split.py:": "the Event appends DELETION_PRICE if the pod does not come back",
    "core/explain/split.py:split_text": "the same",
    "doctor/checks/nri.py:": "_degraded and _split append DELETION_PRICE",
    "cli/fleet/report.py:": "the table marks the pods that do not come back",
    "doctor/checks/turns.py:_denied": "these pods are Pending, and have done no work",
    "simulate/simulator/managers.py:managers_for": "it changes only a scenario file",
}


def lacks_price(text, context):
    return any(
        re.search(change, text, re.IGNORECASE) and not re.search(price, context)
        for change, price in PRICES.items()
    )


def unpriced(node, function=None, context=None):
    """Yield the function's name and the text of each advice whose statement names no price.

    The price for a local variable may be anywhere in its function.
    """
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
        return  # A docstring.
    if isinstance(node, ast.JoinedStr | ast.Constant):
        text = str(node.value) if isinstance(node, ast.Constant) else ast.unparse(node)
        if " " in text and lacks_price(text, "") and lacks_price(text, ast.unparse(context)):
            yield function.name if function else "", text
        return
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        function = node
    if isinstance(node, ast.stmt):
        context = function if function and isinstance(node, ast.Assign) else node
    for child in ast.iter_child_nodes(node):
        yield from unpriced(child, function, child if isinstance(node, ast.Dict) else context)


def test_the_messages_name_their_prices():
    found = {
        f"{file.relative_to(PACKAGE)}:{function}": text
        for file in PACKAGE.rglob("*.py")
        for function, text in unpriced(ast.parse(file.read_text()))
    }
    assert {place: text for place, text in found.items() if place not in WITHOUT_PRICE} == {}
    assert WITHOUT_PRICE.keys() <= found.keys()


def test_the_charts_notes_name_their_prices():
    paragraphs = (ROOT / "charts/numaplace/templates/NOTES.txt").read_text().split("\n\n")
    assert [text for text in paragraphs if lacks_price(text, text)] == []


@pytest.mark.parametrize(
    "source",
    [
        'A = "set memoryManagerPolicy: None"',
        'A = "use a stricter Topology Manager policy"',
        'A = f"Then add {MARKER}: 1 to the limits: docs/gate.md"',
        'A = {1: "set nri.mode: exclusive", 2: EXCLUSIVE_PRICE}',
    ],
)
def test_a_missing_price_is_found(source):
    assert list(unpriced(ast.parse(source)))
