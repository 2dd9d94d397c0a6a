"""docs/kind.md: its files do what it says, with the real daemon and an emulated kubelet."""

from __future__ import annotations

import asyncio
import io
import shutil
from pathlib import Path
from typing import Any

import pytest
from doc_commands import excerpts, shows
from in_memory import short_folder
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.config.yamlfile.document import yaml_text
from numaplace.core.model.names import ResourceName
from numaplace.core.model.topology import NumaTopology
from numaplace.demo.emulator import KubeletEmulator
from numaplace.demo.emulator.values import ContainerSpec, EmulatedNode, PodSpec
from numaplace.demo.process import running_daemon
from yaml_text import read_all_yaml, read_yaml

KIND = Path(__file__).resolve().parents[2] / "docs/examples/kind"
WIDGET = ResourceName("example.com/widget")
VALUES: dict[str, Any] = read_yaml((KIND / "values.yaml").read_text())
NODE_OF = {one["id"]: one["numaNode"] for one in VALUES["declaredFiles"]["widgets.yaml"]["devices"]}
_DRAWINGS = [shown for command, shown in excerpts(KIND.parents[1] / "kind.md") if "inspect" in command]
SHOWN = dict(zip(("most-allocated", "least-allocated"), _DRAWINGS, strict=True))
LAPTOP = EmulatedNode(NumaTopology((0,), {0: frozenset(range(4))}), memory_bytes={0: 2**33})


def configuration(folder: Path, strategy: str) -> Path:
    """The chart's configuration, with the paths of this machine for those in the daemon's container."""
    devices = folder / "widgets.yaml"
    devices.write_text(yaml_text(VALUES["declaredFiles"]["widgets.yaml"]))
    shutil.copytree(KIND / "numa", folder / "sys/devices/system")
    file = folder / "config.yaml"
    file.write_text(
        yaml_text(
            {
                "strategy": strategy,
                "deadline": "10s",
                "resources": [{"name": WIDGET, "declared": {"file": str(devices)}}],
                "http": {"address": ""},
                "host": {"sysfs": str(folder / "sys")},
                "kubelet": {
                    "devicePluginDirectory": str(folder / "device-plugins"),
                    "podResourcesSocket": str(folder / "pod-resources/kubelet.sock"),
                },
            }
        )
    )
    return file


@pytest.mark.parametrize(
    ("strategy", "expected"),
    [
        ("most-allocated", {"small-a": {0}, "small-b": {0}, "large": {1}}),
        ("least-allocated", {"small-a": {0}, "small-b": {1}, "large": {0, 1}}),
    ],
)
async def test_the_small_pods_leave_a_numa_node_to_the_large_one(
    strategy: str, expected: dict[str, set[int]]
) -> None:
    found = {}
    with short_folder() as folder:
        file = configuration(folder, strategy)
        async with KubeletEmulator(folder, LAPTOP) as kubelet, running_daemon(file):
            await kubelet.wait_registered(WIDGET, count=len(NODE_OF), timeout_seconds=60)
            for pod in read_all_yaml((KIND / "pods.yaml").read_text()):
                (container,) = pod["spec"]["containers"]
                name, limits = pod["metadata"]["name"], container["resources"]["limits"]
                admission = await kubelet.admit(PodSpec("default", name, (ContainerSpec("main", limits),)))
                found[name] = {NODE_OF[one] for one in admission.containers["main"][WIDGET]}
            console = Console(out=io.StringIO(), err=io.StringIO(), env={})
            assert await asyncio.to_thread(main, ["inspect", "--config", str(file)], console) == 0
    assert found == expected
    assert SHOWN[strategy]
    assert shows(console.out.getvalue(), SHOWN[strategy]), console.out.getvalue()
