"""A device in the checkpoint is free only if no pod of the kubelet can hold it."""

import json

import pytest
from numaplace.adapters.apiserver.objects import read_pod
from numaplace.core.model.podresources import DeviceBlock
from numaplace.core.state.attribution import Specs
from numaplace.core.state.released_devices import released_devices

VF = "intel.com/vf"
MANIFEST = {
    "metadata": {"namespace": "default", "name": "web", "uid": "active"},
    "spec": {"initContainers": [{"name": "setup"}], "containers": [{"name": "main"}]},
}
ACTIVE = read_pod(json.dumps(MANIFEST).encode())
CHECKPOINT = {
    (uid, container): [DeviceBlock(VF, (f"vf-of-{uid}",))]
    for uid, container in (("active", "main"), ("rejected", "main"), ("static", "setup"))
}


@pytest.mark.parametrize(
    ("listed", "dropped", "released"),
    [
        pytest.param([ACTIVE.key], 0, {VF: {"vf-of-rejected"}}, id="all pods are known"),
        pytest.param([], 0, {}, id="a pod is not admitted again yet"),
        pytest.param([ACTIVE.key, ("default", "other")], 0, {}, id="a listed pod is unknown"),
        pytest.param([ACTIVE.key], 1, {}, id="a spec was too large"),
    ],
)
def test_only_the_devices_of_ended_pods_are_released(listed, dropped, released):
    active = Specs({ACTIVE.key: ACTIVE}, dropped=dropped)
    assert released_devices(CHECKPOINT, active, listed=listed) == released
