"""Names vendors' device plugins, and advises how to redirect them."""

from __future__ import annotations

from collections.abc import Mapping

from numaplace.adapters.kubelet.constants import KUBELET_SOCKET, OWN_FOLDER
from numaplace.adapters.kubelet.plugin_names import KnownPlugin, plugin_at
from numaplace.adapters.kubelet.versions import minor_number
from numaplace.core.model.names import ResourceName
from numaplace.doctor.facts import Facts

POLICY_FROM_MINOR = 36
"""From this Kubernetes on, the chart can redirect plugins with a MutatingAdmissionPolicy."""
WITHOUT_REDIRECTION = "use the marker or nri.mode instead (docs/relay.md, Limits)"

_FOLDER = "/var/lib/kubelet/device-plugins"
_EVERYWHERE = (
    "on all nodes, but only after numaplace runs on every node with this plugin (the others would lose "
    "their devices): "
)
_VOLUME = "in its DaemonSet, give the volume that is mounted at " + _FOLDER + " the hostPath {directory}"
_CHANGES: Mapping[str, str] = {
    "nvidia": "set its environment variable KUBELET_SOCKET to {socket} (version 0.17 or newer); under the "
    "GPU operator that is spec.devicePlugin.env in the ClusterPolicy",
    "sriov": _VOLUME + ", and the one at /var/lib/kubelet/plugins_registry the hostPath {registry}, or "
    "remove that volume: the kubelet would find the plugin there. The SR-IOV operator undoes this",
    "amd": _VOLUME + "; under AMD's GPU operator (1.5 or newer), set spec.devicePlugin.kubeletSocketPath in "
    "the DeviceConfig to {directory}",
    "intel": _VOLUME + ", which is called kubeletsockets. Intel's operator leaves that change alone for as "
    "long as the DaemonSet exists",
}
"""By vendor: the change that redirects its plugin on all nodes."""


def restart_command(facts: Facts, plugin: KnownPlugin | None = None) -> str:
    vendor = f" --vendor {plugin.vendor}" if plugin else ""
    return f"kubectl numaplace restart-plugins {facts.node_name or 'NODE'}{vendor}"


def change_for(plugin: KnownPlugin | None, facts: Facts) -> str:
    """Return how to make the plugin register with the relay."""
    if plugin is not None and not plugin.vendor:
        return f"the chart cannot redirect this plugin: {WITHOUT_REDIRECTION}"
    if plugin is not None and not 0 < minor_number(facts.kubelet_version) < POLICY_FROM_MINOR:
        return (
            f"{restart_command(facts, plugin)} (the chart's relay.vendors redirects only new pods of the "
            "plugin; for other installations see docs/relay.md)"
        )
    directory = facts.config.relay.directory
    return _EVERYWHERE + (_VOLUME if plugin is None else _CHANGES[plugin.vendor]).format(
        directory=directory,
        registry=directory.parent / "plugins_registry",
        socket=f"{_FOLDER}/{OWN_FOLDER}/{KUBELET_SOCKET}",
    )


def likely_plugin(facts: Facts, resource: ResourceName) -> KnownPlugin | None:
    """Return the known plugin that listens beside the kubelet at a socket named for the resource."""
    sockets = (one for one in (*facts.folder.sockets, *facts.registry.sockets) if one.listening)
    return next(filter(None, (plugin_at(one.path.name, resource) for one in sockets)), None)
