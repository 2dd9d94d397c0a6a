"""The prices of remedies that can harm pods, as clauses for the commands and Events that advise them.

A remedy that changes a pod's resources or a kubelet's policy names its price, or links the exact steps. If
there is a harmless choice, that comes first.
"""

from __future__ import annotations

from numaplace.core.model.names import MARKER

KUBELET_STEPS = "docs/kubelet.md"
"""The page on the drain, the state files and the price of each setting."""

MANY_NUMA_NODES = "docs/kubelet.md#more-than-8-numa-nodes"

MARKER_PRICE = (
    f"a pod with {MARKER} starts only on a node with a running daemon, and fails in a reboot without a "
    "drain: docs/production.md#under-an-aligning-policy"
)

EXCLUSIVE_PRICE = (
    "other containers lose the exclusive CPUs, and containers start unpinned while the daemon is down: "
    "docs/nri.md#limits"
)
"""The price of ``nri.mode: exclusive``."""
