"""Finds the example scenarios that help texts name."""

from __future__ import annotations

import shlex
import sysconfig
from pathlib import Path


def example_scenario() -> str:
    """Return the path of the wheel's example as a shell word, or else its path in a checkout."""
    installed = Path(sysconfig.get_path("data"), "share/numaplace/examples/scenario.yaml")
    return shlex.quote(str(installed)) if installed.is_file() else "docs/examples/scenario.yaml"
