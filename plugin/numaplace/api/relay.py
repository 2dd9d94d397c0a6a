"""``/relay``: the vendor plugin of each relayed resource, and the registrations that are ignored.

A resource is *relayed* if the kubelet calls numaplace for it, and numaplace forwards the calls to a vendor's
device plugin. Either the plugin registers with numaplace, or numaplace *attaches* to a plugin that has
registered with the kubelet (``core.attaching``).
"""

from enum import StrEnum
from typing import ClassVar

from numaplace.api.codec import Endpoint, Record
from numaplace.core.model.names import ResourceName


class VendorPlugin(Record, frozen=True):
    """The vendor's device plugin behind one relayed resource.

    - ``state`` is ``waiting`` until the first plugin registers, and then ``serving``. It is ``away`` while
      the plugin is unavailable, and ``hanging`` while the plugin does not respond. The plugin has been in
      that state for ``for_seconds``.
    - ``pre_start`` and ``preferred`` are the plugin's options for PreStartContainer and
      GetPreferredAllocation.
    - ``attached`` is true if the plugin has registered with the kubelet, and not with numaplace.
    - ``bypasses`` counts the bypasses of the last hour. In a *bypass*, the kubelet allocates devices without
      calling numaplace, although numaplace is attached.
    """

    resource: ResourceName
    endpoint: str = ""
    state: str = ""
    for_seconds: float = 0.0
    devices: int = 0
    healthy: int = 0
    pre_start: bool = False
    preferred: bool = False
    reason: str = ""
    attached: bool = False
    bypasses: int = 0


class NotAttached(StrEnum):
    """The values of ``UnattachedResource.code``."""

    KUBELET_TOO_OLD = "kubelet-too-old"
    KUBELET_UNKNOWN = "kubelet-unknown"
    SOCKET_UNKNOWN = "socket-unknown"
    SOCKET_UNCERTAIN = "socket-uncertain"
    UNREACHABLE = "unreachable"
    NEEDS_REDIRECTION = "needs-redirection"
    LIMIT = "limit"
    NEWER_PLUGIN = "newer-plugin"
    CRASH_LOOP = "crash-loop"


class UnattachedResource(Record, frozen=True):
    """A resource for which attaching is enabled (``relay.attach``), but numaplace has not attached."""

    resource: ResourceName
    code: str = ""
    reason: str = ""
    endpoint: str = ""


class IgnoredRegistration(Record, frozen=True):
    """A registration that the relay does not use."""

    resource: str
    endpoint: str = ""
    reason: str = ""
    for_seconds: float = 0.0


class VendorWarning(Record, frozen=True):
    """A fault of a vendor's plugin.

    ``trouble`` describes the fault. It is worded to complete a sentence that begins "a vendor's device
    plugin".
    """

    resource: str
    trouble: str = ""
    detail: str = ""


class RelayStatus(Endpoint, frozen=True):
    """The response of ``/relay``.

    ``listening`` is true if plugins can register with numaplace in ``directory``. ``parked`` are the
    registrations that the relay does not use, and ``troubles`` are the faults of plugins.
    """

    PATH: ClassVar[str] = "/relay"

    directory: str = ""
    listening: bool = False
    resources: tuple[VendorPlugin, ...] = ()
    parked: tuple[IgnoredRegistration, ...] = ()
    troubles: tuple[VendorWarning, ...] = ()
    unattached: tuple[UnattachedResource, ...] = ()
