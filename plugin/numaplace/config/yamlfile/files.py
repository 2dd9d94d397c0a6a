"""Reads files that users or other programs name, with a size limit and without blocking on a pipe."""

import errno
import os
import re
import stat
import sys
from contextlib import nullcontext

from numaplace.util.errors import ConfigError

_CHUNK_BYTES = 1 << 16
_INHERITED = re.compile(r"/dev/stdin|/(dev|proc/self)/fd/\d+")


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


def is_stream(file: str | os.PathLike[str]) -> bool:
    """Return whether the name is ``-``, or a pipe that the shell has passed, as for ``<(ssh gpu1 ...)``.

    A stream can be read only once. Other pipes do not count, because they may never get a writer.
    """
    name = os.fspath(file)
    return name == "-" or (_INHERITED.fullmatch(name) is not None and not os.path.isfile(name))


def read_named(file: str | os.PathLike[str], *, max_bytes: int, follow: bool = True) -> bytes:
    """Read a file that the user may have named: as ``read_regular`` does, but also accept a stream."""
    if not is_stream(file):
        return read_regular(file, max_bytes=max_bytes, follow=follow)
    with nullcontext(sys.stdin.buffer) if os.fspath(file) == "-" else open(file, "rb") as stream:
        content = stream.read(max_bytes + 1)
    if len(content) > max_bytes:
        raise OSError(errno.EFBIG, f"it is larger than {max_bytes} bytes")
    return content


def read_given(file: str | os.PathLike[str], *, max_bytes: int) -> bytes:
    """Read a file as ``read_named`` does, but raise ``ConfigError`` on failure."""
    try:
        return read_named(file, max_bytes=max_bytes)
    except OSError as error:
        raise ConfigError((f"{os.fspath(file)}: cannot be read: {error.strerror or error}",)) from error
