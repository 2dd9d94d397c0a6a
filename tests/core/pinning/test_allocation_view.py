"""The ledger as a view of the node, and joined with the kubelet's."""

from dataclasses import replace

from allocation_node import GI, allocator, container, pod
from numaplace.core.model.names import CPU, MEMORY
from numaplace.core.model.podresources import Allocatable, ContainerUse, PodUse
from numaplace.core.pinning.ledger import EMPTY, Holding, Ledger
from numaplace.core.pinning.plan import plan
from numaplace.core.pinning.view import ledger_view
from numaplace.core.prediction.model import model_of
from numaplace.core.prediction.state import state_of
from numaplace.core.state.view import NodeView
from numaplace.core.state.zones import ZoneAmount, zones_of


def test_exclusive_cpus_and_memory_are_taken_off_their_numa_node() -> None:
    node = allocator(policy="single-numa-node")
    view = ledger_view(node, plan(node, EMPTY, pod("p", container(cpu=4, memory=8)), devices={}).ledger, {})
    assert (view.policy.name, view.policy.scope) == ("single-numa-node", "container")
    zones = zones_of(replace(view, machine_memory={0: {MEMORY: 32 * GI}, 1: {MEMORY: 32 * GI}}))
    # One of the 8 CPUs is reserved on NUMA node 0, and one is always shared on NUMA node 1.
    assert [zone[CPU] for zone in zones.values()] == [ZoneAmount(8, 7, 3), ZoneAmount(8, 7, 7)]
    assert zones[0][MEMORY] == ZoneAmount(32 * GI, 32 * GI, 24 * GI)


def test_predictions_know_a_small_pod_beside_a_large_one() -> None:
    """The kubelet's memory manager could not have this state."""
    node, ledger = allocator(), EMPTY
    for spec in (pod("small", cpu=1), pod("large", cpu=9)):
        ledger = plan(node, ledger, spec).ledger
    assert [one.memory_nodes for one in ledger.holdings.values()] == [(0,), (0, 1)]
    view = ledger_view(node, ledger, {})
    model = model_of(view)
    memory = state_of(view.snapshot, cpu=model.cpu, memory=model.memory).memory
    assert memory.machine.satisfies(0b01, {MEMORY: 30 * GI})


def test_each_cpu_has_one_holder_and_unlisted_holders_count() -> None:
    node = allocator()
    ledger = Ledger(
        {
            ("a", "init"): Holding(0b1110),
            ("a", "main"): Holding(0b0110),
            ("b", "main"): Holding(0b11111, foreign=True),
        }
    )
    listed = NodeView.of(node.topology, Allocatable(), [PodUse("default", "a", (ContainerUse("main"),))])
    view = listed.with_nri(ledger_view(node, ledger, {"a": ("default", "a")}))
    held = {(use.name, entry.name): entry.cpus for use in view.pods for entry in use.containers}
    assert held == {("a", "main"): {1, 2}, ("a", "init"): {3}, ("b", "main"): {4}}
    assert view.snapshot.usage(CPU, 0b01).free == 3
    assert view.without({("default", "a")}).usage(CPU, 0b01).free == 6
