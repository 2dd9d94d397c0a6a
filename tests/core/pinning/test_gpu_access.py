"""Which containers an update could deprive of their GPUs, and which device nodes prevent that."""

import pytest
from numaplace.adapters.nri.values import ANY, GpuRequest
from numaplace.core.pinning.gpu_access import AT_RISK, SAFE, UNDECIDED, NvidiaDriver, gpu_access

DRIVER = NvidiaDriver({"GPU-a": 3, "GPU-b": 0, "GPU-c": 1}, uvm_major=509)
CONTROL = {
    "/dev/nvidiactl": (195, 255),
    "/dev/nvidia-modeset": (195, 254),
    "/dev/nvidia-uvm": (509, 0),
    "/dev/nvidia-uvm-tools": (509, 1),
}
A, B = {"/dev/nvidia3": (195, 3)}, {"/dev/nvidia0": (195, 0)}
NEW = {"cgroups_path": "kubepods.slice:cri-containerd:1", "may_add": True}
NEW |= {"is_node_agent": False, "sets_variable": False}


def judged(visible, *allocated, driver=DRIVER, spec=frozendict(), **facts):
    return gpu_access(GpuRequest(visible, **spec), driver, allocated=allocated, **NEW | facts)


@pytest.mark.parametrize(
    ("visible", "allocated", "own"),
    [
        ("GPU-a", ["GPU-a"], A),
        ("GPU-b,GPU-a", ["GPU-a", "0000:3b:00.2", "GPU-b"], A | B),
        ("GPU-a", ["GPU-a::2", "GPU-a::5"], A),
        ("GPU-a", ["GPU-a", "GPU-b"], A),
        ("all", ["GPU-b"], B),
        ("/var/run/nvidia-container-devices", ["GPU-a"], A),
    ],
)
def test_a_new_container_gets_only_its_allocated_gpus_and_a_running_one_is_at_risk(visible, allocated, own):
    access = judged(visible, *allocated)
    assert (access.at_risk, access.devices) == (False, own | CONTROL)
    assert judged(visible, *allocated, may_add=False) == AT_RISK


@pytest.mark.parametrize(
    ("visible", "allocated", "more"),
    [
        ("GPU-a", [], {}),
        ("GPU-a,GPU-c", ["GPU-a"], {}),
        ("0", ["GPU-b"], {}),
        ("MIG-a", ["MIG-a"], {}),
        ("GPU-unlisted", ["GPU-unlisted"], {}),
        ("/var/run/nvidia-container-devices", [], {}),
        ("all", [], {"is_node_agent": True}),
        ("all", [], {"sets_variable": True}),
        ("all", ["0000:3b:00.2"], {"sets_variable": True}),
        ("all", ["GPU-a"], {"is_node_agent": True}),
        ("GPU-a", ["GPU-a"], {"driver": NvidiaDriver(DRIVER.minors)}),
        ("GPU-a", ["GPU-a"], {"spec": {"has_channels": True}}),
        ("GPU-a", ["GPU-a"], {"spec": {"has_user_namespace": True}}),
        ("GPU-a", [], {"spec": {"allowed": frozenset({(195, 255), (10, 196), (136, ANY)})}}),
    ],
)
def test_a_container_whose_nodes_cannot_be_added_is_at_risk(visible, allocated, more):
    assert judged(visible, *allocated, **more) == AT_RISK


@pytest.mark.parametrize("may_add", [True, False])
@pytest.mark.parametrize(
    ("visible", "allocated", "more"),
    [
        ("all", [], {}),
        ("all", ["0000:3b:00.2"], {}),
        ("void", ["GPU-a"], {}),
        ("none", [], {"is_node_agent": True}),
        ("", [], {"is_node_agent": True}),
        ("all", [], {"is_node_agent": True, "driver": None}),
        ("all", [], {"is_node_agent": True, "spec": {"allowed": frozenset({(ANY, ANY)})}}),
        ("GPU-b", ["GPU-b"], {"spec": {"allowed": frozenset({(195, 0)})}}),
        ("GPU-a", ["GPU-a"], {"cgroups_path": "/kubepods/pod1/1"}),
    ],
)
def test_a_safe_container_is_unchanged(visible, allocated, more, may_add):
    assert judged(visible, *allocated, may_add=may_add, **more) == SAFE


def test_a_node_that_another_plugin_has_added_is_not_added_again():
    access = judged("GPU-a", "GPU-a", spec={"allowed": frozenset({(195, 255)})})
    assert access.devices.keys() == (A | CONTROL).keys() - {"/dev/nvidiactl"}


def test_only_a_container_with_all_and_no_gpu_awaits_its_spec():
    assert judged("all", sets_variable=None) == UNDECIDED
    assert judged("all", "GPU-b", sets_variable=None).devices == B | CONTROL
    assert judged("0", sets_variable=None) == AT_RISK
