"""Inspects the records of ``config.schema``, to find their keys and the type of each key's value."""

import types
import typing
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

import msgspec

from numaplace.config.yamlfile.readers import Reader


@dataclass(frozen=True, slots=True)
class Field:
    """One key of a record. ``name`` is the attribute, and ``key`` its spelling in the file.

    A *leaf* is a key with a ``reader``, which parses its value. Any other key holds a nested record, whose
    type is ``section``. If ``repeated`` is true, the key holds a list of such records. If ``lone`` is true as
    well, the user may write a single record in place of a list with one item. ``lone`` is true for every list
    whose type also allows ``None``.
    """

    name: str
    key: str
    required: bool
    reader: Reader | None = None
    section: type[msgspec.Struct] | None = None
    repeated: bool = False
    lone: bool = False
    default: Any = None


@cache
def fields_of(record: type[msgspec.Struct]) -> tuple[Field, ...]:
    return tuple(_field(info) for info in msgspec.structs.fields(record))


def _field(info: msgspec.structs.FieldInfo) -> Field:
    default = info.default
    if info.default_factory is not msgspec.NODEFAULT:
        default = info.default_factory()
    required = default is msgspec.NODEFAULT
    plain = Field(info.name, info.encode_name, required, default=None if required else default)
    reader = next(iter(getattr(info.type, "__metadata__", ())), None)
    if reader is not None:
        return replace(plain, reader=reader)
    annotation, optional = _without_none(info.type)
    repeated = typing.get_origin(annotation) is tuple
    section = typing.get_args(annotation)[0] if repeated else annotation
    return replace(plain, section=section, repeated=repeated, lone=repeated and optional)


def _without_none(annotation: Any) -> tuple[Any, bool]:
    """Return the type without ``None``, and whether it was optional."""
    if typing.get_origin(annotation) not in (types.UnionType, typing.Union):
        return annotation, False
    return next(one for one in typing.get_args(annotation) if one is not type(None)), True


def leaves(record: type[msgspec.Struct], *, prefix: str = "") -> Iterator[tuple[str, Field]]:
    """Yield the key path and field of every leaf. A list is marked as in ``resources[].name``."""
    for field in fields_of(record):
        key = f"{prefix}{field.key}"
        if field.reader is not None:
            yield key, field
        elif field.section is not None:
            mark = "[]." if field.repeated and not field.lone else "."
            yield from leaves(field.section, prefix=key + mark)
