"""The symbolic links that numaplace registers with a kubelet before 1.37 (see ``core.attaching``).

numaplace registers a resource that a vendor's device plugin already serves, so that the kubelet calls
numaplace. As the socket's path, numaplace registers a link that points to its own socket. Once the kubelet
has connected, numaplace points the link at the plugin's socket. If numaplace exits, the kubelet dials the
link again, and so reaches the plugin.

Each registration has its own link, because the kubelet may still call the plugin through the previous link.
For the same reason, a link is kept after its daemon has exited and its ``AttachRecord`` is gone. It is
removed only when the kubelet has accepted a later link.
"""

import os
import secrets
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.kubelet.constants import OWN_DIRECTORY
from numaplace.adapters.kubelet.sockets import socket_prefix
from numaplace.core.model.names import ResourceName
from numaplace.core.model.vendors import lasting_name


@dataclass(frozen=True, slots=True)
class Links:
    """The links of one resource. ``directory`` is the kubelet's device plugin directory.

    Failures raise ``OSError``.
    """

    directory: Path
    resource: ResourceName

    def create(self, socket: Path) -> Path:
        link = self.directory / OWN_DIRECTORY / f"{socket_prefix(self.resource)}{secrets.token_hex(4)}.link"
        link.parent.mkdir(mode=0o700, exist_ok=True)
        link.symlink_to(self._target(socket))
        return link

    def turn(self, link: Path, socket: Path) -> None:
        """Point the link at another socket, atomically."""
        self.create(socket).replace(link)

    def to(self, socket: Path) -> Path:
        """Return a link to the socket. An existing link is reused, which also works on a read-only disk."""
        for link in self._all():
            # SELinux can deny access to a link that an earlier pod of numaplace has created.
            with suppress(OSError):
                if link.readlink() == self._target(socket):
                    return link
        return self.create(socket)

    def follow(self, socket: Path) -> None:
        """Point the links to a plugin's former sockets at its present one. Never raises."""
        name = lasting_name(socket.name, self.resource)
        with suppress(OSError):
            for link in self._all():
                with suppress(OSError):
                    former = link.readlink().name
                    if former != socket.name and lasting_name(former, self.resource) == name:
                        self.turn(link, socket)

    def keep_only(self, kept: Path) -> None:
        with suppress(OSError):
            for link in self._all():
                if link != kept:
                    link.unlink()

    def _all(self) -> list[Path]:
        return list((self.directory / OWN_DIRECTORY).glob(f"{socket_prefix(self.resource)}*.link"))

    def _target(self, socket: Path) -> Path:
        """Return a relative path, because the kubelet may see the directory at another path."""
        return Path(os.path.relpath(socket, self.directory / OWN_DIRECTORY))
