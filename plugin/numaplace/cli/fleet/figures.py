"""The totals over all nodes with which ``report`` and ``assess`` summarize a cluster.

There are three totals:

- The GPUs that have a nearby NIC.
- The GPU nodes on which no GPU is in use.
- The *split* containers, which are on more NUMA nodes than they need.
"""

from dataclasses import dataclass, field
from typing import Any

from numaplace.api.state import DRA
from numaplace.cli.fleet.daemons import FleetNode
from numaplace.core.model.text import counted
from numaplace.core.state.figures import Figure, GpuRoom, gpu_room, near_gpus, split_containers


@dataclass(slots=True)
class FleetFigures:
    """The sums over the nodes.

    ``read`` counts the nodes that are included. ``unread`` counts the nodes that are left out because their
    allocations are unknown.
    """

    near: Figure = field(default_factory=Figure)
    room: GpuRoom = field(default_factory=GpuRoom)
    split: Figure = field(default_factory=Figure)
    read: int = 0
    unread: int = 0

    def add(self, node: FleetNode) -> None:
        if node.state is None or node.view is None:
            self.unread += 1
            return
        self.read += 1
        snapshot, located = node.view.snapshot, node.view.located
        self.near += near_gpus(snapshot, located, flat_bus=node.state.flat_bus)
        self.split += split_containers(snapshot, located)
        room = gpu_room(snapshot, located)
        # This daemon cannot see DRA claims. The node looks empty, but pods may hold its GPUs through claims.
        if room.empty_nodes.count and any(feature.part == DRA for feature in node.state.off):
            room = GpuRoom(Figure(unknown=1))
        self.room += room

    def is_known(self, figure: Figure) -> bool:
        """Return whether the figure is known.

        A total of 0 counts as unknown if missing data may be the cause.
        """
        return bool(figure.total) or (bool(self.read) and not figure.unknown)

    def text(self) -> str:
        """Return a line for each figure. If no node has GPUs, only the split containers are shown."""
        lines = []
        if self._applies(self.room.empty_nodes):
            near = self._share(self.near) if self._applies(self.near) else "no pod has GPUs and its own NICs"
            lines += [f"GPUs with a near NIC: {near}.", self._room_text()]
        lines.append(f"Split containers: {self._share(self.split)}.")
        if self.unread and self.read:
            lines.append(f"These figures leave out {counted(self.unread, 'node')} without data.")
        return "\n".join(lines)

    def document(self) -> dict[str, Any]:
        return {
            "gpusWithNearNic": self._figure_document(self.near),
            "emptyGpuNodes": self._figure_document(self.room.empty_nodes),
            "freeGpusOnNodesInUse": self.room.free if self.is_known(self.room.empty_nodes) else None,
            "splitContainers": self._figure_document(self.split),
            "nodesWithoutData": self.unread,
        }

    def _applies(self, figure: Figure) -> bool:
        return bool(figure.total) or not self.is_known(figure)

    def _share(self, figure: Figure) -> str:
        if not self.is_known(figure):
            return "unknown"
        percent = f" ({100 * figure.count / figure.total:.3g} %)" if figure.total else ""
        others = f", and unknown for {figure.unknown} more" if figure.unknown else ""
        return f"{figure.count} of {figure.total}{percent}{others}"

    def _room_text(self) -> str:
        room = self.room
        free = room.free if self.is_known(room.empty_nodes) else "unknown"
        shares = f", including {counted(room.free_shares, 'share')} of cards" if room.free_shares else ""
        return f"Empty GPU nodes: {self._share(room.empty_nodes)}. Free GPUs on nodes in use: {free}{shares}."

    def _figure_document(self, figure: Figure) -> dict[str, int | None]:
        count = figure.count if self.is_known(figure) else None
        return {"count": count, "total": figure.total, "unknown": figure.unknown}
