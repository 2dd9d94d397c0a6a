"""Names vendors' device plugins, and advises how to redirect them."""

from __future__ import annotations

from numaplace.adapters.kubelet.plugin_names import KnownPlugin, plugin_at
from numaplace.adapters.kubelet.versions import minor_number
from numaplace.core.model.names import ResourceName
from numaplace.doctor.facts import Facts

POLICY_FROM_MINOR = 36
"""From this Kubernetes on, the chart can redirect plugins with a MutatingAdmissionPolicy."""
WITHOUT_REDIRECTION = "use the marker or nri.mode instead (docs/relay.md, Limits)"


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
    return (
        "redirect the plugin on all its nodes, but only after a daemon runs on each, or the others lose "
        "their devices: docs/relay.md, On all nodes"
    )


def likely_plugin(facts: Facts, resource: ResourceName) -> KnownPlugin | None:
    """Return the known plugin that listens beside the kubelet at a socket named for the resource."""
    sockets = (one for one in (*facts.folder.sockets, *facts.registry.sockets) if one.listening)
    return next(filter(None, (plugin_at(one.path.name, resource) for one in sockets)), None)
