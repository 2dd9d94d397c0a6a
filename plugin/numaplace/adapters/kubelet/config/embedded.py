"""Finds the flags of a kubelet that is embedded in another program, and so has no command line.

K3s and RKE2 take the flags as ``kubelet-arg``, in their configuration files or on their own command line.
Both programs hide their command line while they run, so it is read from their systemd unit instead. MicroK8s
has a file with one flag on each line.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from numaplace.adapters.host.files import names_in
from numaplace.config.yamlfile.document import load_plain
from numaplace.config.yamlfile.files import read_regular

_MICROK8S = "var/snap/microk8s/current/args/kubelet"
_RANCHER: Mapping[str, tuple[str, ...]] = {
    "k3s": ("k3s", "k3s-agent"),
    "rke2": ("rke2-server", "rke2-agent"),
}
"""The names of each program's systemd services."""
_SERVICES = "etc/systemd/system"
_ARGUMENT = re.compile(r"""--kubelet-arg[=\s'"]+([A-Za-z][\w-]*=[^\s'"\\]*)""", re.ASCII)
_MAX_BYTES = 1 << 20


def embedded_flags(root: Path) -> tuple[Sequence[str], Sequence[str]]:
    """Return the flags as ``--name=value``, and the files in which they were found.

    If a flag is repeated, a later one takes precedence. ``root`` is the root of the host's file system.
    """
    flags: list[str] = []
    sources: list[str] = []
    for path, found in _files(root):
        if found:
            flags += found
            sources.append(f"/{path.relative_to(root)}")
    return flags, sources


def _files(root: Path) -> Iterator[tuple[Path, Sequence[str]]]:
    args = root / _MICROK8S
    yield args, [line.strip() for line in _text(args).splitlines() if line.strip().startswith("--")]
    for program, services in _RANCHER.items():
        directory = root / "etc/rancher" / program
        drop_ins = sorted(one for one in names_in(directory / "config.yaml.d") if one.endswith(".yaml"))
        for name in ("config.yaml", *(f"config.yaml.d/{one}" for one in drop_ins)):
            yield directory / name, [f"--{one}" for one in _arguments(_text(directory / name))]
        for service in services:
            file = root / _SERVICES / f"{service}.service"
            yield file, [f"--{one}" for one in _ARGUMENT.findall(_text(file))]


def _arguments(text: str) -> Iterator[str]:
    try:
        document: Any = load_plain(text)
    except ValueError:
        return
    for key in ("kubelet-arg", "kubelet-arg+"):
        value = document.get(key) if isinstance(document, dict) else None
        yield from (str(one) for one in (value if isinstance(value, list) else [value]) if one is not None)


def _text(path: Path) -> str:
    try:
        return read_regular(path, max_bytes=_MAX_BYTES).decode(errors="replace")
    except OSError:
        return ""
