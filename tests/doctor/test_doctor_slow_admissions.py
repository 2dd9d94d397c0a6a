"""On a DGX A100's layout, doctor advises no policy that stalls the kubelet, and warns where one does."""

from dataclasses import replace

import pytest
from doctor_site import Report
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, MemoryBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.doctor.checks.table import CHECKS, examine
from numaplace.doctor.vendors import without_redirection

GPU, NIC, GIB = "example.com/gpu", "example.com/nic", 1 << 30
CODE, SECTION = "topology-manager-limit-exceeded", "docs/kubelet.md#slow-admissions"
STATIC = {
    "cpuManagerPolicy": "static",
    "reservedSystemCPUs": "0",
    "memoryManagerPolicy": "Static",
    "reservedMemory": [{"numaNode": 0, "limits": {"memory": "100Mi"}}],
}


def container(*resources, numa=1):
    devices = tuple(DeviceBlock(name, (f"{numa}.0",), (numa,)) for name in resources)
    return ContainerUse("-".join(resources), devices, frozenset({8, 9}), (MemoryBlock("memory", GIB, (1,)),))


async def server(patient, version, *containers, numa_nodes=8, config=None, **kubelet):
    """Return the facts of a server with both static managers, and with devices on its odd NUMA nodes."""
    patient.kubelet_file(**STATIC, **kubelet)
    facts, nodes = await patient.facts(**config or {}), tuple(range(numa_nodes))
    capacity = Allocatable(
        tuple(DeviceBlock(name, (f"{n}.0", f"{n}.1"), (n,)) for name in (GPU, NIC) for n in nodes[1::2]),
        frozenset(range(1, 8 * numa_nodes)),
        tuple(MemoryBlock("memory", 64 * GIB, (n,)) for n in nodes),
    )
    return replace(
        facts,
        topology=NumaTopology(nodes, {n: frozenset(range(8 * n, 8 * n + 8)) for n in nodes}),
        pod_resources=replace(
            facts.pod_resources, capacity=capacity, pods=(PodUse("ml", "job", containers),)
        ),
        scans={},
        kubelet_program=version,
    )


def judged(facts, check="numa"):
    return Report(examine(facts, {check: CHECKS[check]}))


@pytest.mark.parametrize(
    ("version", "policy", "scope", "containers", "stall"),
    [
        ("v1.34.3", "best-effort", "container", [container(GPU, NIC)], "about 31 minutes"),
        ("", "restricted", "container", [container(GPU, NIC)], "about 31 minutes"),
        ("v1.34.3", "single-numa-node", "container", [container(GPU, NIC)], ""),
        ("v1.34.3", "none", "container", [container(GPU, NIC)], ""),
        ("v1.34.3", "best-effort", "container", [container()], ""),
        ("v1.34.3", "best-effort", "container", [], ""),
        ("v1.34.3", "best-effort", "container", [container(GPU), container(NIC)], "about 16 seconds"),
        ("v1.34.3", "best-effort", "pod", [container(GPU), container(NIC)], "about 31 minutes"),
        ("v1.36.8", "best-effort", "container", [container(GPU, NIC)], ""),
        ("v1.37.2", "best-effort", "container", [container(GPU, NIC)] * 2, "about 15 seconds"),
        ("v1.38.0", "best-effort", "container", [container(GPU, NIC)] * 2, ""),
        ("v1.38.0", "best-effort", "container", [container(GPU, NIC, numa=3)] * 2, "about 15 seconds"),
    ],
)
async def test_the_warning_depends_on_the_pods(running, version, policy, scope, containers, stall):
    kubelet = {"topologyManagerPolicy": policy, "topologyManagerScope": scope}
    report = judged(await server(running, version, *containers, **kubelet))
    expected = [report.warning("numa", CODE, stall, "ml/job")] if stall else []
    assert report.with_code("numa", CODE) == expected


@pytest.mark.parametrize("policy", ["single-numa-node", "none"])
async def test_each_remedy_removes_the_warning(running, policy):
    async def under(name):
        return judged(await server(running, "v1.34.3", container(GPU, NIC), topologyManagerPolicy=name))

    before = await under("best-effort")
    before.assert_remedied(f"numa {CODE}", f"topologyManagerPolicy: {policy}", after=await under(policy))


@pytest.mark.parametrize("policy", ["best-effort", "single-numa-node"])
async def test_on_16_numa_nodes_any_guaranteed_pod_stalls(running, policy):
    stalls, option = policy == "best-effort", "max-allowable-numa-nodes"
    facts = await server(running, "v1.37.2", numa_nodes=16, topologyManagerPolicy=policy)
    assert (f'{option}: "16"' in judged(facts).problem("numa", CODE).advice) != stalls

    raised = {"topologyManagerPolicy": policy, "topologyManagerPolicyOptions": {option: "16"}}
    report = judged(await server(running, "v1.37.2", numa_nodes=16, **raised))
    expected = [report.warning("numa", CODE, "36 minutes", "a Guaranteed pod")] if stalls else []
    assert report.with_code("numa", CODE) == expected


@pytest.mark.parametrize("version", ["v1.34.3", "v1.37.2", "v1.38.0"])
@pytest.mark.parametrize(("numa_nodes", "advised"), [(2, True), (4, True), (8, False)])
async def test_best_effort_is_advised_only_where_it_is_quick(running, version, numa_nodes, advised):
    facts = await server(running, version, numa_nodes=numa_nodes, config={"strategy": "spread"})
    uneven = judged(facts, "kubelet-config").warning("kubelet-config", "spread-reduced")
    for advice in (uneven.advice, without_redirection(facts)):
        assert ("best-effort" in advice, SECTION in advice) == (advised, not advised)
