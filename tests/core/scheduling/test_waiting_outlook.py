"""A pod waits only for an alignment that the node can deliver."""

from dataclasses import replace

import pytest
from core.scheduling.labelled_nodes import GPU, devices, pod, view
from numaplace.core.model.device import Device
from numaplace.core.model.located import locate
from numaplace.core.model.pod import Container, Pod
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.scheduling.room import Arrival
from numaplace.core.scheduling.waiting import kept_together, outlook_of
from numaplace.core.state.view import AlignmentPolicy, NodeView
from numaplace.core.topology_manager.options import PolicyName

NIC = "intel.com/sriov_vf"


def judged(one, node, policy="none", *, assigned=(GPU, NIC), arrivals=(), **changes):
    node = replace(node, policy=AlignmentPolicy(PolicyName(policy)), **changes)
    outlook = outlook_of(one, node, arrivals=arrivals, assigned=assigned, pack=True)
    return "waits" if outlook.split else "cannot" if outlook.obstacle else "starts"


def pod_of(*requests):
    return Pod("new", "ns", "new", tuple(Container(f"c{n}", one, one) for n, one in enumerate(requests)))


@pytest.mark.parametrize("policy", ["none", "best-effort"])
@pytest.mark.parametrize(
    ("in_use", "containers", "expected"),
    [
        ((3, 3), [2], "waits"),
        ((2, 4), [2], "starts"),
        ((1, 1), [4], "waits"),
        ((1, 1), [6], "starts"),
        ((4, 4), [1], "starts"),
        ((3, 3), [1, 1], "starts"),
        ((1, 1), [3, 3], "starts"),
        ((1, 3), [2, 2], "waits"),
        ((0, 0), [3, 3, 2], "cannot"),
    ],
)
def test_each_container_needs_room_on_as_few_numa_nodes_as_hold_it(policy, in_use, containers, expected):
    assert judged(pod_of(*({GPU: n} for n in containers)), view(in_use), policy) == expected


@pytest.mark.parametrize("policy", ["restricted", "single-numa-node"])
def test_a_strict_policy_is_left_to_the_check_for_rejections(policy):
    assert judged(pod(2), view((3, 3)), policy) == "starts"


def test_another_plugins_devices_are_aligned_only_by_the_kubelet():
    assert judged(pod(2), view((3, 3)), assigned=()) == "cannot"
    assert judged(pod(2), view((3, 3)), "best-effort", assigned=()) == "waits"


@pytest.mark.parametrize(("pattern", "relayed"), [("GPU-{}{}f", {GPU}), ("GPU-{}f::{}", set())])
def test_a_plugin_keeps_whole_gpus_together_but_not_time_slices(pattern, relayed):
    gpus = [Device(pattern.format(node, n), (node,)) for node in (0, 1) for n in range(4)]
    node = replace(view(), located={GPU: locate(GPU, gpus)})
    assert kept_together([GPU], node, vendor_chooses=[GPU]) == relayed
    assert kept_together([GPU], node, vendor_chooses=[]) == {GPU}


def test_cpus_count_only_if_they_follow_the_devices():
    node, one = view((0, 4), (16, 0)), pod(2, 4)
    assert judged(one, node) == "starts"
    assert judged(one, node, "best-effort") == judged(one, node, "best-effort", nri=True) == "waits"


def test_a_pod_does_not_wait_for_nics_that_follow_its_gpus():
    hardware, one = {GPU: devices(4), NIC: devices(4, nodes=((0,),))}, pod_of({GPU: 2, NIC: 1})
    assert judged(one, view((4, 0), hardware=hardware)) == "starts"
    assert judged(one, view((3, 3), hardware=hardware)) == "waits"


def test_an_earlier_container_takes_the_smaller_of_unequal_numa_nodes():
    three_and_one = {GPU: devices(1, nodes=((0,), (0,), (0,), (1,)))}
    assert judged(pod_of({GPU: 1}, {GPU: 2}), view((1, 0), hardware=three_and_one)) == "starts"


def test_a_pod_on_its_way_may_take_any_numa_node_unless_it_has_a_plan():
    other = pod(1, name="other")
    assert judged(pod(4), view((2, 0)), arrivals=[Arrival(other)]) == "waits"
    assert judged(pod(4), view((2, 0)), arrivals=[Arrival(other, (0,))]) == "starts"


def test_a_pod_on_its_way_leaves_its_planned_numa_node_if_an_equal_pod_has_taken_it():
    """Of 3 + 3 GPUs, the pod that was planned for NUMA node 1 came first, and took two of NUMA node 0."""
    overtaken = Arrival(pod(2, name="other"), (0,))
    assert judged(pod(2), view((3, 1)), arrivals=[overtaken]) == "waits"
    assert judged(pod(2), view((3, 0)), arrivals=[overtaken]) == "starts"


@pytest.mark.parametrize("planned", [(), (0,), (1,)])
def test_devices_that_were_just_allocated_stay_taken_whichever_pods_are_on_their_way(planned):
    node = view((2, 1), granted={GPU: frozenset({"0.2", "1.1", "1.2"})})
    assert judged(pod(2), node, arrivals=[Arrival(pod(1, name="other"), planned)]) == "waits"


def four_numa_nodes(hardware, **held):
    """Return a node of two sockets with equal distances, on which a pod holds these ``gpus`` and ``nics``."""
    topology = NumaTopology((0, 1, 2, 3), sockets={0: 0, 1: 0, 2: 1, 3: 1})
    blocks = tuple(DeviceBlock({"gpus": GPU, "nics": NIC}[name], ids) for name, ids in held.items())
    use = PodUse("ns", "old", (ContainerUse("main", blocks),))
    return NodeView.of(topology, Allocatable(), [use], devices=hardware)


def test_a_pod_waits_for_a_nic_of_its_gpus_socket_although_all_distances_are_equal():
    hardware = {GPU: devices(1, nodes=((0,), (1,))), NIC: devices(1, nodes=((0,), (2,)))}
    one = pod_of({GPU: 1, NIC: 1})
    assert judged(one, four_numa_nodes(hardware, gpus=("0.0",), nics=("0.0",))) == "waits"
    assert judged(one, four_numa_nodes(hardware, gpus=("0.0",), nics=("1.0",))) == "starts"


def test_a_pod_on_its_way_keeps_a_plan_of_several_numa_nodes():
    """It is planned for 1 + 1 GPUs, although NUMA node 2 would hold both. So NUMA node 2 stays free."""
    node = four_numa_nodes({GPU: devices(2, nodes=((0,), (1,), (2,)))}, gpus=("0.0", "1.0"))
    assert judged(pod(2), node, arrivals=[Arrival(pod(2, name="other"), (0, 1))]) == "starts"
