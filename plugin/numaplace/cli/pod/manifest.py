"""Reads the manifest that a command's ``-f`` names."""

from __future__ import annotations

import sys
from pathlib import Path

from numaplace.config.yamlfile.document import read_text
from numaplace.simulate.scenario.manifests import MAX_MANIFEST_BYTES, ManifestError
from numaplace.util.errors import ConfigError, InputError


def manifest_text(file: Path) -> str:
    """Return the file's text, or standard input for ``-``. Raises ``InputError``."""
    if str(file) != "-":
        try:
            return read_text(file, max_bytes=MAX_MANIFEST_BYTES)
        except ConfigError as error:
            raise ManifestError(error.problems) from error
    try:
        text = sys.stdin.read(MAX_MANIFEST_BYTES + 1)
    except UnicodeDecodeError:
        raise InputError("-: cannot be read: it is not UTF-8 text") from None
    if len(text) > MAX_MANIFEST_BYTES:
        raise InputError(f"-: cannot be read: it is larger than {MAX_MANIFEST_BYTES} bytes")
    return text
