"""What the kubelet says when it refuses a pod, as docs/troubleshooting.md shows it.

``Rejected.of`` searches that page for each message, here and in the other tests. These tests provoke the
messages that no other test does.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

import pytest
from harness.backend import SimulatedNode, Tools, simulated_node
from harness.equipped import EquippedNode, equipped_node
from harness.hardware import NVIDIA, NVIDIA_PER_NODE
from harness.kubelet import KubeletOptions
from harness.logs import LogKeeper
from harness.pods import Pod, unique
from harness.rejections import PAGE, Rejected
from harness.topology import SimulatedTopology
from harness.waiters import until

ALIGNING = "single-numa-node"


@pytest.fixture(scope="module", params=["none", ALIGNING])
def site(
    request: pytest.FixtureRequest, tools: Tools, scratch: Path, logs: LogKeeper
) -> Iterator[EquippedNode]:
    options = KubeletOptions(topology_manager_policy=request.param)
    with equipped_node(tools, scratch, numa_nodes=2, options=options, logs=logs) as site:
        yield site


def refusal(node: SimulatedNode, limits: Mapping[str, str | int]) -> Rejected:
    pod = Pod.of(unique("refused"), limits)
    node.create(pod)
    return until(lambda: node.rejected(pod.name), f"{pod.name} to be refused")


def test_more_than_a_numa_node_has(site: EquippedNode) -> None:
    with site.daemon("most-allocated"):
        gpus = site.hardware.count(NVIDIA) + 1 if site.node.policy == "none" else NVIDIA_PER_NODE + 1
        said = refusal(site.node, {NVIDIA: gpus})
    if site.node.policy == ALIGNING:
        shown(said)
    else:
        assert said.reason == "UnexpectedAdmissionError"
        cause = "requested number of devices unavailable for"
        assert f"{cause} {NVIDIA}. Requested: {gpus}" in said.message


def test_the_plugin_is_away(site: EquippedNode) -> None:
    with site.daemon("most-allocated") as daemon:
        daemon.kill()
        until(lambda: not site.node.allocatable().get(NVIDIA), "the devices to be unhealthy")
        said = refusal(site.node, {NVIDIA: 1})
        daemon.start()
    assert said.reason == (
        "TopologyAffinityError" if site.node.policy == ALIGNING else "UnexpectedAdmissionError"
    )
    shown(said)


@pytest.mark.parametrize(
    ("cpu_options", "requests"),
    [
        pytest.param(
            {},
            {(16, "1Gi"): "not enough cpus", (2, "100Gi"): "[memorymanager]"},
            id="static managers",
        ),
        pytest.param(
            {"full-pcpus-only": "true"},
            {(3, "1Gi"): "not multiple cpus per core", (8, "1Gi"): "not enough free physical CPUs"},
            id="whole cores",
        ),
    ],
)
def test_too_few_cpus_or_too_little_memory(tools, scratch, logs, cpu_options, requests) -> None:
    """``requests`` maps a pod's CPUs and memory to a part of its message. The node has 8 CPUs and 64 GiB."""
    topology = replace(SimulatedTopology.uniform(2), threads_per_core=2)
    extra = {"cpuManagerPolicyOptions": cpu_options}
    options = KubeletOptions(static_cpu_manager=True, static_memory_manager=True, extra=extra)
    with simulated_node(tools, scratch, topology=topology, options=options, logs=logs) as node:
        for (cpus, memory), part in requests.items():
            assert part in refusal(node, {"cpu": cpus, "memory": memory}).message


@pytest.mark.parametrize(
    ("reason", "message"),
    [
        (
            "UnexpectedAdmissionError",
            "Pod was rejected: Allocate failed due to a new cause, which is unexpected",
        ),
        ("NewError", "Pod was rejected: Resources cannot be allocated with Topology locality"),
    ],
)
def test_a_rejection_that_the_page_lacks_is_noticed(reason: str, message: str) -> None:
    with pytest.raises(AssertionError, match=r"has no entry|lacks the reason"):
        Rejected.of({"phase": "Failed", "reason": reason, "message": message})


def shown(said: Rejected) -> None:
    assert f"Reason:   {said.reason}\nMessage:  {said.message}\n" in PAGE
