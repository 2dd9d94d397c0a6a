"""Reads the manifest that a command's ``-f`` names."""

from pathlib import Path

from numaplace.config.yamlfile.document import read_text
from numaplace.simulate.scenario.manifests import MAX_MANIFEST_BYTES, ManifestError
from numaplace.util.errors import ConfigError


def manifest_text(file: Path) -> str:
    """Return the file's text, or standard input for ``-``. Raises ``ManifestError``."""
    try:
        return read_text(file, max_bytes=MAX_MANIFEST_BYTES)
    except ConfigError as error:
        raise ManifestError(error.problems) from error
