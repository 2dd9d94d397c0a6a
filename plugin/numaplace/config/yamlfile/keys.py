"""Reads the keys of one YAML mapping, collects all problems, and rejects unknown keys."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from numaplace.config.yamlfile.document import Items, Node, Section, is_null
from numaplace.config.yamlfile.kinds import Kind
from numaplace.config.yamlfile.readers import Leaf, ListOf, Reader, Refused, did_you_mean, refuse_kind
from numaplace.util.errors import Problems


@dataclass(slots=True)
class Keys:
    """A reader of one mapping. ``key`` is the mapping's path in the file.

    The readers of all mappings in a file share one ``problems`` list.

    Read each expected key with ``take``, or with a method that calls ``take``, such as ``value``. Then call
    ``reject_unknown_keys`` to report the other keys. A key without a value counts as not set.

    ``known`` holds the keys that an error message lists as allowed. ``done`` holds the keys that were read or
    deliberately ignored, so they are not reported as unknown.

    ``written_as`` is used for the files of other programs. It maps numaplace's keys to that program's keys,
    so that messages show the keys that the user wrote.
    """

    section: Section
    key: str
    problems: Problems
    known: list[str] = field(default_factory=list)
    done: set[str] = field(default_factory=set)
    passed_over: frozenset[str] = frozenset()
    written_as: Mapping[str, str] = field(default_factory=dict)

    @property
    def where(self) -> str:
        """The source location of the mapping."""
        return self.section.where

    def path(self, name: str) -> str:
        if self.written_as:
            ours, bracket, number = name.partition("[")
            name = f"{self.written_as.get(ours, ours)}{bracket}{number}"
        return f"{self.key}.{name}" if self.key else name

    def place(self, name: str) -> str:
        """Return the source location of a key, or that of the mapping if the key is not set."""
        return self.section.place(name)

    def problem(self, text: str, *, name: str = "") -> None:
        path = self.path(name) if name else self.key
        self.problems.append(f"{self.place(name)}: {path}: {text}" if path else f"{self.where}: {text}")

    def take(self, name: str, *, required: str = "") -> Node | None:
        """Mark a key as known, and return its node, or ``None`` if it is not set.

        ``required`` is a description of the expected value. If it is given, a missing key adds a problem with
        that description.
        """
        self.known.append(name)
        self.done.add(name)
        node = self.section.entries.get(name)
        if not is_null(node):
            return node
        if required:
            self.problem(f'"{name}" is missing: expected {required}')
        return None

    def value[T](self, name: str, kind: Kind[T], default: T) -> T:
        """Return the value of a key, or the default if it is not set or is invalid."""
        node = self.take(name)
        return default if node is None else self.read(Leaf(kind), node, name=name, default=default)

    def required[T](self, name: str, kind: Kind[T], default: T) -> T:
        node = self.take(name, required=kind.allowed)
        return default if node is None else self.read(Leaf(kind), node, name=name, default=default)

    def values[T](self, name: str, kind: Kind[T]) -> tuple[T, ...]:
        node = self.take(name)
        return () if node is None else self.read(ListOf(kind), node, name=name, default=())

    def texts(self, name: str, kind: Kind[str]) -> dict[str, str]:
        """Read the value of a key as a mapping from arbitrary names to strings."""
        opened = self.mapping(name)
        if opened is None:
            return {}
        return {key: opened.read(Leaf(kind), node, name=key, default="") for key, node in opened.rest()}

    def read[T](self, reader: Reader, node: Node, *, name: str, default: T) -> T:
        """Parse a node with the reader. If it is invalid, add its problems and return the default."""
        try:
            return reader.read(node, key=self.path(name))  # type: ignore[return-value]
        except Refused as refused:
            self.problems.extend(refused.problems)
            return default

    def open(self, name: str, node: Node, *, allowed: str = "a mapping") -> Keys | None:
        """Return a ``Keys`` for a nested node. If it is not a mapping, add a problem and return ``None``."""
        if isinstance(node, Section):
            return Keys(node, self.path(name), self.problems, written_as=self.written_as)
        self.problems.extend(refuse_kind(node, key=self.path(name), allowed=allowed).problems)
        return None

    def mapping(self, name: str, *, required: str = "") -> Keys | None:
        """Return a ``Keys`` for the value of a key; ``None`` if it is not set or is not a mapping."""
        node = self.take(name, required=required)
        return None if node is None else self.open(name, node)

    def items(self, name: str, *, allowed: str, required: str = "") -> Iterator[tuple[str, Node]]:
        """Yield each item of the list under a key, with a name such as ``list[0]``."""
        node = self.take(name, required=required)
        if isinstance(node, Items):
            yield from ((f"{name}[{number}]", item) for number, item in enumerate(node.items))
        elif node is not None:
            self.problems.extend(refuse_kind(node, key=self.path(name), allowed=allowed).problems)

    def mappings(self, name: str, *, allowed: str = "a mapping", required: str = "") -> Iterator[Keys]:
        for item_name, item in self.items(name, allowed="a list of mappings", required=required):
            opened = self.open(item_name, item, allowed=allowed)
            if opened is not None:
                yield opened

    def pass_over(self, names: frozenset[str]) -> None:
        """Allow these keys, and ignore their values."""
        self.passed_over = names
        self.done.update(names)

    def rest(self) -> Iterator[tuple[str, Node]]:
        for name, node in self.section.entries.items():
            if name not in self.done:
                yield name, node

    def reject_unknown_keys(self, *, also: str = "") -> None:
        """Add a problem for each key that was not read. ``also`` describes further allowed keys."""
        known = dict.fromkeys((*self.known, also) if also else self.known)
        allowed = f"expected one of {', '.join(known)}" if known else "no keys are allowed here"
        path = f"{self.key}: " if self.key else ""
        for name, _ in self.rest():
            if self.problems.full:
                self.problems.append("")
                continue
            near = did_you_mean(name, (*self.known, *self.passed_over))
            self.problems.append(f'{self.place(name)}: {path}unknown key "{name}": {allowed}{near}')
