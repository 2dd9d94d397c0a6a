"""The ledger over the life of containers: created, resized, ended, restored."""

import random
from dataclasses import replace
from functools import reduce
from operator import or_

import pytest
from allocation_node import GI, GPU, allocator, container, gpus, pod
from effort import part
from numaplace.core.model.names import MEMORY
from numaplace.core.model.podresources import MemoryBlock
from numaplace.core.pinning.annotation import from_annotation, to_annotation
from numaplace.core.pinning.ledger import EMPTY, Holding, Ledger, memory_state, shared_bits
from numaplace.core.pinning.plan import plan
from numaplace.core.pinning.resize import resize
from numaplace.core.pinning.restore import RunningContainer, restore


def running(ledger, pool=0xFFFF):
    """Yield what the runtime shows of the ledger's containers; ``pool`` are the shared CPUs."""
    for key, held in ledger.holdings.items():
        memory = {block.type: block.size_bytes for block in held.memory}
        nodes = frozenset(held.memory_nodes)
        yield RunningContainer(key, held.cpu_bits or pool, nodes, held, held.cpu_bits.bit_count(), memory)


def nonempty(ledger):
    return {key: held for key, held in ledger.holdings.items() if held.cpu_bits or held.memory}


def test_a_restored_ledger_is_the_same():
    node = allocator()
    ledger = EMPTY
    for name in "abc":
        ledger = plan(node, ledger, pod(name, cpu=3), at_seconds=1.0).ledger.created(name, "main")
    assert restore(node, running(ledger)) == ledger


def test_a_thousand_pods_with_restarts_of_the_daemon_in_between():
    """No CPU is given twice, none is lost, no NUMA node is without shared ones, no pod is refused."""
    rng, node = random.Random(1), allocator(4)
    every = node.cpu.topology.all_bits
    ledger, living, restarts = EMPTY, [], 0
    for number in range(part(1000)):
        while living and rng.random() < 0.49:
            ledger = ledger.released(living.pop(rng.randrange(len(living))))
        shapes = [
            container(f"c{one}", cpu=rng.choice((0.5, 1, 2, 3, 5, 9)), gpu=rng.choice((0, 0, 1, 3)))
            for one in range(rng.randint(1, 3))
        ]
        planned = plan(node, ledger, pod(f"p{number}", *shapes), devices=gpus(nodes=4), at_seconds=1.0)
        assert planned.refusal == ""
        ledger = planned.ledger
        for one in shapes:
            ledger = ledger.created(f"p{number}", one.name)
        living.append(f"p{number}")
        held = [one.cpu_bits for one in ledger.holdings.values() if one.cpu_bits]
        shared = shared_bits(node, ledger)
        assert sum(bits.bit_count() for bits in (*held, shared)) == every.bit_count()
        assert reduce(or_, held, shared) == every
        assert all(shared & bits for bits in node.cpu.topology.numa.values())
        if rng.random() < 0.1:
            restarts += 1
            assert restore(node, running(ledger, pool=shared)).holdings == nonempty(ledger)
    assert restarts > part(50)


def test_a_released_pod_leaves_nothing():
    node = allocator()
    planned = plan(node, EMPTY, pod("a", container(), container("b", cpu=4)), at_seconds=1.0)
    assert planned.ledger.planned_at == {"a": 1.0}
    assert planned.ledger.released("a") == EMPTY
    assert planned.ledger.created("a", "b").planned_at == {}


def test_foreign_cpus_are_never_given_away():
    node = allocator()
    theirs = RunningContainer(("x", "other"), 0b11100000, annotated=Holding(foreign=True))
    after = plan(node, restore(node, [theirs]), pod("b", cpu=7)).ledger
    assert after.of("b", "main").cpus.isdisjoint({5, 6, 7})


@pytest.mark.parametrize(
    ("cpus", "annotated", "entitled", "kept"),
    [
        pytest.param(0b11100, None, 3, 0b11100, id="pinned by an update, or by static"),
        pytest.param(0xFF00, None, 8, 0xFF00, id="a whole NUMA node from static"),
        pytest.param(0b11100, None, 0, 0, id="not entitled"),
        pytest.param(0b11100, 0b11100, 0, 0, id="annotated but not entitled"),
        pytest.param(0, 0b11100, 3, 0, id="annotated without a cpuset"),
        pytest.param(0xFF, None, 3, 0, id="pinned by follow"),
        pytest.param(0x0303, None, 4, 0, id="a pool of the same size"),
        pytest.param(0b1100, 0b100, 15, 0b1100, id="a resize found no CPUs"),
    ],
)
def test_a_cpuset_is_kept_only_by_entitlement(cpus, annotated, entitled, kept):
    found = RunningContainer(("x", "c"), cpus, frozenset(), annotated and Holding(annotated), entitled)
    assert (restore(allocator(), [found]).of("x", "c") or Holding()).cpu_bits == kept


