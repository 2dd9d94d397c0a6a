"""Builds the records of ``config.schema`` from YAML nodes, field by field.

Each value is read independently of the others, so that one run reports every problem to the user.
"""

from collections.abc import Iterable
from typing import Any

import msgspec

from numaplace.config.fields import Field, fields_of
from numaplace.config.yamlfile.document import Items, Section
from numaplace.config.yamlfile.keys import Keys

MAX_SECTIONS = 256
"""The maximum length of a list of nested records.

The limit matters for ``resources``, because the daemon starts a server and tasks for each entry.
"""


def build[R: msgspec.Struct](record: type[R], keys: Keys) -> R | None:
    """Build a record from a mapping. If the mapping is invalid, add to ``keys.problems`` and return ``None``.

    A key without a value counts as not set.
    """
    before = keys.problems.total
    values = read_fields(fields_of(record), keys)
    keys.reject_unknown_keys()
    return record(**values) if keys.problems.total == before else None


def read_fields(fields: Iterable[Field], keys: Keys) -> dict[str, Any]:
    """Return the values of the keys that are set, by attribute name.

    The result must not be used if this call has added to ``keys.problems``.
    """
    values: dict[str, Any] = {}
    for field in fields:
        if field.reader is not None:
            node = keys.take(field.key, required=field.reader.allowed if field.required else "")
            if node is not None:
                values[field.name] = keys.read(field.reader, node, name=field.key, default=None)
        elif field.section is not None and field.key in keys.section.entries:
            values[field.name] = _section(field, field.section, keys)
        else:
            keys.known.append(field.key)
    return values


def _section[R: msgspec.Struct](field: Field, record: type[R], keys: Keys) -> object:
    allowed = "a mapping of " + ", ".join(one.key for one in fields_of(record))
    written = keys.section.entries[field.key]
    if field.repeated and not (field.lone and not isinstance(written, Items)):
        if isinstance(written, Items) and len(written.items) > MAX_SECTIONS:
            keys.take(field.key)
            keys.problem(
                f"has {len(written.items)} entries: must have at most {MAX_SECTIONS}", name=field.key
            )
            return ()
        built = (build(record, one) for one in keys.mappings(field.key, allowed=allowed))
        return tuple(one for one in built if one is not None)
    node = keys.take(field.key) or Section(keys.place(field.key))
    opened = keys.open(field.key, node, allowed=allowed)
    one = None if opened is None else build(record, opened)
    return (one,) if field.repeated and one is not None else one
