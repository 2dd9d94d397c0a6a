"""The version of the running kubelet, by its own program, where its process is visible."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Callable
from pathlib import Path

from numaplace.adapters.host.files import read_text
from numaplace.adapters.kubelet.sockets import trusted_listener

LIMIT_SECONDS = 15.0
"""Each retry starts the program anew, so it must fit on a slow node: an emulated one needs more than 5 s.

The daemon's lookup has 30 s, of which the API server can need 10 afterwards (``daemon.kubelet_probe``).
"""
_ANSWER = re.compile(r"Kubernetes (v\d\S*)", re.ASCII)


def running_version(socket: Path, *, procfs: Path, listener: Callable[[Path], int] = trusted_listener) -> str:
    """Act as ``ask_version`` for a caller that cannot repeat the call: empty after a timeout."""
    try:
        return ask_version(socket, procfs=procfs, listener=listener)
    except TimeoutError:
        return ""


def ask_version(socket: Path, *, procfs: Path, listener: Callable[[Path], int] = trusted_listener) -> str:
    """Return the version of the kubelet that listens at the socket; empty if its process is not visible.

    The program is the one that runs, whatever is at its path now. ``TimeoutError`` if it is too slow.
    """
    pid = listener(socket)
    process = procfs / str(pid)
    if not pid or read_text(process / "comm") != "kubelet":
        return ""
    try:
        answer = subprocess.run(  # noqa: S603 - root's own kubelet, by its process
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
