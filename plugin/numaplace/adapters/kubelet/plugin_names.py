"""The socket names of known device plugins. The device plugin API has no call for a socket's resource."""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import NamedTuple

from numaplace.core.model.names import ResourceName


class KnownPlugin(NamedTuple):
    """``vendor`` is its name in the chart's ``relay.vendors``; empty if the chart cannot redirect it.

    It serves ``prefix/name`` at a socket that matches ``socket``. ``resources`` is the pattern of the
    vendor's own resources: other plugins are built on the same libraries.

    ``several_streams``: its source shows that several open ListAndWatch streams do no harm, which
    ``hand_back`` needs. Each new stream starts with the current list, each change reaches at least one
    stream as a whole list, and the plugin stops cleanly. Its socket also keeps its name across restarts.
    """

    title: str
    vendor: str
    resources: str
    socket: str
    several_streams: bool = False

    def socket_for(self, resource: ResourceName) -> str:
        prefix, _, name = resource.partition("/")
        return self.socket.format(prefix=prefix, name=name)


KUBEVIRT_PLUGINS = (
    # virt-handler, ``NewPCIDevicePlugin``
    KnownPlugin("KubeVirt's PCI device plugin", "", "*", "kubevirt-{prefix}-{name}.sock"),
    # kubevirt-gpu-device-plugin, ``NewGenericDevicePlugin``; virt-handler, ``NewMediatedDevicePlugin``. The
    # sockets of kvm, tun and vhost-net have such names too, but their devices leave nothing to choose.
    KnownPlugin("a GPU device plugin for KubeVirt", "", "nvidia.com/*", "kubevirt-{name}.sock"),
)

# A goal attaches to these plugins. Before you add one, check in its source that Allocate uses the requested
# ids whichever connection they come from, and that another plugin's new socket does not restart it.
KNOWN_PLUGINS = (
    # k8s-device-plugin, ``getPluginSocketPath``. HAMi's plugin takes the same name.
    KnownPlugin(
        "the NVIDIA device plugin", "nvidia", "nvidia.com/*", "nvidia-{name}.sock", several_streams=True
    ),
    # container-engine-accelerators, cmd/nvidia_gpu: the number is the time of its start.
    KnownPlugin("GKE's GPU device plugin", "", "nvidia.com/gpu", "nvidiaGPU-[0-9]*.sock"),
    # sriov-network-device-plugin, ``NewResourceServer``
    KnownPlugin(
        "the SR-IOV network device plugin", "sriov", "*", "{prefix}_{name}.sock", several_streams=True
    ),
    # kubevirt/device-plugin-manager, ``newDevicePlugin``
    KnownPlugin(
        "the ROCm device plugin, or another one built like it", "amd", "amd.com/*", "{prefix}_{name}"
    ),
    # intel-device-plugins-for-kubernetes, ``setupAndServe``
    KnownPlugin("an Intel device plugin", "intel", "gpu.intel.com/*", "{prefix}-{name}.sock"),
    # habanalabs-k8s-device-plugin, main.go
    KnownPlugin("the Gaudi device plugin", "", "habana.ai/*", "{name}_habanalabs.sock"),
    *KUBEVIRT_PLUGINS,
)


def socket_patterns(resource: ResourceName) -> list[str]:
    """Return the patterns of the socket names at which the vendors' own plugins serve the resource."""
    return [one.socket_for(resource) for one in KNOWN_PLUGINS if fnmatchcase(resource, one.resources)]


def plugin_at(socket: str, resource: ResourceName) -> KnownPlugin | None:
    """Return the plugin that would serve the resource at a socket of that name, or one built like it."""
    for plugin in KNOWN_PLUGINS:
        fits = "{prefix}" in plugin.socket or fnmatchcase(resource, plugin.resources)
        if fits and fnmatchcase(socket, plugin.socket_for(resource)):
            return plugin
    return None


def allows_several_streams(socket: str, resource: ResourceName) -> bool:
    """Return whether the socket has the name of a vendor's own plugin with ``several_streams``."""
    plugin = plugin_at(socket, resource)
    return plugin is not None and plugin.several_streams and fnmatchcase(resource, plugin.resources)


def title_at(socket: str, resource: ResourceName) -> str:
    plugin = plugin_at(socket, resource)
    return "" if plugin is None else plugin.title
