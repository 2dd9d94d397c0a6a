"""The facts about a live node from which its scenario file is written."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from numaplace.adapters.host.places import PlacesByResource
from numaplace.config.schema import Config
from numaplace.core.managers.cpu.topology import CpuTopology
from numaplace.core.model.names import PodKey
from numaplace.core.model.pod import Pod
from numaplace.core.state.view import NodeView

Section = tuple[dict[str, Any], tuple[str, ...]]
"""A section of the scenario file, and the sentences that are written above it as comments."""


@dataclass(frozen=True, slots=True)
class KubeletFacts:
    """A KubeletConfiguration, and the ``source`` from which it was read.

    ``problem`` is a clause that says why the configuration is missing or doubtful. ``partial`` means that a
    distribution adds settings of its own.

    ``policy`` and ``scope`` are the Topology Manager's settings as the running daemon knows them. ``version``
    is the kubelet's version. Each of these three fields is empty if its value is not known.

    ``os_image`` and ``reserved_bytes``, the memory that pods cannot get, are from the Node. ``node_problem``
    says why the Node cannot be read.
    """

    document: Mapping[str, Any] = frozendict()
    source: str = ""
    problem: str = ""
    policy: str = ""
    scope: str = ""
    version: str = ""
    partial: bool = False
    from_configz: bool = False
    os_image: str = ""
    reserved_bytes: int | None = None
    node_problem: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class LiveNode:
    """A live node.

    ``view`` is the node's state, and must include the memory of each NUMA node. It has the devices' real NUMA
    nodes, even if ``core.steering`` hides them from the kubelet.

    ``specs`` are the known pod specs, and ``places`` has the PCI paths of the devices. ``config`` is the
    daemon's configuration, if known.
    """

    view: NodeView
    cpu_topology: CpuTopology | None = None
    specs: Mapping[PodKey, Pod] = frozendict()
    places: PlacesByResource = frozendict()
    kubelet: KubeletFacts = field(default_factory=KubeletFacts)
    config: Config | None = None
