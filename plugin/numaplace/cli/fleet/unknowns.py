"""The facts that ``assess`` and ``report`` cannot measure on a node, each with a remedy.

The messages use three terms. A *pair* is a GPU with a nearby NIC. The *goal* is the Helm value that says
whether numaplace packs devices onto few NUMA nodes or spreads them. A container is *split* if it is on more
NUMA nodes than it needs.
"""

from collections.abc import Iterator

from numaplace.api.state import State
from numaplace.core.model.text import listed
from numaplace.core.state.unlocated import without_numa_node, without_pci_path
from numaplace.core.state.view import NodeView


class Unknowns:
    """Collects the unknown facts of several nodes. The object is truthy if any fact is unknown."""

    def __init__(self) -> None:
        self._nodes: dict[tuple[str, str], list[str]] = {}

    def __bool__(self) -> bool:
        return bool(self._nodes)

    def add(self, node: str, *, state: State, view: NodeView) -> None:
        for gap in gaps_of(state, view):
            self._nodes.setdefault(gap, []).append(node)

    def lines(self) -> list[str]:
        return [f"Unknown on {listed(nodes)}: {message}" for (_, message), nodes in self._nodes.items()]

    def document(self) -> list[dict[str, object]]:
        return [
            {"code": code, "message": message, "nodes": nodes}
            for (code, message), nodes in self._nodes.items()
        ]


def gaps_of(state: State, view: NodeView) -> Iterator[tuple[str, str]]:
    """Yield a code and a message for each fact that is unknown on the node.

    ``numaplace doctor`` reports the same fact under the same code. The message continues the words "Unknown
    on NODE:".
    """
    if state.flat_bus:
        yield (
            "pci-bus-flat",
            "which NICs are near a GPU. The PCI bus is flat, so all NICs of a NUMA node count as near. Set "
            "config.host.topologyFile to your provider's NCCL topology file.",
        )
    if names := without_pci_path(view.located):
        yield (
            "pci-path-unknown",
            f"the PCI paths of {listed(names)}. These devices are not paired, and their pairs are not "
            "counted. See kubectl numaplace doctor.",
        )
    if names := without_numa_node(view.located, view.topology):
        yield (
            "devices-without-numa-node",
            f"the NUMA nodes of {listed(names)}. These devices follow no goal, and never count as split. "
            "kubectl numaplace doctor shows whether numaFrom finds them.",
        )
