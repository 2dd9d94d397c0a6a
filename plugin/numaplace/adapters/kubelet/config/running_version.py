"""Finds the running kubelet's version by executing its binary with ``--version``.

This works only where the kubelet's process is visible.
"""

import re
import subprocess
from collections.abc import Callable
from pathlib import Path

from numaplace.adapters.host.files import read_text
from numaplace.adapters.kubelet.sockets import trusted_listener

LIMIT_SECONDS = 15.0
"""The timeout of ``kubelet --version``.

A retry starts the program from the beginning, so one attempt must be long enough for a slow node. An emulated
node needs more than 5 s. The timeout cannot be much longer either: the daemon allows 30 s for finding the
version (``daemon.kubelet_probe``). If this attempt fails, the daemon asks the API server, which may take 10 s
of that time.
"""
_ANSWER = re.compile(r"Kubernetes (v\d\S*)", re.ASCII)


def running_version(socket: Path, *, procfs: Path, listener: Callable[[Path], int] = trusted_listener) -> str:
    """Return the result of ``query_version``, or an empty string after a timeout.

    This is for callers that cannot try again later.
    """
    try:
        return query_version(socket, procfs=procfs, listener=listener)
    except TimeoutError:
        return ""


def query_version(socket: Path, *, procfs: Path, listener: Callable[[Path], int] = trusted_listener) -> str:
    """Return the version of the kubelet that listens at the socket; empty if its process is not visible.

    This executes the binary of the running process, even if an upgrade has since replaced the file at its
    path. Raises ``TimeoutError`` if that takes too long.
    """
    pid = listener(socket)
    process = procfs / str(pid)
    if not pid or read_text(process / "comm") != "kubelet":
        return ""
    try:
        answer = subprocess.run(  # noqa: S603 - the binary of root's own kubelet process
            [process / "exe", "--version"],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=LIMIT_SECONDS,
            check=False,
            env={},
        )
    except subprocess.TimeoutExpired:
        raise TimeoutError(f"kubelet --version did not exit within {LIMIT_SECONDS:g} s") from None
    except OSError:
        return ""
    match = _ANSWER.match(answer.stdout.decode(errors="replace"))
    return match[1] if match else ""
