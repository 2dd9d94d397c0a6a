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

from numaplace.config.yamlfile.files import read_regular

StrPath = str | os.PathLike[str]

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
        self.calls: dict[Hashable, tuple[Callable[[], object], object]] = {}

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


def _recorded[**P, T: Hashable](read: Callable[P, T]) -> Callable[P, T]:
    @wraps(read)
    def recording(*args: P.args, **kwargs: P.kwargs) -> T:
        result = read(*args, **kwargs)
        if (reads := _reads.get()) is not None:
            # The result is part of the key, so that both results are kept if a file changes between two
            # reads. The recording then never counts as unchanged.
            reads.calls[read, args, result] = partial(read, *args, **kwargs), result
        return result

    return recording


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


def _record_error(path: StrPath, error: OSError) -> None:
    found = _errors.get()
    if found is not None and error.errno not in _NOT_FOUND:
        found.append(f"{os.fspath(path)}: {error.strerror}")


@_recorded
def read_text(path: StrPath) -> str:
    """Return the file's text, stripped of surrounding whitespace; empty if it is unreadable or too large.

    This uses plain system calls, which take a third of the time of a file object. That matters because a scan
    reads many hundreds of tiny files.
    """
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except OSError as error:
        _record_error(path, error)
        return ""
    try:
        content = b""
        while chunk := os.read(descriptor, _CHUNK_BYTES):
            content += chunk
            if len(content) > MAX_FILE_BYTES:
                return ""
    except OSError as error:
        _record_error(path, error)
        return ""
    finally:
        os.close(descriptor)
    return content.decode("utf-8", errors="replace").strip()


@_recorded
def read_foreign(path: StrPath, *, max_bytes: int) -> bytes:
    """Read a file that another program has written, with the checks of ``read_regular``; empty on errors."""
    try:
        return read_regular(path, max_bytes=max_bytes)
    except OSError as error:
        _record_error(path, error)
        return b""


def read_pairs(path: StrPath, separator: str) -> dict[str, str]:
    """Parse a file whose lines have a key, the separator and a value; empty if it cannot be read."""
    pairs = (line.partition(separator) for line in read_text(path).splitlines())
    return {key.strip(): value.strip() for key, _, value in pairs}


def read_int(path: StrPath) -> int | None:
    return to_int(_read_short(path).decode(errors="replace").strip())


@_recorded
def _read_short(path: StrPath) -> bytes:
    """Return the start of a file with a single ``read``; empty when it cannot be read."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            return os.read(descriptor, _SHORT_BYTES)
        finally:
            os.close(descriptor)
    except OSError as error:
        _record_error(path, error)
        return b""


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


@_recorded
def link_target(path: StrPath) -> str:
    """Return the link's target without resolving it; empty if the path is not a link."""
    try:
        return os.readlink(path)
    except OSError as error:
        _record_error(path, error)
        return ""


@_recorded
def names_in(path: StrPath) -> tuple[str, ...]:
    """Return the sorted names in a directory; empty when it cannot be read."""
    try:
        return tuple(sorted(os.listdir(path)))
    except OSError as error:
        _record_error(path, error)
        return ()


@_recorded
def exists(path: StrPath) -> bool:
    """Return whether the path exists, following links; False also if that cannot be determined."""
    try:
        os.stat(path)
    except OSError as error:
        _record_error(path, error)
        return False
    return True


@_recorded
def file_stamp(path: StrPath) -> tuple[int, ...] | None:
    """Return a value that changes whenever the file does; ``None`` if the file is not accessible."""
    try:
        found = os.stat(path)
    except OSError as error:
        _record_error(path, error)
        return None
    return (found.st_ino, found.st_mtime_ns, found.st_ctime_ns, found.st_size)


@_recorded
def inodes_in(path: StrPath) -> tuple[tuple[str, int], ...]:
    """Return the sorted names in a directory, each with its inode; empty when it cannot be read."""
    try:
        with os.scandir(path) as entries:
            return tuple(sorted([(entry.name, entry.inode()) for entry in entries]))
    except OSError as error:
        _record_error(path, error)
        return ()


@_recorded
def is_directory(path: StrPath) -> bool:
    return os.path.isdir(path)


def existing_directories(*paths: Path) -> tuple[Path, ...]:
    return tuple(dict.fromkeys(filter(is_directory, paths)))