def test_of_two_containers_on_one_cpu_the_annotated_one_keeps_it():
    first = RunningContainer(("a", "c"), 0b1100, whole_cpus=2)
    second = RunningContainer(("b", "c"), 0b11000, annotated=Holding(0b11000), whole_cpus=2)
    assert list(restore(allocator(), [first, second]).holdings) == [("b", "c")]


def test_cpus_grow_and_shrink_around_what_is_held():
    node = allocator()
    ledger = plan(node, EMPTY, pod("a", cpu=2)).ledger.created("a", "main")
    before = ledger.of("a", "main").cpus
    larger = container(cpu=4)
    grown = resize(node, ledger, pod("a", larger), larger)
    assert grown.refused == ""
    assert grown.ledger.of("a", "main").cpus > before
    assert len(grown.ledger.of("a", "main").cpus) == 4
    smaller = container(cpu=1)
    shrunk = resize(node, grown.ledger, pod("a", smaller), smaller)
    assert len(shrunk.ledger.of("a", "main").cpus) == 1
    assert shrunk.ledger.of("a", "main").cpus < grown.ledger.of("a", "main").cpus


@pytest.mark.parametrize("whole_cores", [False, True])
@pytest.mark.parametrize("seed", range(part(60)))
def test_any_history_of_resizes_keeps_the_first_cpus_and_each_gpus_share(seed, whole_cores):
    """The share is what an admission with that many CPUs would give the GPU, beside the same neighbour."""
    rng, node = random.Random(seed), allocator(4, cpu_options={"full-pcpus-only": str(whole_cores).lower()})
    homes = rng.choices(range(4), k=rng.randint(1, 4))
    held = {"main": {GPU: frozenset(f"gpu-{home}-{number}" for number, home in enumerate(homes))}}
    others = plan(node, EMPTY, pod("neighbour", cpu=rng.choice((2, 4)))).ledger
    sizes = range(2, 19, 2) if whole_cores else range(2 * len(set(homes)), 19)

    def admitted(size):
        return plan(node, others, pod("a", cpu=size, gpu=len(homes)), devices=gpus(nodes=4), held=held).ledger

    def shares(ledger):
        return [len(ledger.of("a", "main").cpus & node.topology.cpus[home]) for home in homes]

    ledger, masks = admitted(rng.choice(sizes)), [1 << home for home in homes]
    first = ledger.of("a", "main")
    for size in rng.choices(sizes, k=12):
        before, spec = ledger.of("a", "main").cpus, container(cpu=size)
        ledger = resize(
            node, ledger, pod("a", spec), spec, first_bits=first.cpu_bits, device_masks=masks
        ).ledger
        now = ledger.of("a", "main").cpus
        assert len(now) == size
        assert now <= before or now >= before
        assert now <= first.cpus or now >= first.cpus
        assert now.isdisjoint(others.of("neighbour", "main").cpus)
        assert shares(ledger) == shares(admitted(size))
        assert not whole_cores or now == {cpu ^ 1 for cpu in now}


def test_refused_growth_changes_nothing():
    node = allocator()
    ledger = plan(node, EMPTY, pod("a", cpu=2)).ledger
    large = container(cpu=15)
    resized = resize(node, ledger, pod("a", large), large)
    assert resized.refused
    assert resized.ledger is ledger


def test_a_resize_splits_no_core_under_full_pcpus_only():
    node = allocator(cpu_options={"full-pcpus-only": "true"})
    ledger, smaller = plan(node, EMPTY, pod("a", cpu=4)).ledger, container(cpu=3)
    resized = resize(node, ledger, pod("a", smaller), smaller)
    assert (resized.ledger, resized.refused[:13]) == (ledger, "SMT alignment")


def test_annotations_of_others_are_ignored():
    assert from_annotation("") is None
    assert from_annotation("[]") is None
    assert from_annotation('{"cpus": 3}') is None
    assert from_annotation('{"cpus": "3-1"}') is None
    holding = plan(allocator(), EMPTY, pod("a", cpu=2)).containers["main"].holding
    assert from_annotation(to_annotation(holding, "because")) == replace(holding, created=True)


def free_gib(*blocks):
    """Return each NUMA node's free memory, given a block's GiB and NUMA nodes for each container."""
    holdings = (Holding(memory=(MemoryBlock(MEMORY, gib * GI, nodes),)) for gib, nodes in blocks)
    ledger = Ledger({(f"p{number}", "main"): one for number, one in enumerate(holdings)})
    return [
        node.table(MEMORY).free // GI for node in memory_state(allocator(3), ledger).machine.nodes.values()
    ]


def test_the_free_memory_does_not_depend_on_the_order_of_the_holdings():
    blocks = (20, (0, 2)), (20, (0, 1))
    assert free_gib(*blocks) == free_gib(*reversed(blocks)) == [12, 22, 22]


def test_a_container_that_outgrows_its_numa_node_takes_nothing_from_another():
    assert free_gib((10, (0,)), (40, (1,))) == [22, 0, 32]


def test_overlapping_blocks_of_memory_are_counted_in_full():
    """The first block has to be on NUMA node 1, because the second needs all of 0 and 2."""
    assert free_gib((20, (0, 1)), (64, (0, 2))) == [0, 12, 0]
