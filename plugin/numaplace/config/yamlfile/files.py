"""Reads files that users or other programs name, with a size limit and without blocking on a pipe."""

from __future__ import annotations

import errno
import os
import stat
import sys

from numaplace.util.errors import ConfigError

_CHUNK_BYTES = 1 << 16


def read_regular(path: str | os.PathLike[str], *, max_bytes: int, follow: bool = True) -> bytes:
    """Return the content of a regular file; raise ``OSError`` for any other type, or if it is too large.

    Reading a pipe would wait for its writer, and reading a device may never end. ``follow`` says whether the
    path may be a symbolic link.
    """
    flags = os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK | os.O_NOCTTY
    descriptor = os.open(path, flags if follow else flags | os.O_NOFOLLOW)
    try:
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            raise OSError(errno.EINVAL, "it is not a regular file")
        content = bytearray()
        while chunk := os.read(descriptor, min(_CHUNK_BYTES, max_bytes + 1 - len(content))):
            content += chunk
            if len(content) > max_bytes:
                raise OSError(errno.EFBIG, f"it is larger than {max_bytes} bytes")
        return bytes(content)
    finally:
        os.close(descriptor)


def read_given(file: str | os.PathLike[str], *, max_bytes: int) -> bytes:
    """Read a file that the user has named, as ``read_regular`` does, but raise ``ConfigError`` on failure.

    The name ``-`` means standard input.
    """
    try:
        return _read_input(max_bytes) if os.fspath(file) == "-" else read_regular(file, max_bytes=max_bytes)
    except OSError as error:
        raise ConfigError((f"{os.fspath(file)}: cannot be read: {error.strerror or error}",)) from error


def _read_input(max_bytes: int) -> bytes:
    content = sys.stdin.buffer.read(max_bytes + 1)
    if len(content) > max_bytes:
        raise OSError(errno.EFBIG, f"it is larger than {max_bytes} bytes")
    return content
