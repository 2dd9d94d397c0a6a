"""Readers, each of which converts a YAML node to the value of one setting."""

import difflib
import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, ClassVar, Protocol

from numaplace.config.yamlfile.document import Items, Node, Scalar, kind_name
from numaplace.config.yamlfile.kinds import Kind
from numaplace.util.errors import Problems

MAX_SHOWN = 80
IN_QUOTES = "; numbers and words such as off must be quoted"


def did_you_mean(name: str, known: Iterable[str]) -> str:
    """Return `` (did you mean "x"?)`` for the most similar known name, or "" if none is similar."""
    by_folded = {one.casefold(): one for one in known}
    near = difflib.get_close_matches(name.casefold(), by_folded, n=1, cutoff=0.6)
    return f' (did you mean "{by_folded[near[0]]}"?)' if near else ""


class Refused(Exception):  # noqa: N818 - it carries several problems, not one error
    """A reader has rejected a node. ``problems`` are complete sentences."""

    def __init__(self, *problems: str) -> None:
        self.problems = problems
        super().__init__(*problems[:1])


class Reader(Protocol):
    """Parses and describes one setting. The loader, the flags and the docs all use readers.

    ``scalar`` means that the value can be a single string, so that a flag or an environment variable can set
    it.
    """

    scalar: ClassVar[bool]

    @property
    def help(self) -> str:
        """One sentence for the flag's help."""

    @property
    def allowed(self) -> str:
        """What is allowed, for messages and the documentation."""

    @property
    def schema(self) -> Mapping[str, Any]:
        """The allowed values, as far as JSON Schema can express them."""

    def read(self, node: Node, *, key: str) -> object:
        """Return the value; raises ``Refused``."""

    def show(self, value: Any) -> str:
        """Format a value as text that ``read`` accepts."""


def refuse_kind(node: Node, *, key: str, allowed: str) -> Refused:
    """Return the error for a node of the wrong kind, such as a list in place of a mapping."""
    return Refused(f"{node.where}: {key}: expected {allowed}, got {kind_name(node)}")


def parse_scalar[T](node: Node, *, key: str, kind: Kind[T]) -> T:
    """Return the node's value; raises ``Refused``."""
    allowed = f"one of {kind.allowed}" if "enum" in kind.schema else kind.allowed
    if not isinstance(node, Scalar) or node.null:
        raise refuse_kind(node, key=key, allowed=allowed)
    text = node.text if len(node.text) <= MAX_SHOWN else f"{node.text[:MAX_SHOWN]}..."
    if kind.quoted and node.type != "str":
        raise Refused(f"{node.where}: {key}: invalid value {text}: must be {allowed}{IN_QUOTES}")
    try:
        return kind.parse(node.text)
    except ValueError as error:
        shown = json.dumps(text, ensure_ascii=False)
        listed = [one for one in kind.schema.get("enum", ()) if isinstance(one, str) and one]
        near = did_you_mean(text, listed)
        message = f"{node.where}: {key}: invalid value {shown}: must be {allowed}{near}"
        raise Refused(message) from error


@dataclass(frozen=True, slots=True)
class Leaf:
    """Reads a single scalar of the given kind."""

    scalar: ClassVar[bool] = True
    kind: Kind[Any]
    help: str = ""

    @property
    def allowed(self) -> str:
        return self.kind.allowed

    @property
    def schema(self) -> Mapping[str, Any]:
        return self.kind.schema

    def read(self, node: Node, *, key: str) -> object:
        return parse_scalar(node, key=key, kind=self.kind)

    def show(self, value: Any) -> str:
        return self.kind.show(value)


@dataclass(frozen=True, slots=True)
class ListOf:
    """Reads a list of scalars of one kind, as a tuple."""

    scalar: ClassVar[bool] = False
    kind: Kind[Any]
    help: str = ""

    @property
    def allowed(self) -> str:
        return f"a list, each item {self.kind.allowed}"

    @property
    def schema(self) -> Mapping[str, Any]:
        return {"type": "array", "items": dict(self.kind.schema)}

    def read(self, node: Node, *, key: str) -> tuple[object, ...]:
        if not isinstance(node, Items):
            raise refuse_kind(node, key=key, allowed=self.allowed)
        values: list[object] = []
        problems = Problems()
        for number, item in enumerate(node.items):
            try:
                values.append(parse_scalar(item, key=f"{key}[{number}]", kind=self.kind))
            except Refused as refused:
                problems.extend(refused.problems)
        if problems:
            raise Refused(*problems)
        return tuple(values)

    def show(self, value: Any) -> str:
        return "[" + ", ".join(map(self.kind.show, value)) + "]"
