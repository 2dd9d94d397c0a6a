"""Sockets break the ties of NUMA distances, and never overrule a distance."""

from numaplace.core.model.topology import NumaTopology
from numaplace.core.topology_manager.numa import average_distance

NODES = (0, 1, 2, 3)
SOCKETS = {0: 0, 1: 0, 2: 1, 3: 1}


def test_with_equal_distances_the_own_socket_is_nearer():
    topology = NumaTopology(NODES, sockets=SOCKETS)
    assert sorted(NODES, key=lambda node: topology.gap(2, node)) == [2, 3, 0, 1]
    assert topology.neighborhoods[2] == topology.neighborhoods[3] != topology.neighborhoods[0]
    assert average_distance(topology.by_gaps, 0b1100) < average_distance(topology.by_gaps, 0b0110)


def test_a_smaller_distance_beats_the_socket():
    topology = NumaTopology(NODES, distances={1: {2: 19}, 2: {1: 19}}, sockets=SOCKETS)
    assert sorted(NODES, key=lambda node: topology.gap(2, node)) == [2, 1, 3, 0]
    assert average_distance(topology.by_gaps, 0b0110) < average_distance(topology.by_gaps, 0b1100)


def test_without_known_sockets_no_numa_node_is_nearer():
    topology = NumaTopology(NODES)
    assert len({topology.gap(0, node) for node in (1, 2, 3)}) == 1
    assert set(topology.neighborhoods.values()) == {()}


def test_a_numa_node_without_cpus_is_on_the_socket_of_its_nearest_ones():
    distances = {a: {b: 10 if a == b else 12 if a // 2 == b // 2 else 32 for b in NODES} for a in NODES}
    whole = NumaTopology(NODES, distances=distances, sockets=SOCKETS)
    topology = NumaTopology(NODES, distances=distances, sockets={0: 0, 2: 1, 3: 1})
    assert topology.gap(0, 1) == topology.gap(1, 0) == topology.gap(2, 3)
    assert topology.neighborhoods == whole.neighborhoods


def test_numa_nodes_without_cpus_that_are_equally_near_to_two_sockets_are_on_neither():
    """Nor do they share a socket with each other."""
    topology = NumaTopology(NODES, sockets={0: 0, 2: 1})
    assert {topology.gap(1, node) for node in (0, 2, 3)} == {topology.gap(0, 2)}
