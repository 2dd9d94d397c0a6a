"""Checks the strings that device plugins send, and creates directories that only their owner can use."""

import os
import re
from pathlib import Path

from numaplace.util.errors import cut

_WELL_FORMED = re.compile(r"[A-Za-z0-9][-A-Za-z0-9_./]{0,316}")
_LONGEST_FILE_NAME_BYTES = 255


def is_well_formed(resource: str) -> bool:
    """Return whether a string has the characters and length of a resource name.

    This does not check that a device plugin is allowed to register that name.
    """
    return bool(_WELL_FORMED.fullmatch(resource))


def is_file_name(text: str) -> bool:
    """Return whether a string is a plain file name, which cannot lead out of its directory."""
    return (
        text not in ("", ".", "..")
        and not {"/", "\0"} & set(text)
        and len(os.fsencode(text)) <= _LONGEST_FILE_NAME_BYTES
    )


def shown(text: str) -> str:
    """Quote a string from a plugin for use in a message, and truncate it if it is long."""
    return repr(cut(text, 100))


def make_private(directory: Path) -> None:
    """Create the directory if it is missing, and ensure that only its owner has access to it."""
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    if directory.stat().st_mode & 0o077:
        directory.chmod(0o700)
