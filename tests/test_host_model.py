"""Tests share the files of a fake host, so no change may reach the next test."""

import os
import shutil
from pathlib import Path

import pytest
from doubles.host import FakeHost
from host_model import HostModel

GPU = "0000:17:00.0"
CHANGES = {
    "rewritten": lambda device: (device / "numa_node").write_text("1\n"),
    "unreadable file": lambda device: (device / "numa_node").chmod(0),
    "unreadable directory": lambda device: device.chmod(0),
    "added": lambda device: os.mkfifo(device / "pipe"),
    "relinked": lambda device: ((device / "driver").unlink(), (device / "driver").symlink_to("other")),
    "removed": lambda device: shutil.rmtree(device.resolve()),
}


def listing(host: FakeHost) -> dict[Path, int]:
    return {path: path.lstat().st_mode for path in host.tree.root.rglob("*")}


@pytest.mark.parametrize("change", CHANGES)
def test_changes_are_undone(change: str, root: Path) -> None:
    original = FakeHost(root / "original")
    original.gpu("nvidia", GPU, numa=0)
    model = HostModel.of(original)
    first = model.linked_at(root / "first")
    before = listing(first)
    CHANGES[change](first.roots.sysfs / "bus/pci/devices" / GPU)
    assert model.linked_at(root / "meanwhile").tree.root != first.tree.root
    (root / "first").unlink()
    second = model.linked_at(root / "second")
    assert listing(second) == before
    assert HostModel.of(second).entries == model.entries
