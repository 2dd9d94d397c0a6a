"""The kinds of value that a setting can have, each with its parser and its formatter.

A parser always receives text, even if the value comes from the YAML file (see the module ``document``). So a
flag, an environment variable and the file accept the same spellings.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from numaplace.core.model.ranges import parse_range


@dataclass(frozen=True, slots=True)
class Kind[T]:
    """A kind of value, such as a boolean or a path.

    - ``allowed`` describes the valid values, for messages.
    - ``parse`` converts text to a value, or raises ``ValueError``. ``show`` is its inverse.
    - ``schema`` describes the valid values in JSON Schema (draft 7). Unlike ``parse``, it applies to values
      that YAML has already converted to numbers or booleans. The schema accepts every documented spelling. It
      may also accept invalid values: for example, it cannot check the bounds of a duration. Its patterns use
      only the syntax that Python, ECMA 262 and RE2 share.
    - With ``quoted``, a value that YAML reads as a number or boolean is rejected. Tools that rewrite the
      file, such as Helm, could change an unquoted value, for example from ``1.40`` to ``1.4``.
    - With ``is_switch``, the setting's flag without a value means true.
    """

    allowed: str
    parse: Callable[[str], T]
    show: Callable[[Any], str] = str
    schema: Mapping[str, Any] = field(default_factory=lambda: {"type": "string"})
    quoted: bool = False
    is_switch: bool = False


HIGHEST_CPU = 65535
_BOOLEANS = {"true": True, "yes": True, "on": True, "false": False, "no": False, "off": False}


def _parse_bool(text: str) -> bool:
    value = _BOOLEANS.get(text.lower())
    if value is None:
        raise ValueError(f"not a truth value: {text!r}")
    return value


def _show_bool(value: object) -> str:
    return "true" if value else "false"


BOOL = Kind("true or false", _parse_bool, _show_bool, {"type": "boolean"}, is_switch=True)


def bool_or(word: str) -> Kind[bool | str]:
    """Return the ``Kind`` for a switch with a third position."""
    return Kind(
        f"true, false, {word}",
        lambda text: word if text == word else _parse_bool(text),
        lambda value: word if value == word else _show_bool(value),
        {"enum": [True, False, word]},
        is_switch=True,
    )


def integer(lowest: int, highest: int) -> Kind[int]:
    """Return the ``Kind`` for whole numbers from ``lowest`` to ``highest``, inclusive."""

    def parse(text: str) -> int:
        if not re.fullmatch(r"-?[0-9]{1,18}", text) or not lowest <= int(text) <= highest:
            raise ValueError(f"outside {lowest}..{highest}")
        return int(text)

    schema = {"type": "integer", "minimum": lowest, "maximum": highest}
    return Kind(f"a whole number from {lowest} to {highest}", parse, schema=schema)


def _parse_cpu_list(text: str) -> str:
    if text and not all(parse_range(part, highest=HIGHEST_CPU) for part in text.split(",")):
        raise ValueError(f"not CPUs: {text!r}")
    return text


CPU_LIST = Kind(
    'CPUs such as "0-1,8", or empty',
    _parse_cpu_list,
    schema={
        "anyOf": [
            {"type": "integer", "minimum": 0},
            {
                "type": "string",
                "pattern": "^(?:[0-9]{1,5}(?:-[0-9]{1,5})?(?:,[0-9]{1,5}(?:-[0-9]{1,5})?)*)?$",
            },
        ]
    },
)


def choice[E: str](table: Iterable[E], *, also: Mapping[str, E] | None = None, note: str = "") -> Kind[E]:
    """Return a ``Kind`` that accepts the values in ``table``. ``also`` maps further spellings to values."""
    spellings: dict[str, E] = {str(member): member for member in table} | dict(also or {})

    def parse(text: str) -> E:
        if text.lower() in _BOOLEANS:  # a template engine may write True where the user wrote on
            text = text.lower()
        if text not in spellings:
            raise ValueError(f"not one of {list(spellings)}")
        return spellings[text]

    # YAML reads unquoted words such as off as booleans, so the schema must allow those too.
    booleans = sorted({_BOOLEANS[text] for text in spellings if text in _BOOLEANS})
    return Kind(
        ", ".join(table) + note,
        parse,
        lambda value: "" if value is None else str(value),
        {"enum": [*spellings, *booleans]},
    )


def matching(pattern: str, allowed: str) -> Kind[str]:
    compiled = re.compile(pattern, re.ASCII)

    def parse(text: str) -> str:
        if compiled.fullmatch(text) is None:
            raise ValueError(f"no match: {text!r}")
        return text

    return Kind(allowed, parse, schema={"type": "string", "pattern": f"^(?:{pattern})$"})


MAX_SOCKET_PATH_BYTES = 107
"""The kernel's limit for the path of a Unix socket (``sun_path`` without its terminating NUL)."""


def _show_path(value: Path | None) -> str:
    return "" if value is None else str(value)


def path(*, empty: bool = False, longest_bytes: int = 4095) -> Kind[Path | None]:
    """Return the ``Kind`` for absolute paths. If ``empty`` is set, an empty text is read as ``None``."""

    def parse(text: str) -> Path | None:
        if empty and not text:
            return None
        if not text.startswith("/") or "\0" in text or len(text.encode()) > longest_bytes:
            raise ValueError(f"not an absolute path: {text!r}")
        return Path(text)

    limit = f" of at most {longest_bytes} bytes" if longest_bytes < 4095 else ""
    pattern = "^(?:/.*)?$" if empty else "^/"
    return Kind(
        f"an absolute path{limit}" + (", or empty" if empty else ""),
        parse,
        _show_path,
        {"type": "string", "pattern": pattern, "maxLength": longest_bytes},
    )


TEXT = Kind("a string", str)
