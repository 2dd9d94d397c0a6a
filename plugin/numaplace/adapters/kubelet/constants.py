"""What the device-plugin API fixes beside its messages (kubelet ``deviceplugin/v1beta1/constants.go``)."""

from __future__ import annotations

VERSION = "v1beta1"
HEALTHY = "Healthy"
UNHEALTHY = "Unhealthy"
CHECKPOINT = "kubelet_internal_checkpoint"
KUBELET_SOCKET = "kubelet.sock"
OWN_FOLDER = "numaplace"
"""Ours in the kubelet's device-plugin directory: a starting kubelet removes sockets there, but no folders."""
OWN_PREFIX = "numaplace-"
"""Of the names of numaplace's sockets."""
ATTACH_RECORDS = "attached"
"""The directory of ``attach_records``, in ``OWN_FOLDER``."""
REGISTRY_FOLDER = "plugins_registry"
"""The plugin watcher's directory, beside the device-plugin directory."""
ATTACH_FROM_MINOR = 31
"""The oldest kubelet on which handing a resource back is tested."""
FALLS_BACK_FROM_MINOR = 37
"""From this kubelet on, an older endpoint serves again when a newer one disconnects."""
LIST_LIMIT_BYTES = 4 * 1024 * 1024
"""The kubelet receives with gRPC's default limit; a larger list ends the stream for good."""
