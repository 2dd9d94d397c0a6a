"""The study's clusters, on traces whose results can be worked out by hand."""

import random

import pytest
from numaplace.core.scheduling.choice import Choice
from numaplace.gate.waiting import MAX_WAITING_PODS

from study.cluster import SECOND, Scoring, Setup, play_cluster
from study.cluster_node import RememberingNode, SimulatedNode
from study.clusters import COLUMNS, ROWS, Row, main, measure
from study.traces import Job
from study.worlds import GPU, WORLDS

_, PACKED, _, STRICT, _ = (column.arm for column in COLUMNS["gpu-2x4"])


def play(sizes, arm, *, labels, scoring=Scoring.DEFAULT):
    trace = [Job(number / 100, 9.0, {GPU: size}) for number, size in enumerate(sizes)]
    return play_cluster(Setup(WORLDS[0], 2, scoring, arm, labels), trace, seed=0)


@pytest.mark.parametrize(("arm", "fate"), [(PACKED, "split"), (STRICT, "denied")])
def test_labels_avoid_the_fuller_node_that_cannot_align_a_job(arm, fate):
    """The first two jobs leave one GPU on each NUMA node of a node."""
    results = [play([3, 3, 2], arm, labels=on, scoring=Scoring.MOST_ALLOCATED) for on in (False, True)]
    assert [getattr(one, fate) for one in results] == [{2}, set()]


def test_labels_gain_against_the_default_scoring():
    row = Row("gpu-2x4", Scoring.DEFAULT, 16, 0.7)
    packed, labelled = (measure(row, column, 0, 200) for column in COLUMNS[row.world][1:3])
    assert 4 * labelled < packed


def test_labels_cannot_help_where_no_numa_node_has_room():
    assert [play([3, 3, 3, 3, 2], PACKED, labels=on).split for on in (False, True)] == [{4}, {4}]


def test_a_job_that_no_numa_node_can_hold_is_not_split():
    assert play([8, 6], PACKED, labels=False).split == set()


def test_labels_keep_a_whole_node_free():
    waits = [play([4, 4, 8], PACKED, labels=on).waits[2] for on in (False, True)]
    assert waits == [pytest.approx(8.98), 0]


def play_packed(trace, nodes, **options):
    return play_cluster(
        Setup(WORLDS[0], nodes, Scoring.DEFAULT, PACKED, labels=True, **options), trace, seed=0
    )


ONE_FREE_ON_EACH = [Job(0.0, 2.0, {GPU: 3}), Job(0.1, 9.0, {GPU: 3})]


@pytest.mark.parametrize(("gap_seconds", "split"), [(0, {2}), (2, set())])
def test_a_burst_outruns_the_labels(gap_seconds, split):
    trace = [*ONE_FREE_ON_EACH, Job(0.1 + gap_seconds * SECOND, 9.0, {GPU: 2})]
    assert play_packed(trace, 2).split == split
    waiting = play_packed(trace, 2, wait_hours=1.0)
    assert (waiting.split, waiting.waits[2] / SECOND) == (set(), pytest.approx(len(split)))


@pytest.mark.parametrize(("wait_hours", "waited", "split"), [(0, 0, {2}), (0.5, 0.5, {2}), (5, 1, set())])
def test_a_pod_waits_for_room_or_its_deadline(wait_hours, waited, split):
    fates = play_packed([*ONE_FREE_ON_EACH, Job(1.0, 9.0, {GPU: 2})], 1, wait_hours=wait_hours)
    assert fates.split == split
    assert waited <= fates.waits[2] <= waited + 10 * SECOND


def test_a_pod_beyond_the_gates_limit_does_not_wait():
    trace = [*ONE_FREE_ON_EACH, *[Job(1.0, 9.0, {GPU: 2})] * (MAX_WAITING_PODS + 1)]
    fates = play_packed(trace, 1, wait_hours=1.0)
    assert (len(fates.denied), fates.waits[len(trace) - 1]) == (MAX_WAITING_PODS, 0)


@pytest.mark.parametrize(("choice", "empty"), [(Choice.PACK, 3), (Choice.AVOID, 0)])
def test_the_nodes_that_four_small_pods_leave_empty(choice, empty):
    small = [Job(number / 100, 9.0, {GPU: 1}) for number in range(4)]
    waits = play_packed([*small, *[Job(1.0, 9.0, {GPU: 8})] * 4], 4, choice=choice).waits
    assert sum(waits[number] == 0 for number in range(4, 8)) == empty


def test_a_remembering_node_places_and_labels_as_the_simulator_does():
    nodes = [kind(WORLDS[0], PACKED, "seed") for kind in (SimulatedNode, RememberingNode)]
    chance, running = random.Random(0), {}
    for number in range(150):
        amounts = {GPU: chance.choice([1, 1, 2, 3, 4, 8])}
        if nodes[0].books.room_in_total(amounts):
            running[number], remembered = (node.admit(number, amounts) for node in nodes)
            assert remembered == running[number]
            assert nodes[0].labels() == nodes[1].labels()
        else:
            held = running.pop(ended := chance.choice(list(running)))
            for node in nodes:
                node.delete(ended, held)


def test_the_tables_have_a_cell_for_each_column(capsys):
    rows = [Row(world, Scoring.DEFAULT, 1, 0.5) for world in dict.fromkeys(row.world for row in ROWS)]
    assert main(["--seeds", "2", "--jobs", "10", "--processes", "1"], rows=rows) == 0
    lines = [line for line in capsys.readouterr().out.splitlines() if line.startswith("| default, 1, 50 % |")]
    assert [line.count("±") for line in lines] == [5, 2]
