"""Writes a long result as JSON or YAML, one item at a time.

This saves memory, because a command may run in a daemon's container and share its memory limit.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from numaplace.cli.console import API_VERSION, Console, file_text


def say_streamed(console: Console, document: Mapping[str, Any], output: str) -> None:
    """Print a result as ``Console.say_result`` does, but in pieces.

    The last value of ``document`` may be an iterator of mappings, which is printed as a list. The last value
    of each of those mappings may again be such an iterator.
    """
    for piece in _pieces({"apiVersion": API_VERSION, **document}, output):
        console.say(piece)


def _pieces(document: Mapping[str, Any], output: str) -> Iterator[str]:
    """Yield the document's text in pieces, each of which consists of whole lines."""
    key, items = next(reversed(list(document.items())))
    item = next(items, None) if isinstance(items, Iterator) else None
    if item is None:
        yield file_text({**document, key: [] if isinstance(items, Iterator) else items}, output)
        return
    in_yaml = output == "yaml"
    yield file_text({**document, key: []}, output).removesuffix(" []" if in_yaml else "]\n}")
    indent = "  " if in_yaml else "    "
    while item is not None:
        pieces = (piece.replace("\n", f"\n{indent}") for piece in _pieces(item, output))
        last = ("- " if in_yaml else indent) + next(pieces)
        for piece in pieces:
            yield last
            last = indent + piece
        item = next(items, None)
        yield last if in_yaml or item is None else f"{last},"
    if not in_yaml:
        yield "  ]\n}"
