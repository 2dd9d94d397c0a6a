"""Placements on real servers' layouts, judged by the hardware instead of by numaplace's rules.

A test of a rule cannot show that the rule is wrong, or that a fix leaves other pods worse off. This test
counts the containers that could have had a better place.
"""

from collections import Counter
from dataclasses import fields

import pytest
from effort import EFFORT
from numaplace.core.managers.cpu.options import CPU_OPTIONS
from scenario_cases import parse
from sweep_histories import PAGES, History, Pod, histories
from sweep_judge import FAULTS, faults_of
from sweep_run import limits_of, placements
from sweep_settings import GPU, Settings

MOST_FAULTS = {
    range(2): {"rejected": 1, "sockets": 3, "cpu-far": 3, "hugepages-far": 1, "memory-far": 1, "split": 3},
    range(2, 12): {
        "rejected": 2,
        "sockets": 8,
        "isolated": 1,
        "cpu-far": 7,
        "cpu-choice": 3,
        "memory-far": 3,
        "split": 8,
    },
}
"""By seeds; 0 for the other kinds. Only full effort tries the later seeds. A number may fall. It may rise
only with a line in the changelog that says which pods are worse off."""

NOT_DRAWN = {
    "headroom": "Only steering reads it",
    **dict.fromkeys(["vendor_chooses", "numaplace_chooses", "chooser"], "No vendor's plugin chooses here"),
    "deadline_seconds": "The simulator has no clock",
    "max_numa_nodes": "It only refuses a machine",
    "offline": "The machine just lacks such CPUs, as it does the excluded ones",
    "gpu_memory_nodes": "They are added to cpuset.mems after the plan",
}


@pytest.mark.parametrize("seeds", list(MOST_FAULTS)[: 1 + (EFFORT >= 1)], ids=str)
def test_no_kind_of_fault_is_more_frequent_than_before(seeds):
    tried = [history for seed in seeds for history in histories(seed)]
    found = [fault for history in tried for fault in faults_of(history, placements(history))]
    risen = Counter(kind for kind, _ in found) - Counter(MOST_FAULTS[seeds])
    assert not risen, "\n".join(f"{FAULTS[kind]}: {pod}" for kind, pod in found if kind in risen)


def test_each_setting_is_drawn_or_has_a_reason():
    tried = histories(0)
    settings = [parse(one.scenario() | {"steps": []}).placement for one in tried]
    constant = {
        field.name
        for values in (settings, list(map(limits_of, tried)))
        for field in fields(values[0])
        if all(getattr(one, field.name) == getattr(values[0], field.name) for one in values)
    }
    assert constant == NOT_DRAWN.keys()
    assert {name for one in settings for name in one.cpu_options} == CPU_OPTIONS.keys()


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
        ("xeon-snc", {VF: 1}, "N0.0", "1-4,40-43", {"memory": [0]}, ["sockets", "cpu-far", "split"]),
        ("nc-a100-v4", {GPU: 2}, "G0 G2", "1-4,48-51", {"memory": [0, 2]}, ["sockets"]),
        ("nc-a100-v4", {GPU: 2}, "G2 G3", "48-51,72-75", {"memory": [2, 3]}, []),
        ("nc-a100-v4", {GPU: 1}, "G2", "", {}, ["no-cpus"]),
        ("xeon-snc", {VF: 1, PAGES: 2}, "N0.0", "1-8", {PAGES: [2]}, ["hugepages-far", "split"]),
        ("xeon-snc", {VF: 1}, "N0.0", "1-8", {"memory": [0, 2]}, ["memory-far", "split"]),
        ("xeon-snc", {}, "", "16-23", {"memory": [0, 1]}, ["split"]),
        ("xeon-snc", {"cpu": 24}, "", "20-43", {"memory": [1, 2]}, ["split"]),
        ("xeon-snc", {VF: 1, "cpu": 20}, "N0.0", "1-20", {"memory": [0, 1]}, ["cpu-choice", "split"]),
    ],
)
def test_the_judge_names_a_bad_placement(server, wants, devices, cpus, memory, expected):
    assert verdict(server, wants, admitted(devices, cpus, memory)) == expected


@pytest.mark.parametrize(
    ("policy", "wants", "expected"),
    [
        ("single-numa-node", {GPU: 1, "cpu": 24}, ["rejected"]),
        ("single-numa-node", {GPU: 2, "cpu": 8}, []),
        ("restricted", {GPU: 2, "cpu": 8}, []),
        ("restricted", {GPU: 2, "cpu": 30, "memory": 110}, ["rejected"]),
    ],
)
def test_the_judge_names_a_needless_rejection(policy, wants, expected):
    assert verdict("nc-a100-v4", wants, {"admitted": False}, policy=policy, isolcpus="most") == expected


@pytest.mark.parametrize(
    ("policy", "cpus", "expected"),
    [
        ("best-effort", "24-31", ["isolated"]),
        ("best-effort", "1-3,24-27,48", []),
        ("single-numa-node", "24-31", []),
        ("single-numa-node", "26-33", ["isolated"]),
    ],
)
def test_the_judge_names_needless_isolated_cpus(policy, cpus, expected):
    found = verdict("nc-a100-v4", {GPU: 1}, admitted("G1", cpus, {}), policy=policy, isolcpus="most")
    assert [kind for kind in found if kind == "isolated"] == expected


def admitted(devices, cpus, memory):
    blocks = [{"type": type_, "numa": nodes, "size": 1 << 30} for type_, nodes in memory.items()]
    main = {"name": "main", "devices": {"all": {"ids": devices.split()}}, "cpus": cpus, "memory": blocks}
    return {"admitted": True, "containers": [main | {"affinity": None}]}


def verdict(server, wants, created, **settings):
    history, pool = History(server, "nri-bound", 0, Settings(goal="pack", **settings)), "example.com/vf"
    history.resource_of |= dict.fromkeys(history.server.named("N"), pool)
    amounts = {pool if name == VF else name: count for name, count in wants.items()}
    history.steps = [Pod("p", Counter({"cpu": 8, "memory": 1} | amounts))]
    return [kind for kind, _ in faults_of(history, {"p": created})]
