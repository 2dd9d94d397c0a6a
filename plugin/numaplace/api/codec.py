"""The base classes of the daemon's HTTP responses, and their JSON encoding."""

import json
from typing import ClassVar

import msgspec


class Record(msgspec.Struct, frozen=True, rename="camel"):
    """An immutable JSON object with camelCase keys."""


class Endpoint(Record, frozen=True):
    """The response to a GET request for ``PATH``."""

    PATH: ClassVar[str]


def encode(response: object) -> bytes:
    """Return indented JSON. If a file name in the response is not valid UTF-8, its bad bytes become ``?``."""
    try:
        return msgspec.json.format(msgspec.json.encode(response), indent=2)
    except UnicodeEncodeError:
        text = json.dumps(msgspec.to_builtins(response), indent=2, ensure_ascii=False)
        return text.encode(errors="replace")


def decode[T](body: str | bytes, response_type: type[T]) -> T | None:
    """Return the response, or ``None`` if the body is not valid JSON of this type."""
    try:
        return msgspec.json.decode(body, type=response_type)
    except msgspec.MsgspecError, ValueError, RecursionError:
        return None
