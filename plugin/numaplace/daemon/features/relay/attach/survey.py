"""Finds signs that a resource has a second plugin, at a socket whose name numaplace does not know.

The device plugin API has no call that returns the resource of a socket, so the evidence is indirect. Before
attaching, numaplace counts plugins and resources (``SocketOwners.surplus``). If a pod later gets devices
without a call to numaplace, each new socket with an unknown name may belong to a second plugin.

To *attach* is to register as a newer endpoint of a vendor plugin's resource (``attacher``).
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.kubelet.checkpoint import registered_devices
from numaplace.adapters.kubelet.connections import kubelet_connections
from numaplace.adapters.kubelet.constants import KUBELET_SOCKET
from numaplace.adapters.kubelet.plugin_sockets import plugin_sockets, socket_owners
from numaplace.adapters.kubelet.sockets import SocketIdentity, has_listener, socket_identity
from numaplace.core.model.names import ResourceName
from numaplace.daemon.features.relay.rules import RelayRules


@dataclass(frozen=True, slots=True)
class Survey:
    """The other plugins' sockets just before numaplace attaches to one of them."""

    sockets: Mapping[Path, SocketIdentity | None]
    surplus: Sequence[Path]
    """The sockets with unknown names, if there are so many that some resource must have two plugins.

    That is the case if these sockets outnumber the resources that have no known socket. Otherwise this is
    empty.
    """
    table: Path | None
    """The file that lists the kubelet's connections; ``None`` if numaplace cannot see them."""
    connections: frozenset[int]
    """The inodes of the connections to the plugin.

    One of these connections is the kubelet's. numaplace has not connected yet when the survey is taken.
    """

    def rivals(self, rules: RelayRules, other_resources: Collection[ResourceName]) -> list[Path]:
        """Return the listening sockets that are new since the survey, and may serve the same resource.

        Sockets that are known to belong to other resources or to CSI or DRA drivers are omitted.
        """
        present = plugin_sockets(rules.kubelet_directory)
        new = [path for path in present if socket_identity(path) != self.sockets.get(path)]
        return sorted(filter(has_listener, socket_owners(other_resources, new, named=rules.sockets).unknown))


def take_survey(
    plugin: Path,
    rules: RelayRules,
    *,
    allocatable: Collection[ResourceName],
    redirected: Mapping[ResourceName, Collection[Path]],
) -> Survey:
    """Record the plugins' sockets and the kubelet's connections to ``plugin``. This blocks.

    ``redirected`` has the sockets of the plugins that have registered with numaplace, by resource.
    """
    directory = rules.kubelet_directory
    connections = kubelet_connections(directory / KUBELET_SOCKET, rules.procfs)
    sockets = {path: socket_identity(path) for path in plugin_sockets(directory)}
    resources = {*allocatable, *registered_devices(directory)}
    at_kubelet = list(set(sockets).difference(*redirected.values()))
    is_endpoint = has_listener if connections is None else connections.to
    owners = socket_owners(resources, at_kubelet, named=rules.sockets)
    surplus = owners.surplus(served={*rules.served, *redirected}, is_endpoint=is_endpoint)
    if connections is None:
        return Survey(sockets, surplus, None, frozenset())
    return Survey(sockets, surplus, connections.table, connections.to(plugin))
