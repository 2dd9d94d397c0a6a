"""A NUMA node that lacks a size of hugepages. ``test_missing_hugepages`` places pods after each remedy."""

from dataclasses import replace

import pytest
from doctor_site import Report
from numaplace.core.model.names import MEMORY
from numaplace.core.model.podresources import MemoryBlock
from numaplace.doctor.checks.table import CHECKS, examine

GOAL = {"strategy": "least-allocated"}
FINDING = "numa hugepages-missing"


def set_pages(patient, counts):
    for node, count in counts.items():
        folder = f"sys/devices/system/node/node{node}/hugepages/hugepages-1048576kB"
        patient.host.tree.file(f"{folder}/nr_hugepages", str(count))


def judged(facts):
    return Report(examine(facts, {"numa": CHECKS["numa"]}))


async def test_each_remedy_removes_the_warning(running):
    set_pages(running, {0: 4, 1: 0})
    running.kubelet_file(topologyManagerPolicy="best-effort")
    facts = await running.facts(**GOAL)
    before = judged(facts)
    before.warning("numa", "hugepages-missing", "hugepages-1Gi is missing on NUMA 1", "only on NUMA 0")

    capacity = replace(facts.pod_resources.capacity, memory=(MemoryBlock(MEMORY, 1 << 30, (0,)),))
    static = replace(facts, pod_resources=replace(facts.pod_resources, capacity=capacity))
    before.assert_remedied(FINDING, "memoryManagerPolicy: Static", after=judged(static))

    running.kubelet_file(topologyManagerPolicy="none")
    unpinned = judged(await running.facts(**GOAL, nri={"mode": "exclusive"}))
    pinned = judged(await running.facts(**GOAL, nri={"mode": "exclusive", "memory": "prefer"}))
    unpinned.assert_remedied(FINDING, "nri.memory: prefer", after=pinned)

    set_pages(running, {1: 1})
    before.assert_remedied(
        FINDING, "allocate hugepages-1Gi on NUMA 1", after=judged(await running.facts(**GOAL))
    )


@pytest.mark.parametrize(
    ("config", "warns"),
    [({"strategy": "none"}, False), (GOAL | {"nri": {"mode": "follow", "memory": True}}, True)],
    ids=["no goal", "memory that only follows the devices"],
)
async def test_the_settings_decide(running, config, warns):
    set_pages(running, {0: 0, 1: 4})
    assert bool(judged(await running.facts(**config)).with_code(*FINDING.split())) == warns


async def test_numa_nodes_without_cpus_or_memory_do_not_count(running):
    running.host.numa_node(2, memory_bytes=1 << 36)
    running.host.numa_node(3, cpus="16-17")
    set_pages(running, {0: 4, 1: 2, 2: 0, 3: 0})
    assert not judged(await running.facts(**GOAL)).with_code(*FINDING.split())
