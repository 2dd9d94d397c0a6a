"""Reads sysfs, procfs and devfs without ever raising an error.

Any file there can vanish, become unreadable or contain garbage between two reads. Every function here then
returns an empty value, and the caller decides what that means.

Two context managers give more detail. ``collecting_read_errors`` collects the errors, so that a caller can
tell a missing file from an unreadable one. ``noting_reads`` records the reads, so that a caller can check
later whether anything that it read has changed.
"""

import errno
import os
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial, wraps
from pathlib import Path
from typing import Concatenate

from numaplace.config.yamlfile.files import read_regular

StrPath = str | os.PathLike[str]
type _Read[**P, T] = Callable[Concatenate[StrPath, P], T]

MAX_FILE_BYTES = 1 << 20
"""The size limit of a file. The kernel's files have only a few KiB."""

_CHUNK_BYTES = 1 << 16
_SHORT_BYTES = 256
_MOST_DIGITS = 20

_NOT_FOUND = frozenset(
    {
        errno.ENOENT, errno.ENOTDIR, errno.EISDIR, errno.ELOOP, errno.ENAMETOOLONG, errno.EINVAL,
        errno.ENODEV, errno.ENXIO, errno.EOPNOTSUPP, errno.ENODATA, errno.EFBIG,
    }
)  # fmt: skip
"""The errors that prove that a file, link or attribute does not exist. After other errors, it may exist."""

_errors: ContextVar[list[str] | None] = ContextVar("trouble", default=None)


class Reads:
    """A recording of reads and their results."""

    def __init__(self) -> None:
        self.calls: dict[tuple[object, ...], tuple[Callable[[], object], object]] = {}

    def unchanged(self) -> bool:
        """Repeat the reads, and return whether all results are the same. An empty recording returns False."""
        return bool(self.calls) and all(read() == result for read, result in self.calls.values())


_reads: ContextVar[Reads | None] = ContextVar("reads", default=None)


@contextmanager
def noting_reads() -> Iterator[Reads]:
    """Record the reads that go through this module while the context is open."""
    found = Reads()
    token = _reads.set(found)
    try:
        yield found
    finally:
        _reads.reset(token)


def _reading[**P, T: Hashable, E: Hashable](*, unreadable: E) -> Callable[[_Read[P, T]], _Read[P, T | E]]:
    """Make a function return ``unreadable`` after an ``OSError``, and record its errors and results."""

    def decorate(read: _Read[P, T]) -> _Read[P, T | E]:
        def attempt(path: StrPath, /, *args: P.args, **kwargs: P.kwargs) -> T | E:
            try:
                return read(path, *args, **kwargs)
            except OSError as error:
                if (found := _errors.get()) is not None and error.errno not in _NOT_FOUND:
                    found.append(f"{os.fspath(path)}: {error.strerror}")
                return unreadable

        @wraps(read)
        def recording(path: StrPath, /, *args: P.args, **kwargs: P.kwargs) -> T | E:
            result = attempt(path, *args, **kwargs)
            if (reads := _reads.get()) is not None:
                # The result is part of the key, so that both results are kept if a file changes between two
                # reads. The recording then never counts as unchanged.
                reads.calls[read, path, result] = partial(attempt, path, *args, **kwargs), result
            return result

        return recording

    return decorate


@contextmanager
def collecting_read_errors() -> Iterator[list[str]]:
    """Collect the errors of files that may exist but cannot be read.

    If these contexts are nested, the outer context also gets the errors of the inner one.
    """
    found: list[str] = []
    token = _errors.set(found)
    try:
        yield found
    finally:
        _errors.reset(token)
        if (enclosing := _errors.get()) is not None:
            enclosing.extend(found)


@_reading(unreadable="")
def read_text(path: StrPath) -> str:
    """Return the file's text, stripped of surrounding whitespace; empty if it is unreadable or too large.

    This uses plain system calls, which take a third of the time of a file object. That matters because a scan
    reads many hundreds of tiny files.
    """
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        content = b""
        while chunk := os.read(descriptor, _CHUNK_BYTES):
            content += chunk
            if len(content) > MAX_FILE_BYTES:
                return ""
    finally:
        os.close(descriptor)
    return content.decode("utf-8", errors="replace").strip()


@_reading(unreadable=b"")
def read_foreign(path: StrPath, *, max_bytes: int) -> bytes:
    """Read a file that another program has written, with the checks of ``read_regular``; empty on errors."""
    return read_regular(path, max_bytes=max_bytes)


def read_pairs(path: StrPath, separator: str) -> dict[str, str]:
    """Parse a file whose lines have a key, the separator and a value; empty if it cannot be read."""
    pairs = (line.partition(separator) for line in read_text(path).splitlines())
    return {key.strip(): value.strip() for key, _, value in pairs}


def read_int(path: StrPath) -> int | None:
    return to_int(_read_short(path).decode(errors="replace").strip())


@_reading(unreadable=b"")
def _read_short(path: StrPath) -> bytes:
    """Return the start of a file with a single ``read``; empty when it cannot be read."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        return os.read(descriptor, _SHORT_BYTES)
    finally:
        os.close(descriptor)


def to_int(text: str, *, base: int = 10) -> int | None:
    """Parse a number of at most 64 bits, as the kernel writes it; ``None`` for any other text."""
    if len(text) > _MOST_DIGITS or "_" in text or not text.isascii():
        return None
    try:
        return int(text, base)
    except ValueError:
        return None


def link_name(path: StrPath) -> str:
    """Return the last part of the link's target (sysfs: ``driver``, ``physfn``); empty without a link."""
    return link_target(path).rpartition("/")[2]


@_reading(unreadable="")
def link_target(path: StrPath) -> str:
    """Return the link's target without resolving it; empty if the path is not a link."""
    return os.readlink(path)


@_reading(unreadable=())
def names_in(path: StrPath) -> tuple[str, ...]:
    """Return the sorted names in a directory; empty when it cannot be read."""
    return tuple(sorted(os.listdir(path)))


@_reading(unreadable=False)
def exists(path: StrPath) -> bool:
    """Return whether the path exists, following links; False also if that cannot be determined."""
    os.stat(path)
    return True


@_reading(unreadable=None)
def file_stamp(path: StrPath) -> tuple[int, ...] | None:
    """Return a value that changes whenever the file does; ``None`` if the file is not accessible."""
    found = os.stat(path)
    return (found.st_ino, found.st_mtime_ns, found.st_ctime_ns, found.st_size)


@_reading(unreadable=())
def inodes_in(path: StrPath) -> tuple[tuple[str, int], ...]:
    """Return the sorted names in a directory, each with its inode; empty when it cannot be read."""
    with os.scandir(path) as entries:
        return tuple(sorted([(entry.name, entry.inode()) for entry in entries]))


@_reading(unreadable=False)
def is_directory(path: StrPath) -> bool:
    return os.path.isdir(path)


def existing_directories(*paths: Path) -> tuple[Path, ...]:
    return tuple(dict.fromkeys(filter(is_directory, paths)))
