"""Files of the chart that are generated: written, or with ``--check`` only compared."""

import sys
from pathlib import Path


def write_or_check(file: Path, wanted: str | bytes) -> int:
    """Return the exit code, by the arguments of this process."""
    content = wanted.encode() if isinstance(wanted, str) else wanted
    if file.exists() and file.read_bytes() == content:
        return 0
    if "--check" in sys.argv[1:]:
        sys.stderr.write(f"{file}: is not current: run 'make schema'\n")
        return 1
    file.write_bytes(content)
    return 0
