"""Temporary directories with short paths for fake hosts and sockets, in memory if /dev/shm has space."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

SHARED = "/dev/shm"
LEAST_BYTES = 32 << 20


def _parent_directory() -> str:
    try:
        status = os.statvfs(SHARED)
    except OSError:
        return "/tmp"
    room = status.f_bavail * status.f_frsize >= LEAST_BYTES
    return SHARED if room and os.access(SHARED, os.W_OK | os.X_OK) else "/tmp"


PLACE = _parent_directory()


@contextmanager
def short_folder() -> Iterator[Path]:
    """Create a directory whose path is short enough for sockets, which pytest's tmp_path may not be."""
    folder = Path(tempfile.mkdtemp(prefix="np-", dir=PLACE))
    try:
        yield folder
    finally:
        shutil.rmtree(folder, ignore_errors=True)
