"""A generated node and its pods as plain values. The judge knows nothing else."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

CPUS_PER_NODE = 8
RESERVED_CPU = 0


@dataclass(frozen=True)
class Hardware:
    """The hardware behind a device id: a GPU, or the port of a VF.

    ``address`` is that of the GPU or the VF. ``switch`` is ``None`` on a flat bus, and ``bridge`` numbers
    the GPU's NVLink bridge or XGMI hive.
    """

    card: str
    numa: int
    socket: int
    address: str
    switch: str | None
    bridge: int | None = None
    rdma_name: str = ""


Choose = Callable[[Mapping[str, Hardware], Sequence[str], Sequence[str], int], Sequence[str]]
"""GetPreferredAllocation: all devices, the optional ids in the call's order, the required ids, the size."""


@dataclass(frozen=True)
class Pool:
    """A resource and its devices.

    ``way`` says how the devices reach the kubelet: from numaplace's ``own`` source, through the relay from an
    ``attached`` or ``redirected`` plugin, or ``direct`` from a plugin without numaplace.
    """

    name: str
    way: str
    devices: Mapping[str, Hardware]
    is_gpu: bool = False
    has_shares: bool = False
    is_locatable: bool = True
    choose: Choose | None = None
    has_hives: bool = False
    is_rail: bool = False
    is_booked: bool = False
    """A scheduler chooses the card, whichever id the kubelet allocates."""
    has_tickets: bool = False
    """The resource's ids are *tickets*: they name no device, and each grants access to all of ``devices``."""
    switch_ports: tuple[Hardware, ...] = ()
    """A ticket also gives these ports, which manage NVSwitches and reach no network."""

    @property
    def has_preference(self) -> bool:
        return self.choose is not None

    @property
    def network(self) -> str:
        return "rails" if self.is_rail else self.name


@dataclass(frozen=True)
class Container:
    """``role`` is ``app``, ``init`` or ``sidecar``. With ``cpus``, the pod is Guaranteed.

    Otherwise ``request`` and ``limit`` are its CPUs, or 0 if its manifest has none.
    """

    name: str
    devices: Mapping[str, int]
    cpus: int = 0
    role: str = "app"
    request: int = 0
    limit: int = 0


@dataclass(frozen=True)
class Pod:
    """``containers`` are in the order of their admission."""

    name: str
    containers: tuple[Container, ...]
    job: str = ""

    @property
    def lasting(self) -> list[Container]:
        return [one for one in self.containers if one.role != "init"]


@dataclass(frozen=True)
class Holding:
    """The resources of one container. ``memory`` has the NUMA nodes of its pinned memory."""

    devices: Mapping[str, list[str]]
    cpus: frozenset[int] = frozenset()
    memory: frozenset[int] = frozenset()
    env: Mapping[str, str] = field(default_factory=dict, repr=False)


Outcome = Mapping[str, Holding]
"""The holdings of a pod's containers by name; empty if the pod was rejected."""
