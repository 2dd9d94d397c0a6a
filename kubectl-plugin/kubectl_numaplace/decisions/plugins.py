"""Which device plugins need a restart, and which must not get one.

A plugin registers with the kubelet when it starts, so a restart repairs both ways in which numaplace can
leave a node without its devices:

- A *stranded* plugin is redirected to numaplace's directory, but no daemon relays it.
- A plugin was *not handed back*: before kubelet 1.37, an attached daemon was killed before it could
  reconnect the kubelet to the plugin.

A restart is not harmless: NVIDIA's plugin forgets its failed GPUs, and offers them again.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import NamedTuple

from kubectl_numaplace.records.nodes import Node, Resource
from kubectl_numaplace.records.plugins import NVIDIA, Plugin, Route
from kubectl_numaplace.records.survey import Survey

VendorsByNode = dict[str, tuple[str, ...]]


class NotHandedBack(NamedTuple):
    """The plugins of resources without allocatable devices. If ``doubtful``, the devices may have failed."""

    certain: list[Plugin]
    doubtful: VendorsByNode


def stranded(survey: Survey) -> list[Plugin]:
    relaying = {daemon.node for daemon in survey.daemons if daemon.is_running and daemon.mounts_relay}
    return sorted(one for one in survey.plugins if one.is_redirected and one.node not in relaying)


def certainly_stranded(survey: Survey) -> list[Plugin]:
    return [plugin for plugin in stranded(survey) if Route.RELAY in plugin.routes]


def not_redirected(plugins: Iterable[Plugin], vendors: Collection[str]) -> list[Plugin]:
    return sorted(one for one in plugins if Route.KUBELET in one.routes and set(one.vendors) & set(vendors))


def not_handed_back(survey: Survey, nodes: Iterable[Node]) -> NotHandedBack:
    found = NotHandedBack([], {})
    with_daemon = survey.nodes_with_daemon()
    for node in nodes:
        knows_numaplace = node.own_labels or any(one.domain == "numaplace.io" for one in node.resources)
        missing = [one for one in node.resources if _is_missing(one, node)]
        if not (node.needs_hand_back and knows_numaplace and missing):
            continue
        plugins = [plugin for plugin in survey.plugins if plugin.node == node.name]
        # A running daemon hands back by itself, unless it is of a release that cannot.
        lost = [one for one in missing if _is_lost(one, node) and node.name not in with_daemon]
        found.certain.extend(not_redirected(plugins, _vendors_of(lost)))
        vendors = _vendors_of(one for one in missing if one not in lost)
        if not_redirected(plugins, vendors):
            found.doubtful[node.name] = vendors
    return found


def possibly_attached(survey: Survey, nodes: Iterable[Node], *, by_any_label: bool) -> list[Node]:
    """Return the nodes on which a daemon has run, as its pod or its labels show."""
    started = {daemon.node for daemon in survey.daemons if daemon.phase == "Running"}
    return [
        one for one in nodes if one.name in started or (one.own_labels if by_any_label else one.fit_labels)
    ]


def abandoned(survey: Survey, attached: Iterable[Node]) -> VendorsByNode:
    """Return the plugins whose exit the kubelet would miss, if their node's daemon was killed."""
    running = {daemon.node for daemon in survey.daemons if daemon.container_runs}
    nodes = (node for node in attached if node.needs_hand_back and node.name not in running)
    return {node.name: vendors for node in nodes if (vendors := vendors_on(node))}


def vendors_on(node: Node) -> tuple[str, ...]:
    return _vendors_of(resource for resource in node.resources if resource.capacity)


def unavailable_gpus(node: Node) -> list[Resource]:
    """Return the resources of NVIDIA's plugin that have fewer allocatable devices than their capacity."""
    return [resource for resource in _gpus(node) if resource.allocatable < resource.capacity]


def would_forget_failure(plugin: Plugin, node: Node) -> bool:
    """Return whether a restart of NVIDIA's plugin would offer a failed GPU again.

    7 of 8 allocatable GPUs show a failure. 0 of 8 is also the state for five minutes after the kubelet has
    lost a plugin. Where numaplace can have caused that, the restart is the repair.
    """
    if not unavailable_gpus(node):
        return False
    can_be_lost = plugin.is_redirected or node.needs_hand_back
    return any(resource.allocatable for resource in _gpus(node)) or not can_be_lost


def _gpus(node: Node) -> list[Resource]:
    """Beside nvidia.com/gpu, a name such as nvidia.com/hostdev is a pool of VFs. Alone, it may be GPUs."""
    possible = [one for one in node.resources if NVIDIA in one.vendors and one.capacity]
    return [one for one in possible if one.identifies_plugin] or possible


def _is_missing(resource: Resource, node: Node) -> bool:
    """Ignore a former resource, such as nvidia.com/gpu beside today's MIG slices. A Node keeps listing it."""
    is_replaced = (
        not resource.capacity and _domain_has_capacity(resource, node) and not _has_fit_label(resource, node)
    )
    return bool(resource.vendors) and not resource.allocatable and not is_replaced


def _is_lost(resource: Resource, node: Node) -> bool:
    """Return whether the kubelet has certainly lost the plugin of a missing resource.

    Failed devices keep their capacity, which the kubelet removes five minutes after it has lost a plugin. A
    fit label shows that the resource had healthy devices until the daemon went.
    """
    return (
        resource.identifies_plugin
        and not _domain_has_capacity(resource, node)
        and _has_fit_label(resource, node)
    )


def _domain_has_capacity(resource: Resource, node: Node) -> bool:
    return any(other.capacity for other in node.resources if other.domain == resource.domain)


def _has_fit_label(resource: Resource, node: Node) -> bool:
    suffix = "." + resource.name.replace("/", ".numaplace.io/")
    return any(key.endswith(suffix) for key in node.own_labels)


def _vendors_of(resources: Iterable[Resource]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(vendor for resource in resources for vendor in resource.vendors))
