"""Builds doctor's advice about vendors' device plugins.

Most of the advice says how to *redirect* a plugin, so that it registers with numaplace instead of the
kubelet.
"""

from numaplace.adapters.kubelet.constants import KUBELET_SOCKET, OWN_DIRECTORY
from numaplace.config.schema import NriMode
from numaplace.core.explain.remedies import aligning_remedy
from numaplace.core.model.known_plugin import KnownPlugin
from numaplace.core.model.names import ResourceName
from numaplace.core.model.vendors import plugin_at
from numaplace.doctor.cluster_objects import Listing
from numaplace.doctor.facts import Facts
from numaplace.doctor.hint_sources import hint_sources

EXAMPLE_POLICY = "numaplace-redirect-vendor-plugins"
"""The policy of docs/examples/redirect-vendor-plugins.yaml, which redirects the plugins on labelled nodes."""

_MOUNT = "/var/lib/kubelet/device-plugins"
_VOLUME = "in its DaemonSet, give the volume that is mounted at " + _MOUNT + " the hostPath {directory}"


def restart_command(facts: Facts, plugin: KnownPlugin | None = None) -> str:
    vendor = f" --vendor {plugin.vendor}" if plugin else ""
    return f"kubectl numaplace restart-plugins {facts.node_name or 'NODE'}{vendor}"


def how_to_exclude(facts: Facts, resource: ResourceName) -> str:
    """Return advice on how to make numaplace ignore a resource, so that only its vendor's plugin serves it.

    If the setting ``resources`` has an entry for the resource, the user must also remove that entry.
    Otherwise numaplace would keep waiting for the plugin to be redirected.
    """
    if any(one.name == resource for one in facts.config.resources):
        return "remove its entry from resources, and add it to relay.exclude"
    return "add it to relay.exclude"


def without_redirection(facts: Facts) -> str:
    """Return the last resort for a plugin that numaplace can neither attach to nor redirect."""
    pins = facts.config.nri.mode is NriMode.EXCLUSIVE
    price = ", at the price of nri.mode exclusive" if pins else ""
    return f"to let the kubelet align these devices{price}, {aligning_remedy(hint_sources(facts))}"


def change_for(plugin: KnownPlugin | None, facts: Facts) -> str:
    """Return the smallest change that makes the plugin register with numaplace.

    The right change depends on whether the API server has admission policies, which the kubelet's version
    does not reveal. A change of the plugin's DaemonSet is the last resort, because it affects all nodes and
    outlives the Helm release.
    """
    if plugin is None:
        return _on_all_nodes(_VOLUME, facts)
    if plugin.redirection is None:
        return f"the chart cannot redirect this plugin: {without_redirection(facts)}"
    objects, restart = facts.cluster_objects, restart_command(facts, plugin)
    by_hand = _on_all_nodes(plugin.redirection.by_hand, facts)
    if objects is None or Listing.MUTATING in objects.unread:
        return (
            f"{restart}. That is enough with the chart's relay.vendors, if the API server has version 1.36 "
            f"or newer. Otherwise, {by_hand}"
        )
    if Listing.MUTATING in objects.unserved:
        return by_hand
    # The chart names each binding after its policy and the vendor.
    prefixes = tuple(
        f"{name}-{plugin.vendor}-" for name in objects.mutating.names if name.endswith("-redirect")
    )
    if any(name.startswith(prefixes) for name in objects.mutating.bindings):
        return f"{restart} (the chart's relay.vendors redirects only new pods of the plugin)"
    by_label = f"kubectl label node {objects.node} numaplace.io/relay-{plugin.vendor}=true; {restart}"
    if EXAMPLE_POLICY in objects.mutating.names:
        return by_label
    return (
        "to redirect only this node: kubectl apply -f docs/examples/redirect-vendor-plugins.yaml; "
        f"{by_label}. For all nodes with a daemon, use the chart's relay.vendors with relay.redirect"
    )


def _on_all_nodes(recipe: str, facts: Facts) -> str:
    directory = facts.config.relay.directory
    change = recipe.format(
        volume=_VOLUME.format(directory=directory),
        directory=directory,
        registry=directory.parent / "plugins_registry",
        socket=f"{_MOUNT}/{OWN_DIRECTORY}/{KUBELET_SOCKET}",
    )
    return (
        "redirect the plugin on all its nodes. A node without a daemon would lose its devices, so first "
        f"start a daemon on each node. Then make this change: {change} (docs/older-clusters.md, On all nodes)"
    )


def likely_plugin(facts: Facts, resource: ResourceName) -> KnownPlugin | None:
    """Return the known plugin that probably serves the resource, judged by the names of listening sockets."""
    sockets = (one for one in (*facts.directory.sockets, *facts.registry.sockets) if one.listening)
    return next(filter(None, (plugin_at(one.path.name, resource) for one in sockets)), None)
