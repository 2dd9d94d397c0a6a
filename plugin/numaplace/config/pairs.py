"""Reads the setting ``closeness``, which lists pairs of resources, such as GPUs and NICs.

A container's devices of two paired resources should be close to each other, ideally under one PCIe switch.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, ClassVar

from numaplace.config.yamlfile.document import Items, Node, Scalar
from numaplace.config.yamlfile.keys import Keys
from numaplace.config.yamlfile.kinds import BOOL, Kind
from numaplace.config.yamlfile.names import RESOURCE_NAME
from numaplace.config.yamlfile.readers import Refused, parse_scalar, refuse_kind
from numaplace.core.model.names import ResourceName
from numaplace.core.model.pairs import CLOSENESS_OFF, Closeness, StatedPair
from numaplace.util.errors import Problems

AUTO, OFF = "auto", "off"
_WORDS = {AUTO: Closeness(), OFF: CLOSENESS_OFF, "false": CLOSENESS_OFF}
_PAIR = (
    "two different resources such as [nvidia.com/gpu, nvidia.com/rdma_vf], "
    "or {resources: [...], required: true}"
)


def _parse_word(text: str) -> Closeness:
    if text.lower() not in _WORDS:
        raise ValueError(f"not one of {list(_WORDS)}")
    return _WORDS[text.lower()]


@dataclass(frozen=True, slots=True)
class ClosenessReader:
    """Reads ``auto``, ``off``, or a list of pairs."""

    scalar: ClassVar[bool] = False
    help: str
    allowed: str = f"{AUTO}, {OFF}, or a list of pairs, each {_PAIR}"

    @property
    def schema(self) -> Mapping[str, Any]:
        pair = {"type": "array", "items": dict(RESOURCE_NAME.schema), "minItems": 2, "maxItems": 2}
        stated = {
            "type": "object",
            "properties": {"resources": pair, "required": {"type": "boolean"}},
            "required": ["resources"],
            "additionalProperties": False,
        }
        words = {"enum": [AUTO, OFF, False]}
        return {"anyOf": [words, {"type": "array", "items": {"anyOf": [pair, stated]}}]}

    def read(self, node: Node, *, key: str) -> Closeness:
        """Return the setting; raises ``Refused`` with all problems."""
        if isinstance(node, Scalar) and not node.null:
            return parse_scalar(node, key=key, kind=Kind(self.allowed, _parse_word))
        if not isinstance(node, Items):
            raise refuse_kind(node, key=key, allowed=self.allowed)
        problems = Problems()
        pairs = tuple(_pairs(node, key=key, problems=problems))
        if problems:
            raise Refused(*problems)
        return Closeness(pairs)

    def show(self, value: Any) -> str:
        plain = closeness_document(value)
        if isinstance(plain, str):
            return plain
        shown = (
            f"[{', '.join(one)}]"
            if isinstance(one, list)
            else f"{{resources: [{', '.join(one['resources'])}], required: true}}"
            for one in plain
        )
        return f"[{', '.join(shown)}]"


def closeness_document(closeness: Closeness) -> str | list[Any]:
    """Convert the setting back to the value that a file would have for it."""
    if closeness.stated is None:
        return AUTO
    return [
        {"resources": list(pair.resources), "required": True} if pair.required else list(pair.resources)
        for pair in closeness.stated
    ] or OFF


def _pairs(node: Items, *, key: str, problems: Problems) -> Iterator[StatedPair]:
    first: dict[frozenset[ResourceName], str] = {}
    for number, item in enumerate(node.items):
        try:
            pair = _pair(item, key=f"{key}[{number}]")
        except Refused as refused:
            problems.extend(refused.problems)
            continue
        names = frozenset(pair.resources)
        if names in first:
            problems.append(f"{item.where}: {key}[{number}]: duplicate pair, first at {first[names]}")
        first.setdefault(names, f"{key}[{number}]")
        yield pair


def _pair(node: Node, *, key: str) -> StatedPair:
    required = False
    if not isinstance(node, Items):
        problems = Problems()
        keys = Keys(node, key, problems) if not isinstance(node, Scalar) else None
        if keys is None:
            raise refuse_kind(node, key=key, allowed=_PAIR)
        inner = keys.take("resources", required="a list of two resources")
        required = keys.value("required", BOOL, default=False)
        keys.reject_unknown_keys()
        if inner is not None and not isinstance(inner, Items):
            problems.extend(refuse_kind(inner, key=keys.path("resources"), allowed="a list").problems)
        if problems or not isinstance(inner, Items):
            raise Refused(*problems)
        node, key = inner, keys.path("resources")
    names = [
        parse_scalar(item, key=f"{key}[{number}]", kind=RESOURCE_NAME)
        for number, item in enumerate(node.items)
    ]
    if len(names) != 2 or names[0] == names[1]:
        raise Refused(f"{node.where}: {key}: must be {_PAIR}")
    return StatedPair((names[0], names[1]), required)
