"""Plugins are identified by their sockets, and only where that is certain."""

from __future__ import annotations

import socket
from contextlib import ExitStack

import pytest
from numaplace.adapters.kubelet.plugin_sockets import certain_sockets, vendor_at

GPU, VF, CARD = "nvidia.com/gpu", "nvidia.com/vf", "example.com/card"


@pytest.mark.parametrize(
    ("listening", "stale", "named", "expected"),
    [
        (["d/nvidia-gpu.sock", "plugins_registry/nvidia.com_vf.sock"], [], {}, {GPU: "nvidia", VF: "sriov"}),
        (["d/nvidiaGPU-2.sock"], ["d/nvidia-gpu.sock"], {}, {GPU: ""}),
        (["d/nvidiaGPU-2.sock", "d/nvidia-gpu.sock"], [], {}, {}),
        (["d/example.com_card"], [], {}, {}),
        (["d/example.com_card", "d/numaplace-card"], [], {CARD: "*card"}, {CARD: ""}),
        (["d/nvidia-gpu.sock"], [], {CARD: "*.sock"}, {}),
    ],
    ids=["one domain", "stale", "two plugins", "built like AMD's", "named", "two resources"],
)
def test_vendors(root, listening, stale, named, expected):
    with ExitStack() as stack:
        for name in (*listening, *stale):
            (root / name).parent.mkdir(exist_ok=True)
            server = stack.enter_context(socket.socket(socket.AF_UNIX))
            server.bind(str(root / name))
            if name in listening:
                server.listen()
        found = certain_sockets([GPU, VF, CARD], [root / "d"], named=named)
        assert {name: vendor_at(path, name) for name, path in found.items()} == expected
