"""Under ``best-effort``, the kubelet's hints decide whether a pod waits."""

from dataclasses import replace

import pytest
from core.scheduling.labelled_nodes import GPU, devices, pod, view
from numaplace.core.managers.admission import Scope
from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.model.podresources import Allocatable
from numaplace.core.model.topology import NumaTopology
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.model import model_of
from numaplace.core.prediction.state import Unseen, state_of
from numaplace.core.scheduling.hinted_outlook import hinted_outlook
from numaplace.core.scheduling.room import Arrival
from numaplace.core.state.view import AlignmentPolicy, NodeView
from numaplace.core.steering.rehearsal import Rehearsal
from numaplace.core.topology_manager.options import PolicyName

NIC = "intel.com/sriov_vf"
INIT, SIDECAR = ContainerKind.INIT, ContainerKind.SIDECAR


def judged(one, node, *, scope=Scope.CONTAINER, arrivals=(), assigned=(GPU,), unseen=(), **more):
    model = model_of(replace(node, policy=AlignmentPolicy(PolicyName.BEST_EFFORT, scope)))
    state = replace(state_of(node.snapshot, cpu=model.cpu, memory=model.memory), unseen=unseen)
    rehearsal = Rehearsal(model, state, PlacementSettings(), **more)
    outlook = hinted_outlook(one, node, predictor=rehearsal, arrivals=arrivals, assigned=assigned)
    if outlook is None:
        return "counts decide"
    return "waits" if outlook.split else "cannot" if outlook.obstacle else "starts"


def after(kind, first_gpus, gpus):
    first = Container("first", {GPU: first_gpus}, {GPU: first_gpus}, kind=kind)
    return replace(pod(gpus), init_containers=(first,))


@pytest.mark.parametrize(
    ("in_use", "one", "expected"),
    [
        ((3, 3), pod(2), "waits"),
        ((3, 1), pod(2), "starts"),
        ((1, 1), pod(6), "starts"),
        ((3, 1), after(INIT, 1, 2), "waits"),
        ((1, 3), after(INIT, 1, 2), "starts"),
        ((1, 2), after(SIDECAR, 1, 3), "waits"),
        ((2, 1), after(SIDECAR, 1, 3), "starts"),
    ],
)
def test_earlier_containers_take_the_lowest_numa_node(in_use, one, expected):
    assert judged(one, view(in_use)) == expected


def test_a_pod_that_the_empty_node_would_split_does_not_wait():
    two_and_six = {GPU: devices(2, nodes=((0,), (1,), (1,), (1,)))}
    assert judged(after(INIT, 1, 4), view((1, 0), hardware=two_and_six)) == "cannot"
    assert judged(after(INIT, 1, 4), view((2, 0), hardware=two_and_six)) == "starts"


def test_resources_of_different_widths_are_never_aligned():
    nodes = [(node,) for node in range(4)]
    hardware, both = {GPU: devices(2, nodes), NIC: devices(2, nodes)}, {GPU: 4, NIC: 1}
    node = NodeView.of(NumaTopology((0, 1, 2, 3)), Allocatable(), devices=hardware)
    arrivals = [Arrival(pod(1, name=f"on-{one}"), one) for one in nodes]
    with_nic = Pod("new", "ns", "new", (Container("main", both, both),))
    assert judged(pod(4), node, arrivals=arrivals) == "waits"
    assert judged(with_nic, node, arrivals=arrivals) == "cannot"


def test_a_pod_on_its_way_may_take_any_numa_node_unless_it_has_a_plan():
    other = pod(1, name="other")
    assert judged(pod(4), view((2, 0)), arrivals=[Arrival(other)]) == "waits"
    assert judged(pod(4), view((2, 0)), arrivals=[Arrival(other, (0,))]) == "starts"


def test_a_pods_hint_with_all_numa_nodes_leaves_the_choice_to_the_plugin():
    one, node = after(SIDECAR, 2, 2), view((2, 2))
    assert judged(one, node, scope=Scope.POD) == "counts decide"
    assert judged(one, node, scope=Scope.POD, assigned=()) == "waits"


def test_devices_that_an_init_container_may_hold_do_not_count():
    unseen = (Unseen(GPU, mask=0b11, most=1),)
    assert judged(pod(2), view((2, 3)), unseen=unseen) == "starts"
    assert judged(pod(2), view((3, 3)), unseen=unseen) == "waits"


def test_a_plan_that_is_out_of_time_gives_no_verdict():
    assert judged(pod(2), view((3, 3)), should_stop=lambda: True) == "counts decide"
