"""The resources that a pod takes from NUMA nodes."""

from numaplace.core.managers.amounts import amounts_of
from numaplace.core.model.pod import Container, ContainerKind, Pod, PodUid

VF = "example.com/vf"


def container(name, kind=ContainerKind.APP, **amounts):
    amounts = {"memory": 8, "ephemeral-storage": 5, "example.com/none": 0, VF: 1, **amounts}
    return Container(name, amounts, amounts, kind)


def test_only_devices_exclusive_cpus_and_the_memory_of_a_guaranteed_pod_count():
    whole, shared = container("whole", cpu=2000), container("shared", cpu=500)
    pod = Pod(PodUid("p"), "default", "p", (whole, shared), (container("i", ContainerKind.INIT, cpu=3000),))
    assert amounts_of(pod, whole) == {VF: 1, "cpu": 2, "memory": 8}
    assert amounts_of(pod, shared) == {VF: 1, "memory": 8}
    assert amounts_of(pod, None) == {VF: 2, "cpu": 3, "memory": 16}
    burstable = Pod(PodUid("b"), "default", "b", (whole, container("no-cpu")))
    assert amounts_of(burstable, whole) == {VF: 1}
