"""Implements the kubelet's Registration service, so that vendor plugins can register with numaplace.

A plugin whose registration is rejected may exit, give up permanently, or retry thousands of times a minute.
So only malformed requests are rejected, and the response is immediate. The *relay*
(``daemon.features.relay``) decides afterwards whether it can use the plugin. In other respects this follows
the kubelet's ``cm/devicemanager/plugin/v1beta1/server.go``.
"""

import asyncio
import os
import secrets
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc
from grpc import aio

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api.deviceplugin_pb2_grpc import (
    RegistrationServicer,
    add_RegistrationServicer_to_server,
)
from numaplace.adapters.kubelet.channel import new_server, serving, unix_target
from numaplace.adapters.kubelet.constants import KUBELET_SOCKET, OWN_PREFIX, VERSION
from numaplace.adapters.kubelet.directories import DirectoryWatch
from numaplace.adapters.kubelet.peers import is_file_name, is_well_formed, make_private, shown
from numaplace.adapters.kubelet.sockets import (
    MAX_SOCKET_PATH_BYTES,
    foreign_listener,
    remove_leftovers,
    socket_identity,
)
from numaplace.core.model.names import ResourceName
from numaplace.util.errors import PeerError
from numaplace.util.pacing import TokenBuckets
from numaplace.util.waiting import until_set

CALLS_PER_SECOND = 20.0
"""The rate limit for registrations of one resource. Further calls wait."""
CALLS_AT_ONCE = 20
STREAMS_PER_CONNECTION = 16
POLL_SECONDS = 1.0


@dataclass(frozen=True, slots=True)
class VendorRegistration:
    """A plugin's registration request. ``endpoint`` is the file name of its socket."""

    resource: ResourceName
    endpoint: str
    options: pb.DevicePluginOptions


def malformed(request: pb.RegisterRequest) -> str:
    """Return why any kubelet would reject the request, or an empty string if it is well formed."""
    endpoint, name = request.endpoint, request.resource_name
    if request.version != VERSION:
        return f"unsupported API version {shown(request.version)}: expected {VERSION}"
    if not is_well_formed(name):
        return f"invalid resource name {shown(name)}"
    if endpoint == KUBELET_SOCKET or not is_file_name(endpoint):
        return f"invalid endpoint {shown(endpoint)}: must be the name of a socket in the directory"
    return ""


class RegistrationServer:
    """Serves ``kubelet.sock`` in the directory while ``run`` runs.

    A missing directory is created, with access for root only. It is never replaced, because plugins have
    mounted it.

    - ``on_register`` is called with each well-formed registration.
    - ``on_refused`` is called with the resource name and the reason for each malformed one.
    - ``on_flood`` is called with the resource name of a registration that the rate limit delays.
    - ``on_lost`` is called when another process has taken over the socket.
    - ``clock`` is monotonic, in seconds.
    """

    def __init__(
        self,
        directory: Path,
        directories: DirectoryWatch,
        *,
        on_register: Callable[[VendorRegistration], None],
        on_refused: Callable[[str, str], None],
        on_flood: Callable[[str], None],
        on_lost: Callable[[], None],
        clock: Callable[[], float],
    ) -> None:
        self._directory = directory
        self._directories = directories
        self._service = _Service(on_register, on_refused, on_flood, clock)
        self._on_lost = on_lost
        self.listening = False
        self._changed = asyncio.Event()

    async def run(self) -> None:
        """Serve until cancelled, and recreate the socket if it is removed.

        Raises an error if the socket cannot be created.
        """
        make_private(self._directory)
        self._directories.follow(self._directory, self._on_change)
        try:
            while True:
                await self._serve()
                await self._wait_while_taken()
        finally:
            self._directories.unfollow(self._directory, self._on_change)

    async def _serve(self) -> None:
        """Replace any existing socket, and serve until the new socket is itself removed or replaced."""
        path = self._directory / KUBELET_SOCKET
        # Plugins dial as soon as they see the socket. So the server first listens under a temporary name, and
        # the socket is renamed when the server is ready.
        bound = _temporary_socket(self._directory)
        server = new_server(streams_per_connection=STREAMS_PER_CONNECTION)
        add_RegistrationServicer_to_server(self._service, server)
        try:
            server.add_insecure_port(unix_target(bound))
        except RuntimeError as error:
            raise PeerError(f"{bound}: {error}", code="UNAVAILABLE") from error
        async with serving(server):
            own_identity = socket_identity(bound)
            bound.rename(path)
            self.listening = True
            remove_leftovers(path, prefix=OWN_PREFIX)
            try:
                while socket_identity(path) == own_identity:
                    await self._wait_for_change()
            finally:
                self.listening = False
                if socket_identity(path) == own_identity:
                    with suppress(OSError):
                        path.unlink()

    async def _wait_while_taken(self) -> None:
        """Wait while another process listens on the socket, such as the next daemon during an upgrade."""
        path = self._directory / KUBELET_SOCKET
        if socket_identity(path) is not None and not foreign_listener(path):
            self._on_lost()
            while socket_identity(path) is not None and not foreign_listener(path):
                await self._wait_for_change()
        # The whole directory may have been removed.
        make_private(self._directory)
        self._directories.follow(self._directory, self._on_change)

    async def _wait_for_change(self) -> None:
        await until_set(self._changed, POLL_SECONDS)
        self._changed.clear()

    def _on_change(self, name: str) -> None:
        if name in ("", KUBELET_SOCKET):
            self._changed.set()


class _Service(RegistrationServicer):
    def __init__(
        self,
        on_register: Callable[[VendorRegistration], None],
        on_refused: Callable[[str, str], None],
        on_flood: Callable[[str], None],
        clock: Callable[[], float],
    ) -> None:
        self._on_register = on_register
        self._on_refused = on_refused
        self._on_flood = on_flood
        self._clock = clock
        self._paces = TokenBuckets(rate_per_second=CALLS_PER_SECOND, burst=CALLS_AT_ONCE)

    async def Register(  # noqa: N802 - the protocol's name
        self, request: pb.RegisterRequest, context: aio.ServicerContext[Any, Any]
    ) -> pb.Empty:
        refused = malformed(request)
        await self._pace("" if refused else request.resource_name)
        if refused:
            self._on_refused(request.resource_name, refused)
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, refused)
        self._on_register(
            VendorRegistration(ResourceName(request.resource_name), request.endpoint, request.options)
        )
        return pb.Empty()

    async def _pace(self, name: str) -> None:
        """Apply the rate limit.

        Each resource has its own limit, so a plugin that registers in a loop delays no other plugin.
        """
        while pause_seconds := self._paces.take(name, self._clock()):
            if name:
                self._on_flood(name)
            await asyncio.sleep(pause_seconds)


def has_room_for_sockets(directory: Path) -> bool:
    return len(os.fsencode(_temporary_socket(directory))) <= MAX_SOCKET_PATH_BYTES


def _temporary_socket(directory: Path) -> Path:
    return directory / f"{OWN_PREFIX}{secrets.token_hex(4)}.sock"
