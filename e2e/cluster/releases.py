"""The releases, from their table in RELEASING.md.

As a program, it prints the commits whose images the tests need: all, or those of the versions in
``NUMAPLACE_E2E_RELEASES``.
"""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path
from typing import NamedTuple

_REPOSITORY = Path(__file__).resolve().parents[2]
_ROW = r"(?m)^\| ([\d.]+)(?:, which reports itself as ([\d.]+))? \| ([0-9a-f]{7,40}) \|$"


class Release(NamedTuple):
    commit: str
    reported_version: str


RELEASES = {
    version: Release(commit, reported or version)
    for version, reported, commit in re.findall(_ROW, (_REPOSITORY / "RELEASING.md").read_text())
}


def releases_since(oldest: str) -> list[str]:
    """Return that version and the newer ones, which the table lists before it."""
    versions = list(RELEASES)
    return versions[: versions.index(oldest) + 1]


def released_chart(version: str, directory: Path) -> Path:
    """Extract a release's chart from the git history into the directory, and return its path."""
    archive = [
        "git",
        "-C",
        _REPOSITORY,
        "archive",
        f"--prefix={version}/",
        RELEASES[version].commit,
        "charts",
    ]
    subprocess.run(["tar", "-xC", directory], input=subprocess.check_output(archive), check=True)
    return directory / version / "charts/numaplace"


if __name__ == "__main__":
    versions = os.environ.get("NUMAPLACE_E2E_RELEASES", "").split() or RELEASES
    print(*(RELEASES[version].commit for version in versions))
