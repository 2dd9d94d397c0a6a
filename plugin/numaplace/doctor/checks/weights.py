"""Checks that a weight for memory or hugepages has a score to weigh."""

from collections.abc import Iterator

from numaplace.config.schema import Config, NriMode
from numaplace.core.model.names import is_memory
from numaplace.doctor.findings import Finding


def unpinned_memory_weights(config: Config) -> Iterator[Finding]:
    """Yield a warning for a node whose kubelet does not pin memory, and so does not report its use."""
    named = [f"{name}={weight}" for name, weight in config.weights.entries if weight and is_memory(name)]
    if named and not (config.nri.mode is NriMode.EXCLUSIVE and config.nri.memory):
        yield Finding.warning(
            "weight-without-effect",
            f"these weights have no effect: {', '.join(named)}",
            "memory and hugepages have scores only under memoryManagerPolicy Static, or with nri.mode "
            "exclusive and nri.memory",
            "remove them, or pin the memory (docs/steering.md#pin-the-memory)",
        )
