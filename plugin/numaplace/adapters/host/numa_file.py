r"""Reads the file in which a user gives the NUMA nodes of each device id.

::

    "card0-0": 0
    "card0-*": [0, 1]      # a pattern: * stands for any characters, ? for one
    "\x00": 1              # YAML's escapes, for ids with unprintable characters
"""

import json
import re
from dataclasses import replace
from fnmatch import translate
from pathlib import Path

from numaplace.adapters.host.files import file_stamp
from numaplace.config.yamlfile.document import Items, parse_document, read_text
from numaplace.config.yamlfile.names import NUMA_NODE
from numaplace.config.yamlfile.readers import Refused, parse_scalar
from numaplace.core.model.names import DeviceId
from numaplace.util.errors import ConfigError

FILE_RULE = "file"
MAX_FILE_BYTES = 1 << 20
_NODE = replace(NUMA_NODE, allowed=f"{NUMA_NODE.allowed}, or a list of such ids")


def load_numa_file(file: Path) -> dict[str, tuple[int, ...]]:
    """Return the nodes by id or pattern, in the file's order. Raises ``ConfigError`` with every problem."""
    text = read_text(file, max_bytes=MAX_FILE_BYTES)
    top, problems = parse_document(text, source=str(file))
    found: dict[str, tuple[int, ...]] = {}
    for name, node in top.entries.items():
        key = json.dumps(name, ensure_ascii=False)
        items = node.items if isinstance(node, Items) else (node,)
        try:
            found[name] = tuple(parse_scalar(item, key=key, kind=_NODE) for item in items)
        except Refused as refused:
            problems.extend(refused.problems)
    if problems:
        raise ConfigError(problems)
    return found


class NumaFile:
    """The cached content of the file. While the file is invalid, its last valid content is kept."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._stamp: tuple[int, ...] | None = None
        self._problems: tuple[str, ...] = ()
        self._exact: dict[str, tuple[int, ...]] = {}
        self._patterns: list[tuple[re.Pattern[str], tuple[int, ...]]] = []

    def refresh(self) -> tuple[str, ...]:
        """Read the file if it has changed, and return its current problems."""
        stamp = file_stamp(self._file)
        if stamp is not None and stamp == self._stamp:
            return self._problems
        self._stamp, self._problems = stamp, ()
        try:
            self._store(load_numa_file(self._file))
        except ConfigError as error:
            # Forget the stamp, so that the next call tries again. The error may have been a transient one.
            self._stamp, self._problems = None, error.problems
        return self._problems

    def nodes(self, id_: DeviceId) -> tuple[int, ...]:
        """Return a device's NUMA nodes from its own entry, or else from the first pattern that matches."""
        if id_ in self._exact:
            return self._exact[id_]
        return next((nodes for pattern, nodes in self._patterns if pattern.match(id_)), ())

    def _store(self, entries: dict[str, tuple[int, ...]]) -> None:
        self._exact = entries
        self._patterns = [
            # Escape "[", because these patterns do not support fnmatch's character sets.
            (re.compile(translate(name.replace("[", "[[]"))), nodes)
            for name, nodes in entries.items()
            if {"*", "?"} & set(name)
        ]
