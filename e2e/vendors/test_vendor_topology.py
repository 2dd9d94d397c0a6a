"""Topology Manager policies: relayed devices go where the strategy says, and are aligned with the CPUs."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import podresources
from harness.backend import Tools
from harness.flows import run_one_by_one
from harness.kubelet import KubeletOptions
from harness.logs import LogKeeper
from harness.pods import Pod, unique
from vendors.plugins import AMD, INTEL, NVIDIA, SRIOV, Installed, VendorPlugin
from vendors.site import VendorSite, vendor_site
from vendors.tables import Tables

SINGLE = KubeletOptions(topology_manager_policy="single-numa-node", static_cpu_manager=True)
PLACED = (SRIOV, NVIDIA, AMD, INTEL)
"""The vendors that know where their devices are."""

STRATEGIES = {name: {"relayed": True, "strategy": name} for name in ("least-allocated", "most-allocated")}
ALIGNED = {way: {"relayed": way == "relayed", "options": SINGLE} for way in ("direct", "relayed")}
UNKNOWN = {way: {**settings, "amd_numa": False} for way, settings in ALIGNED.items()}


@pytest.fixture
def site(
    request: pytest.FixtureRequest, tools: Tools, scratch: Path, logs: LogKeeper, installed: Installed
) -> Iterator[VendorSite]:
    with vendor_site(tools, scratch, installed=installed, logs=logs, **request.param) as site:
        yield site


def run(site: VendorSite, present: tuple[VendorPlugin, ...], *plugins: VendorPlugin) -> None:
    """Start the plugins and wait for their devices."""
    for plugin in plugins:
        if plugin not in present:
            pytest.skip(f"{plugin.name} is not built")
        site.run(plugin)
    site.wait_full()


def nodes_of(site: VendorSite, pod: Pod) -> frozenset[int]:
    """The NUMA nodes of the pod's devices, by the host's truth."""
    devices = site.node.held()[pod.name]["main"].devices
    return frozenset(site.hardware.devices[resource][one] for resource, ids in devices.items() for one in ids)


@pytest.mark.parametrize("site", STRATEGIES.values(), ids=STRATEGIES, indirect=True)
def test_pods_go_where_the_strategy_says(
    site: VendorSite, present: tuple[VendorPlugin, ...], tables: Tables
) -> None:
    run(site, present, *PLACED)
    assert site.daemon is not None
    pods = [Pod.of(unique("each"), {plugin.resource: 1 for plugin in PLACED}) for _ in range(4)]
    run_one_by_one(site.node, pods)
    sequence = [sorted(nodes_of(site, pod)) for pod in pods]
    row = {"strategy": site.daemon.strategy, "NUMA nodes": sequence}
    tables.add("Four pods with a device of each of four vendors, policy none", row)
    if site.daemon.strategy == "least-allocated":
        assert sequence in ([[0], [1], [0], [1]], [[1], [0], [1], [0]])
    else:
        assert sequence in ([[0], [0], [1], [1]], [[1], [1], [0], [0]])


@pytest.mark.parametrize("site", ALIGNED.values(), ids=ALIGNED, indirect=True)
def test_single_numa_node_aligns_devices_and_cpus(
    site: VendorSite, present: tuple[VendorPlugin, ...]
) -> None:
    run(site, present, *PLACED)
    limits = {"cpu": 1, "memory": "100Mi"} | {plugin.resource: 1 for plugin in PLACED}
    pods = [Pod.of(unique("one"), limits) for _ in range(3)]
    run_one_by_one(site.node, pods)
    node_of = site.node.topology.node_of_cpu()
    for pod in pods:
        nodes = nodes_of(site, pod)
        assert len(nodes) == 1
        assert {node_of[cpu] for cpu in site.node.held()[pod.name]["main"].cpus} == nodes


@pytest.mark.parametrize("site", UNKNOWN.values(), ids=UNKNOWN, indirect=True)
def test_cards_without_a_numa_node_under_single_numa_node(
    site: VendorSite, present: tuple[VendorPlugin, ...], tables: Tables
) -> None:
    run(site, present, AMD)
    refusals = []
    for count in (1, 2):
        pod = Pod.of(unique("amd"), {AMD.resource: count})
        site.node.create(pod)
        refusals.append(site.outcome(pod))
    refused = [one for one in refusals if one is not None]
    shown = podresources.shown_devices(site.node.kubelet.pod_resources_socket)[AMD.resource]
    row = {
        "way": "direct" if site.daemon is None else "relayed",
        "NUMA nodes at the kubelet": sorted({tuple(nodes) for nodes in shown.values()}),
        "pods": len(refusals),
        "refused": len(refused),
        "reason": refused[0].reason if refused else "",
    }
    tables.add("AMD cards whose NUMA node is -1, policy single-numa-node", row)
    if site.daemon is not None:
        assert refused == []
        assert set(shown.values()) == {frozenset()}
