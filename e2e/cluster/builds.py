"""The programs, images and directories that run.sh has prepared."""

import os
from pathlib import Path


def built(name: str) -> Path:
    """Return the path that run.sh exports as ``NUMAPLACE_CLUSTER_<NAME>``."""
    return Path(os.environ[f"NUMAPLACE_CLUSTER_{name.upper()}"])
