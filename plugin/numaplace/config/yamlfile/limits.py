"""Limits the size of a YAML document.

Deep nesting can crash the parser, and aliases can expand a few bytes to gigabytes.
"""

from typing import Any

import yaml

MAX_DEPTH = 64
MAX_ENTRIES = 200_000
"""The maximum number of values in a document. An alias counts as all the values that it stands for."""

MAX_KEY_LENGTH = 1000


class TooLargeError(yaml.YAMLError):
    """The document is nested too deeply, or has too many entries. ``line`` is where it exceeds the limit."""

    def __init__(self, problem: str, *, line: int) -> None:
        self.problem = problem
        self.line = line
        super().__init__(f"line {line}: {problem}")


def check_size(text: str | bytes, *, loader: Any, max_entries: int = MAX_ENTRIES) -> None:
    """Raise ``TooLargeError`` if the text exceeds a limit, or another ``YAMLError`` if it is not YAML.

    The check reads only the parser's events, so it does not build the document in memory.
    """
    of_anchor: dict[str, int] = {}
    opened: list[tuple[str | None, int]] = []
    entries = 0
    for event in yaml.parse(text, Loader=loader):
        if isinstance(event, yaml.CollectionStartEvent):
            opened.append((event.anchor, entries))
            entries += 1
            if len(opened) > MAX_DEPTH:
                raise _refused(f"is nested too deeply: at most {MAX_DEPTH} levels are allowed", event)
        elif isinstance(event, yaml.CollectionEndEvent):
            anchor, before = opened.pop()
            if anchor is not None:
                of_anchor[anchor] = entries - before
        elif isinstance(event, yaml.AliasEvent):
            entries += of_anchor.get(event.anchor or "", 1)
        elif isinstance(event, yaml.ScalarEvent):
            entries += 1
        if entries > max_entries:
            raise _refused(f"has more than {max_entries} entries, aliases included", event)


def _refused(what: str, event: Any) -> TooLargeError:
    return TooLargeError(what, line=event.start_mark.line + 1)
