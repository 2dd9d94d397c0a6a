"""Only a pod that gains devices without a grant shows that the kubelet calls another plugin."""

import pytest
from numaplace.core.model.device import Device
from numaplace.core.model.observation import Observation
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.last_holders import READMISSION_SECONDS
from numaplace.core.state.node_state import NodeState

GPU = "nvidia.com/gpu"


def after_list(state, **gpus_by_pod):
    pods = (
        PodUse("default", name, (ContainerUse("main", (DeviceBlock(GPU, (gpu,), (0,)),)),))
        for name, gpu in gpus_by_pod.items()
    )
    return state.observed(Observation(tuple(pods), Allocatable(), 0.0))


@pytest.mark.parametrize("noticed", ["before the empty List", "after the empty List"])
@pytest.mark.parametrize(
    ("listed", "bypasses"),
    [
        pytest.param({"running": "a"}, 0, id="the pod is admitted again"),
        pytest.param({"running": "b"}, 1, id="its namesake has another GPU"),
        pytest.param({"other": "a"}, 1, id="another pod has its GPU"),
        pytest.param({"running": "a", "other": "b"}, 1, id="a new pod comes with it"),
    ],
)
def test_after_a_kubelets_restart(noticed, listed, bypasses):
    state = NodeState(NumaTopology(nodes=(0,))).with_devices(GPU, [Device("a", (0,)), Device("b", (0,))])
    state = after_list(state, running="a")
    if noticed == "after the empty List":
        state = after_list(state)
    state = after_list(state.kubelet_restarted(now_seconds=0.0))
    assert after_list(state, **listed).bypass_counts.get(GPU, 0) == bypasses


@pytest.mark.parametrize("restarted_at", [None, -READMISSION_SECONDS - 1], ids=["never", "long ago"])
def test_without_a_recent_restart_a_namesake_with_the_same_gpu_has_bypassed_us(restarted_at):
    state = NodeState(NumaTopology(nodes=(0,))).with_devices(GPU, [Device("a", (0,))])
    if restarted_at is not None:
        state = state.kubelet_restarted(now_seconds=restarted_at)
    state = after_list(after_list(state, database="a"))
    assert after_list(state, database="a").bypass_counts == {GPU: 1}
