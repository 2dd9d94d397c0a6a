"""Before the score, steering wants room for unpinned memory, and then devices that are not doubtful."""

from dataclasses import replace

import pytest
from numaplace.core.managers.admission import Scope
from numaplace.core.model.names import CPU, MEMORY, DeviceId, ResourceName
from numaplace.core.model.pod import ContainerKind
from numaplace.core.prediction.request import Request
from numaplace.core.state.attribution import NO_SPECS
from numaplace.core.state.doubts import Doubts
from numaplace.core.steering.decision import WithoutSteering
from numaplace.core.steering.known_state import known_state
from numaplace.core.steering.text import steered_text
from numaplace.core.steering.turn import plan_turn
from numaplace.core.topology_manager.options import PolicyName
from specified_node import PACK, SPREAD, pod
from steering_machine import GIB, GPU, Hardware, Machine, as_pod, per_node, pick, request

PAGES = ResourceName("hugepages-1Gi")


def hardware(nodes=2, **more):
    devices = {GPU: per_node(*[16] * nodes)}
    return replace(Hardware(nodes, (32,) * nodes, (), devices, unpinned_gib=(64,) * nodes), **more)


def sized(*containers):
    """Return a request; each container is (CPUs, GiB), and has a GPU."""
    return Request.of(*({CPU: cpus, MEMORY: gib * GIB, GPU: 1} for cpus, gib in containers))


def homes(machine, settings, *sizes):
    return [pick(machine.steer(f"p{n}", sized(one), settings))[0] for n, one in enumerate(sizes)]


@pytest.mark.parametrize(
    "policy", [PolicyName.SINGLE_NUMA_NODE, PolicyName.RESTRICTED, PolicyName.BEST_EFFORT]
)
@pytest.mark.parametrize(
    ("settings", "sizes", "expected"),
    [
        pytest.param(SPREAD, [(24, 4), *[(1, 18)] * 5], [0, 1, 1, 1, 0, 0], id="caches beside a large job"),
        pytest.param(PACK, [(2, 25)] * 4, [0, 0, 1, 1], id="pack"),
        pytest.param(PACK, [(2, 25), (2, 25), (2, 40), (2, 30)], [0, 0, 1, 1], id="the least remote"),
        pytest.param(SPREAD, [(16, 4), (2, 40), (2, 4)], [0, 1, 1], id="memory that fits has no score"),
        pytest.param(SPREAD, [(28, 4), (2, 50), (8, 30)], [0, 1, 1], id="only the full one has CPUs"),
    ],
)
def test_room_counts_before_the_score(policy, settings, sizes, expected):
    assert homes(Machine(hardware(policy=policy)), settings, *sizes) == expected


def test_the_score_decides_among_numa_nodes_with_room():
    sizes = [(12, 4), (8, 4), (2, 50), (10, 4), (2, 20)]
    assert homes(Machine(hardware(4)), SPREAD, *sizes) == [0, 1, 2, 3, 1]


def test_a_deleted_pod_s_memory_is_free():
    machine = Machine(hardware())
    homes(machine, PACK, (2, 4), (2, 50))
    assert machine.turn(sized((2, 50)), PACK).mask == 0b10
    machine.delete("p1")
    assert machine.turn(sized((2, 50)), PACK).mask == 0b01


@pytest.mark.parametrize(("scope", "masks"), [(Scope.CONTAINER, [0b10, 0b10]), (Scope.POD, [0b10])])
def test_the_containers_of_one_pod_add_up(scope, masks):
    machine = Machine(hardware(scope=scope))
    homes(machine, PACK, (2, 20))
    units = machine.turn(sized((2, 25), (2, 25)), PACK).prediction.units
    assert [one.mask for one in units.values()] == masks


@pytest.mark.parametrize(
    ("containers", "masks"),
    [
        pytest.param([(4, 24), (1, 1)], [0b10, 0b10], id="the sidecar follows"),
        pytest.param([(1, 1), (4, 24)], [0b10, 0b10], id="the sidecar leads"),
        pytest.param([(4, 8), (1, 1)], [0b01, 0b01], id="both fit"),
        pytest.param([(4, 60), (1, 10)], [0b10, 0b01], id="each container's own memory comes first"),
    ],
)
def test_a_sidecar_stays_with_its_database_under_the_scope_container(containers, masks):
    machine = Machine(hardware())
    homes(machine, PACK, (8, 50))
    assert [one.mask for one in machine.turn(sized(*containers), PACK).prediction.units.values()] == masks


def test_an_init_container_leads_its_pod_to_where_the_whole_pod_fits_and_then_counts_nowhere():
    machine = Machine(hardware())
    homes(machine, PACK, (2, 40))
    assert machine.turn(pod("large", (2, 30, 1), init=[(2, 1, 1)]), PACK).mask == 0b10
    assert pick(machine.steer("small", pod("small", (2, 1, 1), init=[(2, 50, 1)]), PACK)) == (0,)
    assert machine.turn(sized((2, 15)), PACK).mask == 0b01


