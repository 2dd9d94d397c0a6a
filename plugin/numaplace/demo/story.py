"""The demo's node and pods. The pods are few enough to follow, and each strategy places them differently."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from uuid import NAMESPACE_OID, uuid5

from numaplace.config.yamlfile.document import yaml_text
from numaplace.core.model.names import ResourceName, Strategy
from numaplace.core.model.ranges import ranges
from numaplace.core.model.topology import NumaTopology
from numaplace.demo.emulator.values import ContainerSpec, EmulatedNode, PodSpec

GPU = ResourceName("nvidia.com/gpu")
VF = ResourceName("intel.com/sriov_vf")
PER_NODE: Mapping[ResourceName, int] = {GPU: 4, VF: 8}
"""How many devices each of the two NUMA nodes has of each resource."""

_MEMORY_BYTES = 64 << 30


@dataclass(frozen=True, slots=True)
class DemoPod:
    """A pod with one container. If ``running_on`` is set, the pod runs on that NUMA node from the start."""

    name: str
    devices: Mapping[ResourceName, int]
    running_on: int | None = None

    @property
    def spec(self) -> PodSpec:
        return PodSpec("demo", self.name, (ContainerSpec("main", self.devices),))


@dataclass(frozen=True, slots=True)
class DemoSetting:
    """A placement strategy, and the weights of the resources in its scores.

    If ``strategy`` is ``None``, the kubelet chooses devices without calling numaplace's
    GetPreferredAllocation.
    """

    strategy: Strategy | None
    weights: str = ""

    @property
    def title(self) -> str:
        if self.strategy is None:
            return "kubelet alone"
        return f"{self.strategy.goal}, {self.weights}" if self.weights else self.strategy.goal


RUNNING = (
    DemoPod("router", {VF: 3}, running_on=0),
    DemoPod("notebook", {GPU: 1}, running_on=1),
    DemoPod("encoder", {GPU: 1}, running_on=1),
)
ARRIVING = (
    DemoPod("infer", {GPU: 1}),
    DemoPod("firewall", {VF: 2}),
    DemoPod("stream", {GPU: 1, VF: 1}),
    DemoPod("train", {GPU: 3}),
)
ALONE = DemoSetting(None)
PACK = DemoSetting(Strategy.MOST_ALLOCATED)
SPREAD = DemoSetting(Strategy.LEAST_ALLOCATED)
GOALS = {ALONE: "kubelet alone", PACK: "pack", SPREAD: "spread"}
SETTINGS = (
    ALONE,
    DemoSetting(Strategy.NONE),
    PACK,
    SPREAD,
    DemoSetting(Strategy.MOST_ALLOCATED, weights="intel.com/sriov_vf=10"),
)


def machine() -> EmulatedNode:
    cpus = {0: frozenset(range(16)), 1: frozenset(range(16, 32))}
    return EmulatedNode(
        NumaTopology(nodes=(0, 1), cpus=cpus, distances={0: {0: 10, 1: 21}, 1: {0: 21, 1: 10}}),
        memory_bytes={0: _MEMORY_BYTES, 1: _MEMORY_BYTES},
    )


def write_host(root: Path) -> None:
    """Write a mock sysfs with two NUMA nodes, and the files that list the mock devices.

    Each NUMA node has 4 GPUs, and a dual-port NIC with 8 VFs.
    """
    topology = machine().topology
    files = {"sys/devices/system/node/online": ranges(topology.nodes)}
    for node in topology.nodes:
        directory = f"sys/devices/system/node/node{node}"
        files[f"{directory}/cpulist"] = ranges(topology.cpus[node])
        files[f"{directory}/distance"] = " ".join(str(topology.distance(node, one)) for one in topology.nodes)
        files[f"{directory}/meminfo"] = f"Node {node} MemTotal: {_MEMORY_BYTES >> 10} kB"
    gpus = [
        {"id": f"GPU-{uuid5(NAMESPACE_OID, f'0000:{node + 5}{slot}:00.0')}", "numaNode": node}
        for node in topology.nodes
        for slot in range(PER_NODE[GPU])
    ]
    vfs = [
        {"id": f"0000:{node + 1}b:10.{number}", "numaNode": node, "group": f"ens{node + 1}f{number % 2}"}
        for node in topology.nodes
        for number in range(PER_NODE[VF])
    ]
    files |= {"gpus.yaml": yaml_text({"devices": gpus}), "vfs.yaml": yaml_text({"devices": vfs})}
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{text}\n")


def configuration(setting: DemoSetting, *, root: Path) -> dict[str, object]:
    return {
        "strategy": str(setting.strategy or Strategy.NONE),
        "weights": setting.weights,
        # On a busy machine, a PodResources List could miss the default deadline, and a container's devices
        # could then be split across NUMA nodes. The demo is meant to show placement, so it waits longer.
        "deadline": "10s",
        "resources": [
            {"name": VF, "declared": {"file": str(root / "vfs.yaml")}},
            {"name": GPU, "declared": {"file": str(root / "gpus.yaml")}},
        ],
        "kubelet": {
            "devicePluginDirectory": str(root / "device-plugins"),
            "podResourcesSocket": str(root / "pod-resources/kubelet.sock"),
            "podsSocket": str(root / "pods-api/pods-api.sock"),
        },
        "host": {
            "sysfs": str(root / "sys"),
            "devfs": str(root),
            "procfs": str(root),
            "deviceInfoDirectory": "",
        },
        "http": {"address": ""},
    }
