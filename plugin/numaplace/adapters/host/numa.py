"""Checks a device's NUMA nodes against those of the host, before the device is published."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from numaplace.adapters.host.host import read_nodes


@dataclass(slots=True)
class NumaCheck:
    """Drops NUMA node ids that the host does not have, and adds a warning for each.

    The kubelet must never see -1 or an unknown id, because it would then reject pods under the Topology
    Manager policies ``restricted`` and ``single-numa-node``. Such a device is published without topology
    instead (NVIDIA/kubevirt-gpu-device-plugin#86).
    """

    sysfs: Path
    warnings: list[str] = field(default_factory=list)
    _known: frozenset[int] = field(init=False)

    def __post_init__(self) -> None:
        self._known = frozenset(read_nodes(self.sysfs))

    def nodes(self, device_id: str, claimed: Iterable[int | None]) -> tuple[int, ...]:
        """Return the valid ids among ``claimed``, sorted.

        ``None`` and negative ids mean that the NUMA node is unknown, and are dropped without a warning.
        """
        valid: set[int] = set()
        for node in claimed:
            if node is None or node < 0:
                continue
            if node in self._known:
                valid.add(node)
            else:
                known = ", ".join(map(str, sorted(self._known)))
                self.warnings.append(
                    f"{device_id}: NUMA node {node} does not exist (available: {known}); published without it"
                )
        return tuple(sorted(valid))
