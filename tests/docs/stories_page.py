"""The settings of docs/steering.md and docs/databases.md, and the stories of docs/kep-6007.md."""

import re
from pathlib import Path
from typing import Any, NamedTuple

import yaml
from docs.doc_commands import blocks

PAGE = Path(__file__).resolve().parents[2] / "docs/steering.md"
INSTALL = PAGE.with_name("install.md")
DATABASES = PAGE.with_name("databases.md")
_ROW = r"(?m)^\| (\d): [^|]+ \| `(\w+)` \|(?: `(\S+)`)? \| `numaplace \w+ docs/(\S+)` \|"


class Story(NamedTuple):
    """A row of the table of stories."""

    goal: str
    weights: str
    scenario: Path

    @property
    def values(self) -> dict[str, Any]:
        return {"goal": self.goal, "config": {"weights": self.weights} if self.weights else {}}


STORIES = {
    int(number): Story(goal, weights, PAGE.parent / scenario)
    for number, goal, weights, scenario in re.findall(_ROW, PAGE.with_name("kep-6007.md").read_text())
}


def section(heading: str, page: Path = PAGE) -> str:
    """Return the text below a heading, with its subsections."""
    found = re.search(rf"(?ms)^(#+) {heading}\n(.*?)(?=^(?:##|\1) |\Z)", page.read_text())
    assert found, heading
    return found[2]


def _block(language: str, containing: str, page: Path = PAGE) -> Any:
    (text,) = (text for kind, text in blocks(page) if kind == language and containing in text)
    return yaml.safe_load(text)


def yaml_block(containing: str, page: Path = PAGE) -> dict[str, Any]:
    """Return the page's only YAML block with this text."""
    return _block("yaml", containing, page)


def nri_config(**nri: object) -> dict[str, Any]:
    """Return the daemon's settings for NRI that the values of ``DATABASES`` result in, with further keys."""
    return {"placement": {"scope": "pod"}, "nri": {"mode": "exclusive", "memory": "prefer", **nri}}


NRI_VALUES = yaml_block("nri:", DATABASES)

SHOWN_KUBELET = _block("text", "kind: KubeletConfiguration") | _block("text", "reservedMemory:")
"""The output of ``kubelet-config --pin-memory`` on the page's node."""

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
