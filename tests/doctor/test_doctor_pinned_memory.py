"""doctor names the pods that the kubelet's restart would stop. e2e/test_kubelet_config.py tries that."""

from dataclasses import replace
from itertools import islice

import pytest
from doctor_site import Report
from numaplace.core.managers.cpu.topology import CpuDetail, CpuTopology
from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.model.podresources import Allocatable, ContainerUse, MemoryBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.doctor.checks.table import CHECKS, examine

CHECK, CODE, GIB = "kubelet-config", "restart-stops-pods", 1 << 30
TOPOLOGY = NumaTopology((0, 1), {0: frozenset(range(16)), 1: frozenset(range(16, 32))})
CAPACITY = Allocatable(
    (), frozenset(range(1, 32)), tuple(MemoryBlock("memory", 63 * GIB, (n,)) for n in (0, 1))
)


def container(name, millicores, gib, kind=ContainerKind.APP):
    amounts = {"cpu": millicores, "memory": gib * GIB}
    return Container(name=name, requests=amounts, limits=amounts, kind=kind)


async def judged(patient, homes, *, init_gib=16, millicores=1000, policy="single-numa-node", scope="pod"):
    """Return the findings for databases of 16 GiB on the NUMA nodes ``homes``. The last is the oldest."""
    patient.kubelet_file(topologyManagerPolicy=policy, topologyManagerScope=scope)
    facts, specs, uses = await patient.facts(), [], []
    for number, home in enumerate(homes):
        name, init = f"db-{number}", container("prepare", millicores, init_gib, ContainerKind.INIT)
        main = container("main", millicores, 16)
        specs.append(Pod(name, "data", name, (main,), (init,), created_seconds=100 - number))
        cpus = frozenset({16 * home + 1 + number} if millicores == 1000 else ())
        uses.append(
            PodUse(
                "data", name, (ContainerUse("main", (), cpus, (MemoryBlock("memory", 16 * GIB, (home,)),)),)
            )
        )
    reported = replace(facts.pod_resources, capacity=CAPACITY, pods=tuple(uses))
    facts = replace(facts, topology=TOPOLOGY, pod_resources=reported, scans={}, specs=tuple(specs))
    return Report(examine(facts, {CHECK: CHECKS[CHECK]}))


@pytest.mark.parametrize(
    ("homes", "more", "stopped"),
    [
        ([0, 0, 0], {}, [2, 1, 0]),
        ([0, 0, 1], {}, [0]),
        ([0, 1], {}, []),
        ([0, 0, 0], {"init_gib": 1}, []),
        ([0, 0, 0], {"init_gib": 6}, [0]),
        ([0, 0, 0], {"millicores": 500}, [2, 1, 0]),
        ([0, 0, 0], {"scope": "container"}, [2, 1, 0]),
        # Nothing binds these init containers to their pods' NUMA node, and the other one is empty.
        ([0, 0, 0], {"millicores": 500, "scope": "container"}, []),
        ([0, 0, 0], {"policy": "none"}, []),
        ([0, 0, 0, 1], {"policy": "none"}, [1, 0]),
    ],
)
async def test_the_pods_are_judged_where_they_run(running, homes, more, stopped):
    found = (await judged(running, homes, **more)).with_code(CHECK, CODE)
    names = [name for one in found for name in one.summary.replace(",", "").split() if "/" in name]
    assert names == [f"data/db-{number}" for number in stopped]


async def test_small_init_containers_remove_the_warning(running):
    before, after = await judged(running, [0, 0, 0]), await judged(running, [0, 0, 0], init_gib=1)
    before.assert_remedied(f"{CHECK} {CODE}", "give the init containers little memory", after=after)


async def with_whole_cores(patient, sizes, *, version="v1.34.3", init_cpus=0, option="true"):
    """Return the findings for pods with these CPUs. 30 CPUs are in cores without the reserved CPU 0."""
    patient.kubelet_file(cpuManagerPolicy="static", cpuManagerPolicyOptions={"full-pcpus-only": option})
    facts, specs, uses, free = await patient.facts(), [], [], iter(range(2, 32))
    for number, size in enumerate(sizes):
        name, init = f"upf-{number}", container("prepare", 1000 * init_cpus, 1, ContainerKind.INIT)
        inits = (init,) if init_cpus and not number else ()
        specs.append(Pod(name, "data", name, (container("main", 1000 * size, 1),), inits))
        uses.append(PodUse("data", name, (ContainerUse("main", (), frozenset(islice(free, size))),)))
    reported = replace(facts.pod_resources, capacity=replace(CAPACITY, memory=()), pods=tuple(uses))
    cpus = CpuTopology.of({cpu: CpuDetail(cpu // 16, cpu // 16, cpu // 2, cpu // 16) for cpu in range(32)})
    facts = replace(facts, topology=TOPOLOGY, pod_resources=reported, scans={}, specs=tuple(specs))
    facts = replace(facts, cpu_topology=cpus, kubelet_program=version)
    return Report(examine(facts, {CHECK: CHECKS[CHECK]}))


@pytest.mark.parametrize(
    ("sizes", "more", "stopped"),
    [
        ([8, 8, 8, 2], {}, [0, 1, 2]),
        ([8, 8, 6], {}, []),
        ([8, 8, 8, 2], {"version": "v1.37.0"}, []),
        ([8, 8, 8, 2], {"option": "false"}, []),
        # The first pod's init container keeps 4 further CPUs, so 6 are free.
        ([4, 8, 6, 2], {}, []),
        ([4, 8, 6, 2], {"init_cpus": 8}, [0, 1]),
    ],
)
async def test_an_older_kubelet_counts_whole_cores_again(running, sizes, more, stopped):
    found = (await with_whole_cores(running, sizes, **more)).with_code(CHECK, CODE)
    names = [name for one in found for name in one.summary.replace(",", "").split() if "/" in name]
    assert names == [f"data/upf-{number}" for number in stopped]
