"""Decodes JSON from the API server."""

from collections.abc import Iterable

import msgspec


def decode[T](text: bytes | bytearray | msgspec.Raw, into: type[T]) -> T:
    """Decode the text as the given type; raise ``ValueError`` if it is invalid or nested too deeply."""
    try:
        return msgspec.json.decode(text, type=into)
    except RecursionError:
        raise ValueError("nested too deeply") from None


def only_keys(keys: Iterable[str]) -> type[msgspec.Struct]:
    """Return a type for labels or annotations that decodes these keys, and skips all others.

    Skipping saves time and memory, because a pod may have as many as 45,000 annotations. ``entries_of``
    returns the keys that were found.
    """
    names = {f"key{number}": key for number, key in enumerate(keys)}
    fields = [(name, str | None, None) for name in names]
    return msgspec.defstruct("Entries", fields, rename=names, omit_defaults=True)


def entries_of(decoded: msgspec.Struct | None) -> dict[str, str]:
    """Return the entries of a value whose type is from ``only_keys``."""
    return msgspec.to_builtins(decoded) or {}
