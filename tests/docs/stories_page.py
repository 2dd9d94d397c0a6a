"""The settings that docs/steering.md gives for the stories of KEP-6007. e2e/cluster reads them, too."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any, NamedTuple

import yaml
from docs.doc_commands import blocks

PAGE = Path(__file__).resolve().parents[2] / "docs/steering.md"
_ROW = r"(?m)^\| (\d): [^|]+ \| `(\w+)` \|(?: `(\S+)`)? \| \[\S+\]\((\S+)\) \|$"


class Story(NamedTuple):
    """A row of the page's table."""

    goal: str
    weights: str
    scenario: Path

    @property
    def values(self) -> dict[str, Any]:
        return {"goal": self.goal, "config": {"weights": self.weights} if self.weights else {}}


STORIES = {
    int(number): Story(goal, weights, PAGE.parent / scenario)
    for number, goal, weights, scenario in re.findall(_ROW, PAGE.read_text())
}


def section(heading: str) -> str:
    """Return the text below a heading, with its subsections."""
    found = re.search(rf"(?ms)^(#+) {heading}\n(.*?)(?=^(?:##|\1) |\Z)", PAGE.read_text())
    assert found, heading
    return found[2]


def _block(language: str, containing: str) -> Any:
    (text,) = (text for kind, text in blocks(PAGE) if kind == language and containing in text)
    return yaml.safe_load(text)


def yaml_block(containing: str) -> dict[str, Any]:
    """Return the page's only YAML block with this text."""
    return _block("yaml", containing)


SHOWN_KUBELET = _block("text", "kind: KubeletConfiguration")
"""The output of ``kubelet-config`` on the page's node."""

POLICIES = {key: value for key, value in SHOWN_KUBELET.items() if key.endswith(("Policy", "Scope"))}

KUBELET = POLICIES | {
    "reservedSystemCPUs": "0,32",
    "systemReserved": {"memory": "1948Mi"},
    "reservedMemory": [{"numaNode": numa, "limits": {"memory": "1Gi"}} for numa in (0, 1)],
}
"""The page's policies, with reservations for a test's kubelet whose ``evictionHard`` has 100Mi of memory."""

((_RULE, BOOT_RULE_FILE),) = re.findall(r"(?m)^echo '(.*)' >(/etc/tmpfiles.d/\S+)$", PAGE.read_text())
BOOT_RULE = f"{_RULE}\n"
"""The content of ``BOOT_RULE_FILE``, which deletes the memory manager's state at boot."""
