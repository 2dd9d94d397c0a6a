"""The verdict for a whole pod, on two NUMA nodes of 8 VFs of which the second is full."""

import pytest
from numaplace.core.managers.cpu.policy import NoneCpuPolicy
from numaplace.core.managers.memory.policies import NoneMemoryPolicy
from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.model.topology import NumaTopology
from numaplace.core.pinning.allocator import NO_MEMORY
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.state import DeviceGroup, ManagersState, StateUnknown
from numaplace.core.steering.turn import MAX_CONTAINERS, plan_turn
from numaplace.core.topology_manager.options import PolicyName

VF = "example.com/vf"


def turn(apps, *, init=(), used=(0, 8), policy=PolicyName.SINGLE_NUMA_NODE, unknown=None):
    cpu, memory = NoneCpuPolicy(), NoneMemoryPolicy(NO_MEMORY)
    node = KubeletModel(NumaTopology(nodes=(0, 1)), policy, cpu=cpu, memory=memory)
    groups = tuple(DeviceGroup(1 << numa, 8, 8, count) for numa, count in enumerate(used))
    state = unknown or ManagersState({VF: groups}, cpu.initial_state(), memory.initial_state())
    pod = Pod(
        "uid",
        "default",
        "p",
        tuple(Container(f"c{n}", {VF: size}, {VF: size}) for n, size in enumerate(apps)),
        tuple(Container("init", {VF: size}, {VF: size}, ContainerKind.INIT) for size in init),
    )
    return plan_turn(node, state, pod, settings=PlacementSettings())


def test_an_app_container_reuses_the_devices_of_an_init_container():
    found = turn([6], init=[6])
    assert (found.rejected, found.mask) == (False, 0b01)


def test_a_rejection_names_the_container_the_resource_and_the_amount():
    found = turn([6, 6])
    assert (found.rejected, found.prediction.reason) == (True, "TopologyAffinityError")
    assert (
        f"for container c1 {VF} (6) fits nowhere (free: 2 on NUMA 0, 0 on NUMA 1)" in found.prediction.cause
    )


@pytest.mark.parametrize(
    "case",
    [
        pytest.param({"apps": [6, 6], "unknown": StateUnknown("no List")}, id="unknown state"),
        pytest.param({"apps": [6, 6], "policy": None}, id="unknown policy"),
        pytest.param({"apps": [1] * (MAX_CONTAINERS + 1)}, id="too many containers"),
        pytest.param(
            {"apps": [10, 7], "used": (0, 0), "policy": PolicyName.RESTRICTED}, id="after a wide container"
        ),
    ],
)
def test_an_uncertain_rejection_is_no_verdict(case):
    assert not turn(**case).rejected