def test_a_sidecar_counts():
    machine = Machine(hardware(scope=Scope.POD))
    homes(machine, PACK, (2, 40))
    new = pod("new", (2, 1, 1), init=[(2, 30, 0)])
    sidecar = replace(new.init_containers[0], kind=ContainerKind.SIDECAR)
    assert machine.turn(new, PACK).mask == 0b01
    assert machine.turn(replace(new, init_containers=(sidecar,)), PACK).mask == 0b10


def test_a_container_without_exclusive_cpus_counts_nowhere():
    machine = Machine(hardware())
    machine.create("shared", pod("shared", (0.5, 50, 1)))
    assert machine.turn(sized((2, 50)), PACK).mask == 0b01
    machine.create("exclusive", sized((2, 50)))
    assert machine.turn(pod("new", (0.5, 50, 1)), PACK).mask == 0b01


def test_no_pod_is_rejected_for_it():
    """On NUMA 0, which has its memory, the first container would take the CPUs that the second needs."""
    machine = Machine(hardware())
    assert homes(machine, PACK, (11, 4), (22, 50)) == [0, 1]
    outcome = machine.steer("new", sized((8, 30), (20, 1)), PACK)
    assert [one.mask for one in outcome.affinities.values()] == [0b10, 0b01]


def test_hugepages_count_before_memory():
    machine = Machine(hardware())
    sizes = {0: {MEMORY: 64 * GIB}, 1: {MEMORY: 16 * GIB, PAGES: 8 * GIB}}
    node = machine.hardware.steering_node().with_sizes(sizes)
    state = known_state(node, machine.snapshot(), specs=NO_SPECS, unlisted={})
    new = Request.of({CPU: 2, MEMORY: 30 * GIB, PAGES: GIB, GPU: 1}).pod()
    assert plan_turn(node, state, new, settings=PACK).mask == 0b10


def test_a_burst_counts_the_pods_that_are_only_planned():
    machine, masks = Machine(hardware()), []
    node = machine.hardware.steering_node()
    state = known_state(node, machine.snapshot(), specs=NO_SPECS, unlisted={})
    for number in range(4):
        turn = plan_turn(node, state, as_pod(f"p{number}", sized((2, 25))), settings=PACK)
        state = turn.after
        masks.append(turn.mask)
    assert masks == [0b01, 0b01, 0b10, 0b10]


def test_a_pod_that_cannot_be_steered_is_told_of_the_numa_node_with_room():
    machine = Machine(hardware())
    homes(machine, PACK, (2, 50))
    assert [machine.turn(request(cpu=2, memory=gib), PACK).refusal.mask for gib in (4, 30)] == [0, 0b10]


def why(turn):
    (step,) = turn.steps
    (forecast,) = step.decision.requests
    otherwise = WithoutSteering(forecast.stock.mask, forecast.scores, step.strategy, forecast.left_out)
    return steered_text(turn.mask, instead_of=otherwise)


def test_the_reason_is_the_memory_and_not_the_score():
    machine = Machine(hardware())
    homes(machine, PACK, (2, 50))
    text = why(machine.turn(sized((2, 30)), PACK))
    assert text == "steered: NUMA 1 instead of NUMA 0 (pack: NUMA 0 has too little memory left)"


def after_a_failure(*used, size=1):
    """Plan a pod under pack on two NUMA nodes of 4 GPUs. A pod has failed with the last GPU of NUMA 0."""
    machine = Machine(Hardware(2, (), (), {GPU: per_node(4, 4)}))
    for numa, count in enumerate(used):
        machine.create(f"p{numa}", request(gpu=count), withheld={GPU: 0b11 ^ 1 << numa})
    snapshot = replace(machine.snapshot(), doubts=Doubts({GPU: ((DeviceId("gpu3"), 0b01),)}))
    node = machine.hardware.steering_node()
    state = known_state(node, snapshot, specs=NO_SPECS, unlisted={})
    return plan_turn(node, state, request(gpu=size).pod(), settings=PACK)


@pytest.mark.parametrize(
    ("used", "size", "mask"),
    [
        pytest.param((3, 1), 1, 0b10, id="only the doubtful one is free"),
        pytest.param((2, 1), 1, 0b01, id="another one is free"),
        pytest.param((2, 1), 2, 0b10, id="the pod needs both"),
        pytest.param((2, 3), 2, 0b01, id="it fits nowhere else"),
    ],
)
def test_a_retry_avoids_the_failed_pod_s_device_if_it_can(used, size, mask):
    assert after_a_failure(*used, size=size).mask == mask


def test_the_reason_is_the_failure_and_not_the_score():
    assert why(after_a_failure(3, 1)).endswith(
        "(pack: a pod has just failed with the free devices of NUMA 0)"
    )
