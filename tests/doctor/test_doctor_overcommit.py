"""doctor warns if the containers on a NUMA node's CPUs request more unpinned memory than it has."""

from dataclasses import replace

import pytest
from doctor_site import Report
from numaplace.core.model.pod import Container, Pod
from numaplace.core.model.podresources import Allocatable, ContainerUse, MemoryBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.doctor.checks.table import CHECKS, examine

CODE, GIB, PAGES = "memory-overcommitted", 1 << 30, "hugepages-1Gi"
TOPOLOGY = NumaTopology((0, 1), {0: frozenset(range(16)), 1: frozenset(range(16, 32))})
SIZES = dict.fromkeys((0, 1), {"memory": 72 * GIB, PAGES: 8 * GIB})  # noqa: RUF024


async def judged(patient, *pods, pinned=False):
    """Each pod is (its exclusive CPUs, GiB of memory, GiB of hugepages)."""
    specs, uses = [], []
    for number, (cpus, gib, pages) in enumerate(pods):
        name, amounts = (
            f"db-{number}",
            {"cpu": 1000 * len(cpus) or 500, "memory": gib * GIB, PAGES: pages * GIB},
        )
        specs.append(Pod(name, "data", name, (Container("main", amounts, amounts),)))
        blocks = (MemoryBlock("memory", gib * GIB, (0, 1)),) if pinned else ()
        uses.append(PodUse("data", name, (ContainerUse("main", (), frozenset(cpus), blocks),)))
    facts = await patient.facts()
    capacity = Allocatable((), frozenset(range(1, 32)))
    reported = replace(facts.pod_resources, capacity=capacity, pods=tuple(uses))
    facts = replace(facts, topology=TOPOLOGY, memory=SIZES, pod_resources=reported, scans={}, specs=specs)
    return Report(examine(facts, {"numa": CHECKS["numa"]}))


@pytest.mark.parametrize(
    ("pods", "said"),
    [
        pytest.param([([1], 32, 0), ([2], 32, 0)], [], id="an exact fit"),
        pytest.param(
            [([1], 33, 0), ([2], 32, 0)], ["NUMA 0 request 65Gi of memory, but it has 64Gi"], id="memory"
        ),
        pytest.param(
            [([17], 1, 6), ([18], 1, 6)], [f"NUMA 1 request 12Gi of {PAGES}, but it has 8Gi"], id="pages"
        ),
        pytest.param([([1], 40, 0), ([17], 40, 0), ([], 40, 0)], [], id="shared CPUs count nowhere"),
        pytest.param([([1, 17], 100, 0)], [], id="a wide container is divided"),
        pytest.param(
            [([1, 2, 3, 17], 100, 0)], ["NUMA 0 request 75Gi of memory, but it has 64Gi"], id="unevenly"
        ),
    ],
)
async def test_only_a_real_excess_is_reported(running, pods, said):
    found = (await judged(running, *pods)).with_code("numa", CODE)
    assert [one.summary.partition("CPUs of ")[2] for one in found] == said


async def test_pinned_memory_does_not_count(running):
    assert not (await judged(running, ([1], 100, 0), pinned=True)).with_code("numa", CODE)


async def test_each_remedy_removes_the_warning(running):
    before = await judged(running, ([1], 40, 0), ([2], 40, 0), ([17], 1, 0))
    before.warning("numa", CODE, "80Gi")
    assert before.with_code("numa", CODE)[0].detail.endswith("pods: data/db-0, data/db-1")
    lower, fewer = await judged(running, ([1], 30, 0), ([2], 30, 0)), await judged(running, ([1], 40, 0))
    before.assert_remedied(f"numa {CODE}", "lower requests", after=lower)
    before.assert_remedied(f"numa {CODE}", "run fewer", after=fewer)
