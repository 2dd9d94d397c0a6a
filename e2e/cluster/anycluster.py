"""The tests' view of a cluster, local or made by kind: an API server, and nodes with kubelets."""

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from pathlib import Path

from cluster.api import Api
from cluster.kubelet import Kubelet
from harness.hardware import Hardware

IMAGE_REPOSITORY = "localhost/numaplace"
IMAGE_TAG = "e2e"
IMAGE = f"{IMAGE_REPOSITORY}:{IMAGE_TAG}"


@dataclass(frozen=True, slots=True)
class Node:
    """A node with simulated cards. Its paths are valid on the machine that runs the tests.

    ``device_plugins`` is the kubelet's directory of sockets, and ``manifests`` its directory of static pods.
    ``fetch`` gets a URL as the node would, so it also reaches pods. ``kill`` kills a container by its id in
    the container runtime. ``kubelet_with`` runs the kubelet with other settings in its configuration file
    during a block; daemon pods must then be recreated. ``kubelet`` is ``None`` on kind.
    """

    name: str
    hardware: Hardware
    pod_resources: Path
    device_plugins: Path
    manifests: Path
    fetch: Callable[[str], str]
    kill: Callable[[str], None]
    kubelet_with: Callable[[Mapping[str, object]], AbstractContextManager[None]]
    kubelet: Kubelet | None = None


@dataclass(frozen=True, slots=True)
class Cluster:
    """A running cluster. ``kubeconfig`` is an administrator's; ``values`` are chart values that it needs."""

    api: Api
    kubeconfig: Path
    nodes: tuple[Node, ...]
    api_server_away: Callable[[], AbstractContextManager[None]]
    values: Mapping[str, object] = field(default_factory=dict)
