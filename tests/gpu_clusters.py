"""Clusters whose figures can be counted by eye. The commands and the dashboard must agree on them.

A node has four PCIe switches, each with a GPU and a NIC. Switches 0 and 1 are on NUMA node 0.
"""

from dataclasses import dataclass, field

import servers
from numaplace.core.model.device import Device
from numaplace.core.model.names import Unit
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.view import NodeView

GPU, NIC, SHARED_NIC = "nvidia.com/gpu", "mellanox.com/gpu_rdma", "rdma/hca_shared_devices_a"
TOPOLOGY = NumaTopology((0, 1), {0: frozenset({0}), 1: frozenset({1})})


@dataclass(frozen=True)
class Node:
    """``pods`` are such as ``G0 G2 N0, G1``: the devices of each pod.

    ``unhealthy`` and ``unlocated`` name devices too. ``renamed`` has the devices of further resources.
    """

    pods: str = ""
    resource: str = GPU
    unhealthy: str = ""
    flat_bus: bool = False
    unlocated: str = ""
    renamed: dict[str, str] = field(default_factory=dict)

    def view(self):
        devices = {self.resource: {}, NIC: {}}
        for card in servers.functions(["(GN) (GN)"] * 2):
            is_gpu = card.letter == "G"
            is_located = card.name not in self.unlocated
            resource = self.renamed.get(card.name, self.resource if is_gpu else NIC)
            devices.setdefault(resource, {})[card.name] = Device(
                card.name,
                (card.numa,) if is_located else (),
                healthy=card.name not in self.unhealthy,
                pci_path=card.path if is_located else (),
                kind=DeviceKind.GPU if is_gpu else DeviceKind.NIC,
                unit=Unit.TICKET if resource == SHARED_NIC else None,
            )
        blocks = {
            id_: DeviceBlock(resource, (id_,), device.nodes)
            for resource in devices
            for id_, device in devices[resource].items()
        }
        pods = [
            PodUse("ml", f"pod-{number}", (ContainerUse("main", tuple(map(blocks.get, ids.split()))),))
            for number, ids in enumerate(self.pods.split(","))
        ]
        return NodeView.of(TOPOLOGY, Allocatable(), pods, devices=devices)


CLUSTERS = {
    "before": [Node("G0 G2 N0 N1"), Node("G0 N1"), Node("G3 N0"), Node("G1")],
    "after": [Node("G0 G1 N0 N1, G2 N2, G3 N3"), Node("G0"), Node(), Node()],
    "idle": [Node(), Node("N0")],
    "other GPUs": [
        Node("G0", "amd.com/gpu", unhealthy="G1"),
        Node("", "nvidia.com/H100"),
        Node("", "gpu.nvidia.com"),
    ],
    "only far NICs": [Node("G0 N1")],
    "flat": [Node("G0 N0", flat_bus=True), Node("G0 N2", flat_bus=True)],
    "partly flat": [Node("G0 N0, G1 N2, G3 N3", flat_bus=True), Node("G0 N0")],
    "unlocated": [Node("G0 G2 N0", unlocated="G0 G1 G2 G3")],
    "no data": [None],
}
