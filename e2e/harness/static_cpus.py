"""A node whose kubelet pins CPUs and aligns nothing, and pods with a VF and exclusive CPUs."""

from collections.abc import Mapping
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

from harness.backend import Tools
from harness.equipped import EquippedNode, equipped_node
from harness.hardware import declare
from harness.kubelet import KubeletOptions
from harness.logs import LogKeeper
from harness.pods import Pod, unique

VF = "example.com/vf"
NODES = 4
SIZES = (5, 2, 7, 5, 1, 4, 6, 5, 3, 2, 5, 4)
"""Whole CPUs of pods with one VF each; they do not fill the NUMA nodes' 16 CPUs evenly."""


def vf_pods() -> list[Pod]:
    return [Pod.of(unique("vf"), {VF: 1, "cpu": cpus, "memory": "1Gi"}) for cpus in SIZES]


def node_with_static_cpus(
    tools: Tools, scratch: Path, logs: LogKeeper, devices: Mapping[str, Mapping[str, int]]
) -> AbstractContextManager[EquippedNode]:
    """Run the node. ``devices`` has each device's NUMA node, by resource and id."""
    return equipped_node(
        tools,
        scratch,
        numa_nodes=NODES,
        options=KubeletOptions(topology_manager_policy="none", static_cpu_manager=True),
        logs=logs,
        cpus_each=16,
        equip=partial(declare, devices=devices),
    )
