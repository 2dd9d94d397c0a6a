"""The containers that get the marker, and the plugins that a pod's admission depends on."""

import pytest
from numaplace.core.model.marker import needed_plugins, needs_marker
from numaplace.core.model.names import CPU, MARKER, MEMORY
from numaplace.core.model.pod import Container, ContainerKind, Pod, PodUid

VF, FUSE, HUGEPAGES = "example.com/vf", "devices.example.com/fuse", "hugepages-1Gi"


def pod_with(limits, *, kind=ContainerKind.APP, guaranteed=True):
    limits = {CPU: 500, MEMORY: 1 << 30, **limits}
    requests = limits if guaranteed else limits | {MEMORY: 1 << 20}
    container = Container("main", requests, limits, kind)
    apps, init = ((container,), ()) if kind is ContainerKind.APP else ((), (container,))
    return Pod(PodUid("p"), "default", "p", apps, init)


@pytest.mark.parametrize(
    ("pod", "expected"),
    [
        pytest.param(pod_with({CPU: 2000}), True, id="exclusive CPUs"),
        pytest.param(pod_with({CPU: 1500}), False, id="shared CPUs and memory"),
        pytest.param(pod_with({CPU: 2000}, guaranteed=False), False, id="Burstable"),
        pytest.param(pod_with({HUGEPAGES: 1 << 30}), True, id="hugepages"),
        pytest.param(pod_with({HUGEPAGES: 1 << 30}, guaranteed=False), False, id="Burstable with hugepages"),
        pytest.param(pod_with({VF: 1}, guaranteed=False), True, id="a device"),
        pytest.param(pod_with({VF: 0}), False, id="0 devices"),
        pytest.param(pod_with({FUSE: 1}), False, id="an ignored device"),
        pytest.param(pod_with({VF: 1, MARKER: 1}), False, id="marked"),
        pytest.param(pod_with({VF: 1, MARKER: 0}), False, id="opted out"),
        pytest.param(pod_with({VF: 1}, kind=ContainerKind.INIT), False, id="an init container"),
        pytest.param(pod_with({VF: 1}, kind=ContainerKind.SIDECAR), True, id="a sidecar"),
    ],
)
def test_a_container_needs_the_marker(pod, expected):
    (container,) = pod.in_order
    assert needs_marker(pod, container, ignored=("devices.example.com/",)) == expected


@pytest.mark.parametrize(
    ("limits", "expected"),
    [({HUGEPAGES: 1 << 30}, set()), ({VF: 1, FUSE: 0}, {VF}), ({MARKER: 0}, {MARKER})],
)
def test_a_pod_needs_the_plugins_of_its_devices_and_of_a_marker_of_0(limits, expected):
    assert needed_plugins(pod_with(limits)) == expected
