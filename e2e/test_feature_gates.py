"""The feature gates that ``doctor`` knows for a version are those that its kubelet reports."""

from pathlib import Path

from harness.backend import Tools
from harness.equipped import equipped_node
from harness.kubelet import KubeletOptions
from harness.logs import LogKeeper
from harness.pages import samples_of
from numaplace.adapters.kubelet.config.gates import gates_of


def test_the_kubelet_has_the_known_gates(tools: Tools, scratch: Path, logs: LogKeeper) -> None:
    with equipped_node(tools, scratch, numa_nodes=2, options=KubeletOptions(), logs=logs) as site:
        kubelet = site.node.kubelet
        samples = samples_of(kubelet.metrics(), "kubernetes_feature_enabled")
        assert {labels["name"] for labels, _ in samples} == gates_of(kubelet.minor)
