"""Constants of the device plugin API (``deviceplugin/v1beta1/constants.go``), and numaplace's own names."""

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

To *attach* is to register for a resource that the plugin already serves, so that the kubelet calls numaplace
instead. When numaplace exits, the kubelet must call the plugin again. That step is not tested with older
kubelets.
"""
FALLS_BACK_FROM_MINOR = 37
"""The first minor version of the kubelet that falls back to an earlier registration.

If two plugins have registered one resource and the newer plugin disconnects, this kubelet calls the older
plugin again.
"""
LIST_LIMIT_BYTES = 4 * 1024 * 1024
"""The largest device list that the kubelet can receive, which is gRPC's default limit.

A larger list ends the ListAndWatch stream, and the kubelet does not open it again.
"""
