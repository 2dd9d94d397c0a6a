"""The kubelet's call for a container's GPUs, as predicted from its call for VFs."""

import pytest
from deciding_node import GPU, VF, DecidingNode
from numaplace.core.model.pod import Container, Pod
from numaplace.core.placement.upcoming import upcoming_request

LAYOUT = ["G G N", "G G N"]


@pytest.mark.parametrize(
    ("vfs", "gpus", "expected"),
    [
        pytest.param({}, 1, (0, "", "G0 G1 G2 G3"), id="no affinity"),
        pytest.param({"offered": "N0.1 N1.0 N1.1"}, 1, (0, "", "G0 G1 G2 G3"), id="a VF is held unseen"),
        pytest.param({"offered": "N1.0 N1.1"}, 1, (0b10, "", "G2 G3"), id="the offer reveals the affinity"),
        pytest.param({"offered": "N1.0 N1.1"}, 2, (0b10, "", "G2 G3"), id="its GPUs just suffice"),
        pytest.param({"offered": "N1.0 N1.1"}, 3, (0b10, "G2 G3", "G0 G1"), id="it has too few GPUs"),
        pytest.param({"must_include": "N1.0 N1.1"}, 1, (0b10, "", "G2 G3"), id="it has too few VFs"),
    ],
)
def test_the_affinity_the_required_gpus_and_the_offer(vfs, gpus, expected):
    node = DecidingNode(LAYOUT)
    request = node.request(VF, 3 if "must_include" in vfs else 1, pending={GPU: gpus}, **vfs)
    call = upcoming_request(request, node.facts, GPU)
    assert (call.affinity, " ".join(call.must_include), " ".join(sorted(call.available))) == expected


def test_the_plugin_chooses_once_for_the_gpus_of_another_container():
    containers = Container("net", {VF: 1}, {VF: 1}), Container("main", {GPU: 2}, {GPU: 2})
    pod, node = Pod("uid", "default", "p", containers), DecidingNode(LAYOUT, plugins={GPU: "vendor"})
    assert node.ids(VF, 1, pod=pod, container="net", respond=lambda _: ["G2", "G3"]) == "N1.0"
    assert node.ids(GPU, 2, pod=pod, container="main", respond=lambda _: ["G0", "G1"]) == "G2 G3"
