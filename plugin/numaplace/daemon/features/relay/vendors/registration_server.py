"""The kubelet's Registration service, where device plugins of vendors register.

A refusal makes plugins exit, give up for ever or ask thousands of times a minute. So only what is malformed
is refused, and the answer comes at once: whether the plugin can be used is found out afterwards.

Follows kubelet ``cm/devicemanager/plugin/v1beta1/server.go`` where it does not say otherwise.
"""

from __future__ import annotations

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

CALLS_PER_SECOND = 20.0
"""So many registrations of one resource are answered a second; the others wait."""
CALLS_AT_ONCE = 20
STREAMS_PER_CONNECTION = 16
POLL_SECONDS = 1.0


@dataclass(frozen=True, slots=True)
class VendorRegistration:
    """What a device plugin asks for. ``endpoint`` is the name of its socket in the directory."""

    resource: ResourceName
    endpoint: str
    options: pb.DevicePluginOptions


def malformed(request: pb.RegisterRequest) -> str:
    """Return why no kubelet could use the request; empty if one could."""
    endpoint, name = request.endpoint, request.resource_name
    if request.version != VERSION:
        return f"unsupported API version {shown(request.version)}: expected {VERSION}"
    if not is_well_formed(name):
        return f"invalid resource name {shown(name)}"
    if endpoint == KUBELET_SOCKET or not is_file_name(endpoint):
        return f"invalid endpoint {shown(endpoint)}: must be the name of a socket in the directory"
    return ""


class RegistrationServer:
    """Serves at ``kubelet.sock`` of the directory while ``run`` runs.

    The directory is made if it is missing, for root only, and never replaced: plugins hold a mount of it.
    ``on_register`` gets each well-formed registration, ``on_refused`` the resource's name and the reason of
    each other one, ``on_flood`` the resource of one that has to wait. ``on_lost`` is called when another
    process has taken the socket. ``clock`` is monotonic, in seconds.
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
        self._listening = False
        self._changed = asyncio.Event()

    @property
    def listening(self) -> bool:
        return self._listening

    async def run(self) -> None:
        """Serve until cancelled, with a new socket when it is removed; ``OSError`` if there can be none."""
        make_private(self._directory)
        self._directories.follow(self._directory, self._on_change)
        try:
            while True:
                await self._serve()
                await self._wait_while_taken()
        finally:
            self._directories.unfollow(self._directory, self._on_change)

    async def _serve(self) -> None:
        """Serve until the socket is another one. It takes the place of one that is there already."""
        path = self._directory / KUBELET_SOCKET
        # A plugin that sees the socket dials it: it has to listen before it has this name.
        bound = _temporary_socket(self._directory)
        server = new_server(streams_per_connection=STREAMS_PER_CONNECTION)
        add_RegistrationServicer_to_server(self._service, server)
        try:
            server.add_insecure_port(unix_target(bound))
        except RuntimeError as error:
            raise PeerError(f"{bound}: {error}", code="UNAVAILABLE") from error
        async with serving(server):
            ours = socket_identity(bound)
            bound.rename(path)
            self._listening = True
            remove_leftovers(path, prefix=OWN_PREFIX)
            try:
                while socket_identity(path) == ours:
                    await self._look_again()
            finally:
                self._listening = False
                if socket_identity(path) == ours:
                    with suppress(OSError):
                        path.unlink()

    async def _wait_while_taken(self) -> None:
        """Wait while another process serves there: the next daemon, that has been started before our end."""
        path = self._directory / KUBELET_SOCKET
        if socket_identity(path) is not None and not foreign_listener(path):
            self._on_lost()
            while socket_identity(path) is not None and not foreign_listener(path):
                await self._look_again()
        # It may have been the directory that has gone.
        make_private(self._directory)
        self._directories.follow(self._directory, self._on_change)

    async def _look_again(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(POLL_SECONDS):
                await self._changed.wait()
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
        """Wait for the resource's turn: a plugin in a loop holds up no other one."""
        while pause_seconds := self._paces.take(name, self._clock()):
            if name:
                self._on_flood(name)
            await asyncio.sleep(pause_seconds)


def has_room_for_sockets(directory: Path) -> bool:
    return len(os.fsencode(_temporary_socket(directory))) <= MAX_SOCKET_PATH_BYTES


def _temporary_socket(directory: Path) -> Path:
    return directory / f"{OWN_PREFIX}{secrets.token_hex(4)}.sock"
