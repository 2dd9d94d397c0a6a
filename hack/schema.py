"""Writes the daemon's configuration into the chart's values.schema.json, from the daemon's own model.

``make schema`` rewrites the definitions ``config``, ``declaredFile`` and ``numaFile``, and the values of
``relay.vendors``. The rest is written by hand. ``--check`` changes nothing, and fails if they are outdated.
"""

import json
import sys
from pathlib import Path
from typing import Any

from numaplace.adapters.host.declared.load import DEVICE_KEYS, TOP_KEYS
from numaplace.config.yamlfile.names import NUMA_NODE
from numaplace.core.model.vendors import redirections

from hack.config_schema import config_schema
from hack.generated import write_or_check

FILE = Path(__file__).parents[1] / "charts/numaplace/values.schema.json"


def declared_file_schema() -> dict[str, Any]:
    """Return the form of a ``declared`` resource's file: its keys; values are the daemon's to check."""
    device = {
        "type": "object",
        "additionalProperties": False,
        "properties": {key: {} for key in DEVICE_KEYS},
        "required": ["id"],
    }
    return {
        "type": "object",
        "additionalProperties": False,
        "properties": {key: {"type": "array", "items": device} for key in TOP_KEYS},
        "required": list(TOP_KEYS),
    }


def numa_file_schema() -> dict[str, Any]:
    """Return the form of a file for ``numaFrom: file``."""
    node = dict(NUMA_NODE.schema)
    return {"type": "object", "additionalProperties": {"anyOf": [node, {"type": "array", "items": node}]}}


def current(text: str) -> str:
    """Return the file's text with the definitions as the model has them."""
    schema = json.loads(text)
    schema["definitions"] |= {
        "config": config_schema(),
        "declaredFile": declared_file_schema(),
        "numaFile": numa_file_schema(),
    }
    schema["properties"]["relay"]["properties"]["vendors"]["items"]["enum"] = list(redirections())
    return json.dumps(schema, indent=2) + "\n"


if __name__ == "__main__":
    sys.exit(write_or_check(FILE, current(FILE.read_text())))
