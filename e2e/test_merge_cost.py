"""A real kubelet's CPU time for one pod under ``best-effort``, beside ``core.prediction.merge_cost``.

It runs only with ``NUMAPLACE_E2E_MERGE_COST=1``, because it measures time. Each layout takes some seconds.
"""

import contextlib
import os
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest
from harness.backend import simulated_node
from harness.flows import run_one_by_one
from harness.kubelet import KubeletOptions, kubelet_minor, kubelet_version
from harness.plugin import SmallPlugin
from harness.pods import Pod, unique
from harness.topology import SimulatedTopology
from harness.waiters import until
from numaplace.core.prediction.merge_cost import QUICK_SECONDS, HintSources, merge_seconds

pytestmark = [
    pytest.mark.skipif("NUMAPLACE_E2E_MERGE_COST" not in os.environ, reason="NUMAPLACE_E2E_MERGE_COST=1"),
    pytest.mark.timeout(600),
]

GPU, NIC, PAGES = "example.com/gpu", "example.com/nic", "hugepages-2Mi"
GIB, CPUS_EACH, GIB_EACH, DEVICES_EACH = 1 << 30, 8, 32, 2
SMALL = {"cpu": 2, "memory": GIB}
ODD = (1, 3, 5, 7)
TOLERANCE = 3


@dataclass(frozen=True)
class Layout:
    """``devices`` has each resource's NUMA nodes. ``aligned`` says that the pod fits one NUMA node."""

    numa_nodes: int
    wants: dict[str, int]
    devices: dict[str, tuple[int, ...]] = field(default_factory=dict)
    aligned: bool = True
    policy: str = "best-effort"

    def estimate(self, minor: int) -> float:
        nodes = range(self.numa_nodes)
        each = {"cpu": CPUS_EACH, "memory": (GIB_EACH - 2) * GIB, PAGES: 2 * GIB}
        sizes = {name: [amount] * len(nodes) for name, amount in each.items()}
        sizes |= {name: [DEVICES_EACH * (n in some) for n in nodes] for name, some in self.devices.items()}
        return merge_seconds(HintSources(len(nodes), sizes, minor), self.wants, aligned=self.aligned)


LAYOUTS = {
    "4 NUMA nodes, hugepages, GPU, NIC": Layout(
        4, SMALL | {PAGES: GIB, GPU: 1, NIC: 1}, {GPU: (0, 1, 2, 3), NIC: (0, 1, 2, 3)}
    ),
    "6 NUMA nodes, hugepages, NIC on two": Layout(6, SMALL | {PAGES: GIB, NIC: 1}, {NIC: (0, 3)}),
    "8 NUMA nodes, GPU on four": Layout(8, SMALL | {GPU: 1}, {GPU: ODD}),
    "8 NUMA nodes, half of the CPUs and memory, all GPUs and NICs": Layout(
        8, {"cpu": 30, "memory": 100 * GIB, GPU: 8, NIC: 8}, {GPU: ODD, NIC: ODD}, aligned=False
    ),
    "11 NUMA nodes, no device": Layout(11, SMALL),
}


def cpu_seconds(pid: int) -> float:
    user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


@pytest.fixture
def measure(tools, scratch, logs):
    def seconds(layout: Layout) -> float:
        topology = SimulatedTopology.uniform(
            layout.numa_nodes, cpus_each=CPUS_EACH, memory_gib_each=GIB_EACH, hugepages_gib_each=2
        )
        limit = {"topologyManagerPolicyOptions": {"max-allowable-numa-nodes": "11"}}
        options = KubeletOptions(
            layout.policy,
            static_cpu_manager=True,
            static_memory_manager=True,
            extra=limit if layout.numa_nodes > 8 else {},
        )
        with contextlib.ExitStack() as stack:
            node = stack.enter_context(
                simulated_node(tools, scratch, topology=topology, options=options, logs=logs)
            )
            for name, some in layout.devices.items():
                devices = {f"{n}.{k}": (n,) for n in some for k in range(DEVICES_EACH)}
                plugin = SmallPlugin(node.kubelet.device_plugins, name, devices)
                stack.callback(plugin.stop)
                plugin.register()
                node.wait_for_devices(name, len(devices))
            run_one_by_one(node, [Pod.of(unique("first"), {})])
            before, pod = cpu_seconds(node.kubelet.pid), Pod.of(unique("measured"), layout.wants)
            node.create(pod)
            # Ask only the runtime, because each request to the kubelet would add to its CPU time.
            until(lambda: node.running(pod.name), "the pod to run", limit_seconds=400)
            return cpu_seconds(node.kubelet.pid) - before

    return seconds


@pytest.mark.parametrize("name", LAYOUTS)
def test_the_estimate_is_near_the_kubelets_cpu_time(measure, tools, report, name):
    layout = LAYOUTS[name]
    estimated, measured = layout.estimate(kubelet_minor(tools.kubelet)), measure(layout)
    version = kubelet_version(tools.kubelet)
    report.lines.append(f"{version}, {name}: estimated {estimated:.2f} s, measured {measured:.2f} s")
    assert estimated / TOLERANCE <= measured <= estimated * TOLERANCE + QUICK_SECONDS


def test_single_numa_node_is_quick_where_best_effort_takes_hours(measure):
    layout = Layout(8, SMALL | {PAGES: GIB, GPU: 1, NIC: 1}, {GPU: ODD, NIC: ODD})
    assert layout.estimate(34) > 3600
    assert measure(replace(layout, policy="single-numa-node")) < QUICK_SECONDS
