"""The containers that an Allocate call may be for."""

from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.model.podresources import ContainerUse, DeviceBlock, PodUse
from numaplace.core.variables.recipient import possible_recipients

GPU, VF = "nvidia.com/gpu", "intel.com/vf"
PAIR = {GPU: 1, VF: 1}


def blocks(*resources):
    return tuple(DeviceBlock(resource, ("x",)) for resource in resources)


def for_a_gpu(listed, *, init=(), admitted=(), unlisted=None):
    """``listed`` has the resources that each container of each pod holds. Specs have ``a`` and ``b``."""
    containers = tuple(Container(name, PAIR, PAIR) for name in "ab")
    first = tuple(Container(name, PAIR, PAIR, ContainerKind.INIT) for name in init)
    specs = {("ns", pod): Pod(f"uid-{pod}", "ns", pod, containers, first) for pod in listed}
    entries = {
        ("ns", pod): (PodUse("ns", pod, tuple(ContainerUse(name, blocks(*held[name])) for name in held)),)
        for pod, held in listed.items()
    }
    found = possible_recipients(GPU, entries, specs=specs, admitted=admitted, unlisted=unlisted or {})
    return [f"{one.pod.name}/{one.container.name}" for one in found]


def test_it_is_the_first_container_without_the_resource():
    assert for_a_gpu({"old": {"a": PAIR, "b": PAIR}, "p": {"a": [VF], "b": []}}) == ["p/a"]
    assert for_a_gpu({"p": {"a": PAIR, "b": []}}) == ["p/b"]


def test_a_pod_that_passes_for_admitted_stays_possible():
    waiting = {"a": [VF], "b": []}
    assert for_a_gpu({"again": waiting, "p": waiting}, admitted=[("ns", "again")]) == ["again/a", "p/a"]


def test_init_containers_come_first_until_they_are_known_to_hold_it():
    listed = {"p": {"a": [], "b": []}}
    assert for_a_gpu(listed, init="ij", unlisted={("uid-p", "i"): blocks(VF)}) == ["p/i"]
    assert for_a_gpu(listed, init="ij", unlisted={("uid-p", "i"): blocks(GPU, VF)}) == ["p/j"]
    assert for_a_gpu({"p": {"a": [VF], "b": []}}, init="ij") == ["p/a"]


def test_the_spec_of_another_pod_with_the_name_is_not_used():
    assert for_a_gpu({"p": {"other": []}}) == []
