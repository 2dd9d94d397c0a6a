"""The pods of vendors' device plugins, recognised by their mounts of the kubelet's directories."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum, auto

from kubectl_numaplace.records.fields import (
    Json,
    each,
    field,
    find,
    host_paths,
    mapping,
    name_of,
    namespace_of,
)
from kubectl_numaplace.vendors import POD_LABELS

NVIDIA = "nvidia"
_DEVICE_PLUGINS = "/var/lib/kubelet/device-plugins"
_KUBELET_MOUNTS = (_DEVICE_PLUGINS, "/var/lib/kubelet/plugins_registry", "/var/lib/kubelet")
_RELAY_SOCKETS = ("numaplace/kubelet.sock", "numaplace/device-plugins/kubelet.sock")


class Route(Enum):
    """Where a plugin registers."""

    KUBELET = auto()
    UNCERTAIN = auto()
    """In a directory that a relay or another program may serve."""
    RELAY = auto()


@dataclass(frozen=True, order=True)
class Plugin:
    """A device plugin's pod. ``vendors`` follows from its labels."""

    node: str
    namespace: str
    name: str
    routes: frozenset[Route]
    """One for each mount. A plugin that is only partly redirected has several."""
    vendors: tuple[str, ...]
    is_nvidia: bool
    """Also true for NVIDIA's image in a manifest with other labels."""
    has_daemon_set: bool

    @property
    def is_redirected(self) -> bool:
        return self.routes != {Route.KUBELET}

    def __str__(self) -> str:
        return f"{self.node}: {self.namespace}/{self.name}"


def read_plugin(pod: Json) -> Plugin | None:
    """Return ``None`` for other pods, and for a plugin that is being deleted."""
    routes = frozenset(_routes(pod))
    if not routes or field(pod, "metadata.deletionTimestamp", ""):
        return None
    labels = mapping(pod, "metadata.labels")
    selectors = {*labels, *(f"{key}={value}" for key, value in labels.items())}
    vendors = tuple(vendor for vendor, known in POD_LABELS.items() if selectors.intersection(known))
    names = [name_of(pod), *(one.get("image", "") for one in each(pod, "spec.containers"))]
    return Plugin(
        node=field(pod, "spec.nodeName", ""),
        namespace=namespace_of(pod),
        name=name_of(pod),
        routes=routes,
        vendors=vendors,
        is_nvidia=NVIDIA in vendors if vendors else any(NVIDIA in name for name in names),
        has_daemon_set=bool(find(each(pod, "metadata.ownerReferences"), "kind", "DaemonSet")),
    )


def _routes(pod: Json) -> Iterator[Route]:
    paths = host_paths(mapping(pod, "spec"))
    for container in each(pod, "spec.containers"):
        for mount in each(container, "volumeMounts"):
            target, source = mount["mountPath"].rstrip("/"), paths.get(mount["name"])
            if not source or target not in _KUBELET_MOUNTS:
                continue
            if _names_relay_socket(container):
                yield Route.RELAY
            elif "numaplace" in source.partition("/device-plugins/")[2]:
                # A relay.directory inside the kubelet's has no volume, so no daemon's pod shows its use.
                yield Route.UNCERTAIN
            elif "numaplace" in source:
                yield Route.RELAY
            elif target == _DEVICE_PLUGINS:
                # Distributions move this directory, but keep "kubelet" in its path.
                yield Route.KUBELET if "kubelet" in source else Route.UNCERTAIN


def _names_relay_socket(container: Json) -> bool:
    variable = find(each(container, "env"), "name", "KUBELET_SOCKET").get("value", "")
    words = (variable, *each(container, "command"), *each(container, "args"))
    return any(socket in word for word in words for socket in _RELAY_SOCKETS)
