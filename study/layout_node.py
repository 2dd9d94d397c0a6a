"""A simulated node with NVIDIA's plugin, whose GPUs may be bridged, or unevenly spread over NUMA nodes."""

from collections.abc import Collection
from dataclasses import dataclass
from itertools import combinations

from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, Strategy
from numaplace.core.placement.settings import PlacementSettings
from numaplace.simulate.scenario.records import Enforcement, Machine, NumaNode, Scenario
from numaplace.simulate.simulator.run import Simulator

from study.worlds import GPU, NEAR, NVLINKS, OTHER_SOCKET, SAME_SOCKET


@dataclass(frozen=True, slots=True)
class Layout:
    """Each letter is a GPU, and each word a NUMA node or an NVLink bridge: ``Layout("abcd ef", "ab cd")``.

    ``per_socket`` is the number of NUMA nodes on each socket.
    """

    numa_nodes: str
    bridges: str = ""
    per_socket: int = 1

    @property
    def sizes(self) -> list[int]:
        return list(map(len, self.numa_nodes.split()))

    @property
    def node_of(self) -> dict[DeviceId, int]:
        words = enumerate(self.numa_nodes.split())
        return {DeviceId(f"GPU-{letter}"): node for node, word in words for letter in word}

    def distance(self, node: int, other: int) -> int:
        if node == other:
            return NEAR
        return SAME_SOCKET if node // self.per_socket == other // self.per_socket else OTHER_SOCKET

    def linked_pairs(self, gpus: Collection[DeviceId]) -> int:
        pairs = combinations((gpu[-1] for gpu in gpus), 2)
        return sum(one in word and other in word for one, other in pairs for word in self.bridges.split())

    def simulator(self, strategy: Strategy | None, *, seed: int = 0) -> Simulator:
        """Return an empty node. Without a ``strategy``, the plugin is alone."""
        bridged = (frozenset(pair) for pair in combinations(self.node_of, 2) if self.linked_pairs(pair))
        nodes = range(len(self.sizes))
        scenario = Scenario(
            machine=Machine(
                numa_nodes=tuple(NumaNode(node, frozenset({node}), {}) for node in nodes),
                distances=tuple(tuple(self.distance(node, other) for other in nodes) for node in nodes),
                devices={GPU: tuple(Device(gpu, (node,)) for gpu, node in self.node_of.items())},
                links={GPU: dict.fromkeys(bridged, NVLINKS)},
            ),
            enforcement=Enforcement.OFF if strategy is None else Enforcement.PREFERRED,
            placement=PlacementSettings(strategy=strategy or Strategy.NONE, prefer_closest=True),
        )
        return Simulator(scenario, seed=seed)
