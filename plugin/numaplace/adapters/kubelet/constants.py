"""Constants of the device plugin API (``deviceplugin/v1beta1/constants.go``), and numaplace's own names."""

from __future__ import annotations

VERSION = "v1beta1"
HEALTHY = "Healthy"
UNHEALTHY = "Unhealthy"
CHECKPOINT = "kubelet_internal_checkpoint"
KUBELET_SOCKET = "kubelet.sock"
OWN_DIRECTORY = "numaplace"
"""numaplace's subdirectory of the device plugin directory.

A starting kubelet removes the sockets in the device plugin directory, but not its subdirectories.
"""
OWN_PREFIX = "numaplace-"
"""The prefix of the names of numaplace's sockets."""
ATTACH_RECORDS = "attached"
"""The subdirectory of ``OWN_DIRECTORY`` that holds the files of ``adapters.kubelet.attach_records``."""
REGISTRY_DIRECTORY = "plugins_registry"
"""The plugin watcher's directory, beside the device-plugin directory."""
ATTACH_FROM_MINOR = 31
"""The oldest minor version of the kubelet on which numaplace attaches to a plugin (``core.attaching``).

To *attach* is to register as a newer endpoint of the plugin's resource. Returning a resource to its plugin is
not tested with older versions.
"""
FALLS_BACK_FROM_MINOR = 37
"""From this version on, the kubelet returns to a resource's older endpoint when a newer one disconnects."""
LIST_LIMIT_BYTES = 4 * 1024 * 1024
"""The largest device list that the kubelet can receive, which is gRPC's default limit.

A larger list ends the ListAndWatch stream, and the kubelet does not open it again.
"""
