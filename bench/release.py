"""The release that some figures are compared with, taken from this repository's history."""

from __future__ import annotations

import os
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path

from bench.parts import ROOT
from bench.stats import Row

COMMIT = "a8285d864255f9b0a9f05f13e211dbbc7bbacbe3"
NAME = COMMIT[:7]


def release_environment() -> Mapping[str, str] | None:
    """Return the variables with which Python imports the release; ``None`` if the history lacks it."""
    user_cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    cache = Path(os.environ.get("NUMAPLACE_CACHE") or user_cache / "numaplace") / "bench"
    if not (cache / COMMIT).is_dir():
        try:
            archive = subprocess.run(
                ["git", "archive", COMMIT, "plugin"], cwd=ROOT, check=True, capture_output=True
            ).stdout
        except (OSError, subprocess.CalledProcessError):
            return None
        cache.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=cache) as partial:
            subprocess.run(["tar", "-x", "-C", partial], input=archive, check=True)
            Path(partial, "plugin").rename(cache / COMMIT)
    return {"PYTHONPATH": str(cache / COMMIT)}


def beside_release(
    name: str, unit: str, value: float, released: float | None = None, *, max_ratio: float | None
) -> Row:
    """Return the row of a figure beside the release's; without that figure, the row has no verdict."""
    if released is None:
        return Row(f"{name}; {NAME} was not measured (not in the git history)", unit, value, 0.0)
    return Row(f"{name}, beside {NAME}", unit, value, released, max_ratio=max_ratio)
