"""Applies the output of ``kubelet-config`` as docs/kubelet.md says for kubeadm."""

import re
from pathlib import Path

from cluster.kubelet import STATE, Kubelet


def start_with_drop_in(kubelet: Kubelet, file: Path) -> None:
    """The file replaces its predecessor. The node's own ``/var/lib/kubelet`` stands in for ``/etc``."""
    directory = Path(kubelet.paths["devicePluginDirectory"]).with_name("kubelet.conf.d")
    directory.mkdir(exist_ok=True)
    (directory / file.name).write_text(file.read_text())
    kubelet.restart_with({"--config-dir": STATE / directory.name, "enforceNodeAllocatable": ["none"]})


def printed_commands(messages: str) -> list[str]:
    return re.findall(r"(?m)^ {5}(\S.*)$", messages)
