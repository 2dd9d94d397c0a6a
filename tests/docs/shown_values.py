"""The Helm values that the manual shows, in YAML blocks and within sentences."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import yaml
from docs.doc_commands import FENCE, blocks
from numaplace.config.settings import settings

ROOT = Path(__file__).resolve().parents[2]
EXAMPLE = ROOT / "docs/examples/values.yaml"

# configuration.md is the reference of the daemon's own file, and simulate.md that of scenarios.
PAGES = [
    ROOT / "README.md",
    *(one for one in sorted(ROOT.glob("docs/*.md")) if one.name not in ("configuration.md", "simulate.md")),
]

_CHART = json.loads((ROOT / "charts/numaplace/values.schema.json").read_text())["properties"]
_DAEMON = {one.key.partition("[]")[0] for one in settings()}
_DAEMON |= {key.partition(".")[0] for key in _DAEMON}
_SPAN = re.compile(r"`([a-zA-Z][\w.]*)(?:: ([^`]+))?`")
_INSTRUCTION = re.compile(r"(?i)\b(set|(install numaplace|upgrade) with)\b")


class Shown(NamedTuple):
    """``text`` is YAML. A dotted key such as ``gate.port: 1`` has become nested."""

    page: str
    text: str

    def __str__(self) -> str:
        return f"{self.page}: {' '.join(self.text.split())[:60]}"


def is_the_charts(key: str) -> bool:
    """Return whether the chart has this dotted key outside ``config``, or the key begins with ``config``."""
    first, _, rest = key.partition(".")
    below = _CHART.get(first, {}).get("properties")
    return first in _CHART and not (rest and below and rest.partition(".")[0] not in below)


def is_only_the_daemons(key: str) -> bool:
    return key in _DAEMON and not is_the_charts(key)


def _keys(document: Any) -> list[str]:
    """Return the dotted keys of the first two levels."""
    return [
        f"{key}.{inner}".rstrip(".")
        for key, value in document.items()
        for inner in (value if isinstance(value, dict) and value else [""])
    ]


def in_blocks() -> Iterator[Shown]:
    """Yield each block with a key of the chart or of the daemon."""
    for page in PAGES:
        for language, text in blocks(page):
            documents = yaml.safe_load_all(text) if language == "yaml" else ()
            for document in documents:
                if "kind" not in document and any(
                    is_the_charts(one) or one in _DAEMON for one in _keys(document)
                ):
                    yield Shown(page.name, text + "\n")


def _spans(page: Path) -> Iterator[tuple[str, str, bool]]:
    """Yield the key and the value of each code span, and whether its sentence or cell says to set it."""
    prose = " ".join(FENCE.sub("|", page.read_text()).replace("\n\n", "|").split())
    for sentence in re.split(r"(?<=[.;])\**\s|\|", prose):
        for span in _SPAN.finditer(sentence):
            yield span[1], span[2] or "", bool(_INSTRUCTION.search(sentence, 0, span.start()))


def in_sentences() -> Iterator[Shown]:
    """Yield each ``key: value`` of the chart that a sentence names."""
    for page in PAGES:
        for key, value in dict.fromkeys((key, value) for key, value, _ in _spans(page)):
            first, *others = key.split(".")
            text = f"{first}: {''.join(f'{{{one}: ' for one in others)}{value}{'}' * len(others)}\n"
            is_ours = first in _CHART and (page.name, key) != ("scheduler.md", "affinity")  # a Pod's
            if value and is_ours and all(map(is_the_charts, _keys(yaml.safe_load(text)))):
                yield Shown(page.name, text)


def instructions_without_config(page: Path) -> list[str]:
    """Return the daemon's keys that the page says to set, and that Helm would reject as they stand."""
    return [key for key, _, is_instruction in _spans(page) if is_instruction and is_only_the_daemons(key)]
