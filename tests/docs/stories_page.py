"""The settings that docs/steering.md gives for the stories of KEP-6007. e2e/cluster reads them, too."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any, NamedTuple

import yaml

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


def yaml_block(containing: str) -> dict[str, Any]:
    """Return the page's only YAML block with this text."""
    (text,) = (one for one in re.findall(r"(?s)```yaml\n(.*?)```", PAGE.read_text()) if containing in one)
    return yaml.safe_load(text)


KUBELET = {
    key: value
    for key, value in yaml_block("kind: KubeletConfiguration").items()
    if key not in ("apiVersion", "kind")
}

((BOOT_RULE_FILE, BOOT_RULE),) = re.findall(
    r"(?s)`(/etc/tmpfiles.d/\S+)`.*?```text\n(.*?)```", PAGE.read_text()
)
"""The path and the content of the file that deletes the memory manager's state at boot."""
