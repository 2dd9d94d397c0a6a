"""``/relay``: the vendor plugin of each relayed resource, and the registrations that are ignored."""

from __future__ import annotations

from enum import StrEnum
from typing import ClassVar

from numaplace.api.codec import Endpoint, Record
from numaplace.core.model.names import ResourceName


class VendorPlugin(Record, frozen=True):
    """``state`` is ``waiting``, ``serving``, ``away`` or ``hanging``, and has lasted ``for_seconds``.

    ``attached``: the plugin has registered with the kubelet, not with numaplace. ``bypasses`` counts how
    often in the last hour the kubelet was found to allocate devices without calling the attached daemon.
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
    """A resource that its plugin serves alone, in spite of ``relay.attach``."""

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
    """A plugin's misbehaviour. ``trouble`` is a clause that follows "a vendor's device plugin"."""

    resource: str
    trouble: str = ""
    detail: str = ""


class RelayStatus(Endpoint, frozen=True):
    """``listening`` is whether plugins can register in ``directory``."""

    PATH: ClassVar[str] = "/relay"

    directory: str = ""
    listening: bool = False
    resources: tuple[VendorPlugin, ...] = ()
    parked: tuple[IgnoredRegistration, ...] = ()
    troubles: tuple[VendorWarning, ...] = ()
    unattached: tuple[UnattachedResource, ...] = ()
