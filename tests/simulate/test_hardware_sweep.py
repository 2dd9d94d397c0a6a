"""Placements on real servers' layouts, judged by the hardware instead of by numaplace's rules.

A test of a rule cannot show that the rule is wrong, or that a fix leaves other pods worse off. This test
counts the containers that could have had a better place.
"""

from __future__ import annotations

from collections import Counter

import pytest
from effort import part
from numaplace.simulate.simulator.document import step_document
from numaplace.simulate.simulator.run import simulate
from scenario_cases import parse
from sweep_histories import GPU, PAGES, History, Pod, histories
from sweep_judge import FAULTS, faults_of

SEEDS = 12
MOST_FAULTS = Counter({"cpu-choice": 2, "split": 4})
"""Of all seeds together; 0 for the other kinds. A number may fall. It may rise only with a line in the
changelog that says which pods are worse off."""


def placements(history):
    steps = [step_document(one) for one in simulate(parse(history.scenario())).steps]
    created = [one for one in steps if "admitted" in one]
    assert all(one["admitted"] for one in created), history.name
    return {one["pod"]: one["containers"][-1] for one in created}


def test_no_kind_of_fault_is_more_frequent_than_before():
    tried = [history for seed in range(min(part(SEEDS), SEEDS)) for history in histories(seed)]
    found = [fault for history in tried for fault in faults_of(history, placements(history))]
    risen = Counter(kind for kind, _ in found) - MOST_FAULTS
    assert not risen, "\n".join(f"{FAULTS[kind]}: {pod}" for kind, pod in found if kind in risen)


VF = "vf"


@pytest.mark.parametrize(
    ("server", "wants", "devices", "cpus", "memory", "expected"),
    [
        ("dgx-a100", {GPU: 2, VF: 2}, "G0 G1 N0.0 N1.0", "16-23", {"memory": [1]}, []),
        ("dgx-a100", {GPU: 2}, "G0 G2", "16-19,48-51", {"memory": [1, 3]}, ["width"]),
        ("dgx-a100", {GPU: 1, VF: 1}, "G0 N2.0", "16-23", {"memory": [1]}, ["nic-far"]),
        ("dgx-a100", {GPU: 2, VF: 2}, "G0 G1 N0.0 N0.1", "16-23", {"memory": [1]}, ["nic-far"]),
        ("nc-a100-v4", {GPU: 1, VF: 1}, "G1 N0.0", "24-31", {"memory": [1]}, ["gpu-choice"]),
        ("xeon-snc", {VF: 1}, "N0.0", "20-27", {"memory": [1]}, ["cpu-starved", "split"]),
        ("xeon-snc", {VF: 1}, "N0.0", "1-4,40-43", {"memory": [0]}, ["cpu-far", "split"]),
        ("xeon-snc", {VF: 1, PAGES: 2}, "N0.0", "1-8", {PAGES: [2]}, ["hugepages-far", "split"]),
        ("xeon-snc", {VF: 1}, "N0.0", "1-8", {"memory": [0, 2]}, ["memory-far", "split"]),
        ("xeon-snc", {}, "", "16-23", {"memory": [0, 1]}, ["split"]),
        ("xeon-snc", {"cpu": 24}, "", "20-43", {"memory": [1, 2]}, ["split"]),
        ("xeon-snc", {VF: 1, "cpu": 20}, "N0.0", "1-20", {"memory": [0, 1]}, ["cpu-choice", "split"]),
    ],
)
def test_the_judge_names_a_bad_placement(server, wants, devices, cpus, memory, expected):
    history, pool = History(server, "nri-bound", "pack", 0), "example.com/vf"
    history.resource_of |= dict.fromkeys(history.server.named("N"), pool)
    amounts = {pool if name == VF else name: count for name, count in wants.items()}
    history.steps = [Pod("p", Counter({"cpu": 8, "memory": 1} | amounts), Counter())]
    container = {
        "devices": {"all": {"ids": devices.split()}},
        "cpus": cpus,
        "memory": [{"type": type_, "numa": nodes, "size": 1 << 30} for type_, nodes in memory.items()],
    }
    assert [kind for kind, _ in faults_of(history, {"p": container})] == expected
