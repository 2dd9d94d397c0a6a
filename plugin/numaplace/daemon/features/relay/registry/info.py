"""Checks a plugin's response to GetInfo: numaplace can use only device plugins of a supported version."""

from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.kubelet.api import pluginregistration_pb2 as pb
from numaplace.adapters.kubelet.constants import VERSION
from numaplace.adapters.kubelet.peers import is_file_name, is_well_formed, shown
from numaplace.adapters.kubelet.sockets import SocketIdentity
from numaplace.core.model.names import ResourceName
from numaplace.daemon.features.relay.registry.found import PluginSocket

DEVICE_PLUGIN = "DevicePlugin"


@dataclass(frozen=True, slots=True)
class RegisteredPlugin:
    """A device plugin that has registered.

    ``socket`` is the path of the socket at which the plugin was found, and ``identity`` identifies that file.
    ``endpoint`` is the socket for device plugin calls, which is usually the same socket. Both are paths as
    numaplace sees them, and may exceed the length limit of a socket address.
    """

    resource: ResourceName
    endpoint: Path
    socket: Path
    identity: SocketIdentity


def refusal(info: pb.PluginInfo) -> str:
    """Return why the plugin cannot be used, or an empty string if it can.

    The resource name only has to be well formed. ``RelayRules`` decides whether the resource is allowed.
    """
    if info.type != DEVICE_PLUGIN:
        return f"unsupported plugin type {shown(info.type)}: expected {DEVICE_PLUGIN}"
    if VERSION not in info.supported_versions:
        versions = ", ".join(shown(version) for version in info.supported_versions[:5]) or "none"
        return f"unsupported API versions {versions}: expected {VERSION}"
    if not is_well_formed(info.name):
        return f"invalid resource name {shown(info.name)}"
    return ""


def endpoint_name(info: pb.PluginInfo, socket: PluginSocket) -> str:
    """Return the file name of the plugin's endpoint, which must be in the directory of ``socket``.

    The plugin reports a path in its own container. In numaplace's container, that path does not exist or
    names another file, so only its last component is used.
    """
    name = info.endpoint.rpartition("/")[2]
    return name if is_file_name(name) else socket.path.name


def brief(text: str) -> str:
    """Return text from a plugin in a form that is safe to log: printable, and truncated."""
    short = text if len(text) <= 200 else f"{text[:200]}…"
    return short if short.isprintable() else ascii(short)
