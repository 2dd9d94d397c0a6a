"""Plugins are identified by their sockets, and only where that is certain."""

import socket
from contextlib import ExitStack
from pathlib import Path

import pytest
from numaplace.adapters.kubelet.plugin_sockets import certain_sockets, socket_owners, vendor_at

GPU, VF, CARD = "nvidia.com/gpu", "nvidia.com/vf", "example.com/card"
SESSION = "d/nvidia-gpu-3fa9c01e.sock"


@pytest.mark.parametrize(
    ("listening", "stale", "named", "expected"),
    [
        (["d/nvidia-gpu.sock", "plugins_registry/nvidia.com_vf.sock"], [], {}, {GPU: "nvidia", VF: "sriov"}),
        (["d/nvidiaGPU-2.sock"], ["d/nvidia-gpu.sock"], {}, {GPU: ""}),
        (["d/nvidiaGPU-2.sock", "d/nvidia-gpu.sock"], [], {}, {}),
        (["d/example.com_card"], [], {}, {}),
        (["d/example.com_card", "d/numaplace-card"], [], {CARD: "*card"}, {CARD: ""}),
        (["d/nvidia-gpu.sock"], [], {CARD: "*.sock"}, {}),
        ([SESSION], ["d/nvidia-gpu.sock", "d/nvidia-gpu-90b2d7a4.sock"], {}, {GPU: "nvidia"}),
        ([SESSION], [], {GPU: "nvidia-gpu.sock"}, {GPU: "nvidia"}),
        ([SESSION], [], {GPU: "nvidia-gpu-*.sock"}, {GPU: "nvidia"}),
        ([SESSION, "d/nvidia-gpu-90b2d7a4.sock"], [], {}, {}),
        (["d/nvidia-gpu.shared-3fa9c01e.sock", "d/nvidia-gpu-manager.sock"], [], {}, {}),
        (["d/card-3fa9c01e.sock"], [], {CARD: "card.sock"}, {}),
    ],
    ids=[
        *("one domain", "stale", "two plugins", "built like AMD's", "named", "two resources"),
        *("session", "named without session", "named with session", "two sessions", "similar", "no sessions"),
    ],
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


@pytest.mark.parametrize(
    ("resources", "served", "names", "surplus"),
    [
        pytest.param([GPU], [GPU], ["nvidia-gpu.sock"], [], id="an attached resource keeps its socket"),
        pytest.param([GPU, CARD], [], ["nvidia-gpu.sock", "a.sock"], [], id="a resource for each socket"),
        pytest.param([GPU, CARD], [CARD], ["nvidia-gpu.sock", "a.sock"], ["a.sock"], id="our own resource"),
        pytest.param([GPU, "numaplace.io/numa"], [], ["nvidia-gpu.sock", "a.sock"], ["a.sock"], id="marker"),
        pytest.param([CARD], [], ["a.sock", "b.sock"], ["a.sock", "b.sock"], id="one socket too many"),
    ],
)
def test_only_sockets_that_no_resource_explains_are_surplus(resources, served, names, surplus):
    owners = socket_owners(resources, [Path("device-plugins", name) for name in names], named={})
    assert [path.name for path in owners.surplus(served=served, is_endpoint=lambda _: True)] == surplus


def test_a_drivers_socket_is_no_unknown_plugin():
    driver, other = Path("/k/plugins_registry/ebs.csi.aws.com-reg.sock"), Path("/k/plugins_registry/a.sock")
    assert socket_owners([GPU], [driver, other], named={}).unknown == {other}
