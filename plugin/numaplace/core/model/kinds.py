"""Guesses a resource's kind (GPU, NIC or other) from its name. All such guesses use these patterns.

When numaplace adds a node affinity to a pod, only the names of the pod's resources are known. On a node,
``core.model.located`` uses the name only if nothing else shows the kind, and marks the result as a guess. The
chart's admission policy gets these patterns, so they must be valid in CEL.
"""

import re

from numaplace.core.model.names import ResourceName
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.vendors import gpu_name_patterns

_WORD_START = "(^|[^a-z0-9])"
_NETWORKS = "nic|mlnx|netdevice|e?rdma|hca|efa|roce|infiniband|rail"


def name_rules() -> tuple[tuple[str, DeviceKind], ...]:
    """Return the patterns with their kinds. The first pattern that matches a name decides."""
    gpus = "|".join((f"{_WORD_START}([pv]?gpu|mig|tpu)([^a-z0-9]|$)", *gpu_name_patterns()))
    return (
        # Networks are often named after the GPUs that use them, as in mellanox.com/gpu_rdma.
        (f"(?i){_WORD_START}({_NETWORKS}|ib[ps]?|cx|connectx|mellanox)([^a-z]|$)|/vf[0-9]*$", DeviceKind.NIC),
        (f"(?i){gpus}", DeviceKind.GPU),
        # This rule comes after the rule for GPUs, because GPUs have VFs too. Its patterns need only match the
        # start of a word, as in rdmashared, but they must not match ibm.com.
        (f"(?i){_WORD_START}({_NETWORKS}|ib[^m]|vf|sriov|hostdev)", DeviceKind.NIC),
    )


def usual_kind(resource: ResourceName) -> DeviceKind:
    """Return the kind that a resource's name suggests."""
    return next((kind for pattern, kind in name_rules() if re.search(pattern, resource)), DeviceKind.OTHER)
