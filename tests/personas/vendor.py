"""Describes a vendor's device plugin as data: its life cycle, device lists and responses."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId


@dataclass(frozen=True, slots=True)
class Exit:
    """A process's exit code and the reason for it. A negative code is the signal that killed it."""

    code: int
    reason: str = ""


class CrashError(Exception):
    """Raised where the vendor's process would crash."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(reason)
        self.exit = Exit(code, reason)


class RefusedError(Exception):
    """Raised where the vendor's plugin responds with an error."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Retry:
    """How a plugin retries Register: after a pause of ``every_seconds``.

    After ``tries`` failures in a row, it waits for a new kubelet.sock; 0 means no limit. With
    ``on_creation``, a new kubelet.sock also ends the pause.
    """

    every_seconds: float
    tries: int = 0
    on_creation: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class Termination:
    """How a plugin reacts to SIGTERM.

    With ``eof``, its streams end with the status OK; otherwise their connection breaks. The process exits
    ``linger_seconds`` after its server has stopped.
    """

    code: int = 0
    eof: bool = False
    leaves_socket: bool = False
    linger_seconds: float = 0.0


class Topology(Enum):
    """Which NUMA nodes the plugin publishes for its devices."""

    TRUE = "those of the device"
    NONE = "none"
    MINUS_ONE = "-1, whatever the device's are"


Prefer = Callable[[pb.ContainerPreferredAllocationRequest, Mapping[str, Device]], Sequence[str]]
"""Chooses ids, given the request and the devices by id. May raise ``CrashError`` or ``RefusedError``."""

Content = Callable[[str, Sequence[tuple[int, Device]]], pb.ContainerAllocateResponse]
"""Builds an Allocate response from the resource, and the container's devices with their list indexes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Vendor:
    """A vendor's device plugin. All times are the real ones, in seconds."""

    name: str
    resource: str
    make_id: Callable[[int], str]
    content: Content

    socket: str
    """The socket's name. ``{started}`` grows with each start; ``{resource64}`` is the resource in base64.

    ``{session}`` is drawn at each start, and the plugin then removes the dead sockets of other sessions.
    """

    start_seconds: float
    """The time from the start of the process to Register."""

    no_kubelet: Retry | Exit
    """The reaction if kubelet.sock is missing, or no server listens on it."""

    refused: Retry | Exit
    """The reaction if Register returns an error."""

    kubelet_new_seconds: float | None
    """The time from a new kubelet.sock until the plugin restarts its server and registers; None for never."""

    socket_lost_seconds: float | None
    """The same time after the plugin's own socket is deleted; None for never."""

    on_terminate: Termination

    registers_twice: bool = False
    """The plugin restarts its server and registers again if it had to wait for kubelet.sock."""

    stream_closed: Exit | None = None
    """How the plugin exits when the kubelet closes a ListAndWatch stream; None if it keeps running."""

    stream_closed_at_next_list: bool = False
    """That exit happens only when the next list is sent. A restart of the server causes it too."""

    list_every_seconds: float | None = None
    """The interval at which the list is sent, changed or not. Without ``list_on_change``, changes wait."""

    list_on_change: bool = True
    empty_list_first: bool = False
    one_list_per_device: bool = False
    """The plugin sends a separate list for each device whose health changes."""

    one_stream_per_list: bool = False
    """If several streams are open, only the one that has waited longest gets the list."""

    closed_stream_takes_a_list: bool = False
    """The handler of a closed stream keeps waiting, and the list that it gets is lost."""

    topology: Topology = Topology.TRUE

    prefer: Prefer | None = None
    """With None, the plugin does not announce GetPreferredAllocation, and returns an empty response to it."""

    allocates_unhealthy: bool = False
    last_of_batch_for_all: bool = False
    """All containers of one Allocate get the devices of the last."""

    pre_start_error: str = ""
    """The error of PreStartContainer. None of these plugins announces that call."""

    def devices(self, nodes: Sequence[int]) -> tuple[Device, ...]:
        """Return healthy devices with ids of the vendor's kind, one per given NUMA node."""
        return tuple(Device(DeviceId(self.make_id(number)), (node,)) for number, node in enumerate(nodes))

    def published(self, device: Device) -> pb.Device:
        """Return the device as the plugin lists it in ListAndWatch."""
        message = pb.Device(ID=device.id, health="Healthy" if device.healthy else "Unhealthy")
        if self.topology is Topology.MINUS_ONE:
            message.topology.nodes.add(ID=-1)
        elif self.topology is Topology.TRUE and device.nodes:
            message.topology.nodes.extend(pb.NUMANode(ID=node) for node in device.nodes)
        return message
