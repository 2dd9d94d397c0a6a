"""Files, directories and links of a fake host, named relative to its root."""

import os
import shutil
from pathlib import Path


class FakeTree:
    """Writes below one root; parents are made as needed."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self._bridges: dict[str, tuple[str, ...]] = {}

    def path(self, name: str) -> Path:
        return self.root / name

    def put_below(self, address: str, bridges: tuple[str, ...]) -> None:
        """Set the host bridge and bridges above a function. By default it is directly below a host bridge."""
        self._bridges[address] = bridges

    def pci(self, address: str) -> str:
        """Return the name of a PCI function's directory, where a real sysfs has it."""
        return "/".join(("sys/devices", *self.bridges(address), address))

    def bridges(self, address: str) -> tuple[str, ...]:
        link = self.path(f"sys/bus/pci/devices/{address}")
        if address not in self._bridges and link.is_symlink():
            # The tree is a copy, or another process has written it, so only the link shows the bridges.
            parts = link.readlink().parts
            return parts[parts.index("devices") + 1 : -1]
        return self._bridges.get(address, (f"pci{address.rsplit(':', 1)[0]}",))

    def directory(self, name: str) -> str:
        self.path(name).mkdir(parents=True, exist_ok=True)
        return name

    def file(self, name: str, text: str) -> None:
        """Write a file, with the trailing newline that sysfs has."""
        with open(self._with_parent(name), "wb", buffering=0) as file:
            file.write(f"{text}\n".encode() if text else b"")

    def link(self, name: str, target: str) -> None:
        """Make or replace a relative symbolic link to ``target``, also a name below the root."""
        path = self._with_parent(name)
        if os.path.lexists(path):
            self.remove(name)
        os.symlink(os.path.relpath(os.path.join(self.root, target), os.path.dirname(path)), path)

    def _with_parent(self, name: str) -> str:
        """Create the parent directory and return the path. Strings are faster than ``Path`` objects here."""
        path = os.path.join(self.root, name)
        if not os.path.isdir(parent := os.path.dirname(path)):
            os.makedirs(parent, exist_ok=True)
        return path

    def remove(self, name: str) -> None:
        """Remove a file, link or directory tree; nothing happens when there is none."""
        path = self.path(name)
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)

    def count(self, name: str, prefix: str) -> int:
        path = self.path(name)
        return sum(entry.startswith(prefix) for entry in os.listdir(path)) if path.is_dir() else 0
