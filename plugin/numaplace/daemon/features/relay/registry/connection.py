"""A connection to a plugin's registration service, which lasts for one registration attempt.

The socket file is opened first, and then dialled through ``/proc/self/fd``. That has two benefits.

- numaplace calls the same socket whose owner it has checked, even if the file is replaced meanwhile.
- The socket's path may be longer than Linux's limit of 107 bytes for a socket address. A path can be that
  long because the plugin sees the same directory under a shorter mount path.
"""

import os
import stat
from collections.abc import AsyncIterator, Collection, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from numaplace.adapters.kubelet.api import pluginregistration_pb2 as pb
from numaplace.adapters.kubelet.api.pluginregistration_pb2_grpc import RegistrationStub
from numaplace.adapters.kubelet.channel import open_channel, response_of
from numaplace.daemon.features.relay.registry.found import PluginSocket, identity_of
from numaplace.util.errors import PeerError

if TYPE_CHECKING:
    from numaplace.adapters.kubelet.api.pluginregistration_pb2_grpc import RegistrationAsyncStub

FOREIGN = "FOREIGN"
"""The code of a ``PeerError`` for a socket whose owner is not trusted."""
REPLACED = "REPLACED"
"""The code of a ``PeerError`` for a socket that was removed or replaced since it was found."""


class RegistryConnection:
    """The two calls of a registration. Each has ``deadline_seconds``, and raises ``PeerError`` on failure."""

    def __init__(self, stub: RegistrationAsyncStub, *, deadline_seconds: float) -> None:
        self._stub = stub
        self._deadline_seconds = deadline_seconds

    async def info(self) -> pb.PluginInfo:
        call = self._stub.GetInfo(pb.InfoRequest(), timeout=self._deadline_seconds)
        return await response_of(call, what="GetInfo")

    async def notify_registered(self) -> None:
        """Tell the plugin that it is registered.

        numaplace never sends a negative status: the SR-IOV plugin would stop its server permanently, and
        other plugins would exit.
        """
        status = pb.RegistrationStatus(plugin_registered=True)
        call = self._stub.NotifyRegistrationStatus(status, timeout=self._deadline_seconds)
        await response_of(call, what="NotifyRegistrationStatus")


@asynccontextmanager
async def connected(
    socket: PluginSocket, *, trusted_users: Collection[int], deadline_seconds: float
) -> AsyncIterator[RegistryConnection]:
    """Yield a connection to the socket, which is dialled with the first call.

    Raises ``PeerError`` if the socket was removed or replaced, or its owner is not trusted.
    """
    with _opened(socket.path) as file:
        status = os.fstat(file)
        if identity_of(status) != socket.identity:
            raise PeerError("the socket was replaced", code=REPLACED)
        require_trusted(status, trusted_users)
        channel = open_channel(f"/proc/self/fd/{file}")
        try:
            yield RegistryConnection(RegistrationStub(channel), deadline_seconds=deadline_seconds)
        finally:
            await channel.close()


def is_trusted_socket(path: Path, trusted_users: Collection[int]) -> bool:
    """Return whether the path is a socket, and not a link. Raises ``PeerError`` for an untrusted owner."""
    try:
        status = path.lstat()
    except OSError:
        return False
    if not stat.S_ISSOCK(status.st_mode):
        return False
    require_trusted(status, trusted_users)
    return True


def require_trusted(status: os.stat_result, trusted_users: Collection[int]) -> None:
    if status.st_uid not in trusted_users:
        raise PeerError(f"the socket belongs to user {status.st_uid}, not to root", code=FOREIGN)


@contextmanager
def _opened(path: Path) -> Iterator[int]:
    try:
        file = os.open(path, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC)
    except FileNotFoundError as error:
        raise PeerError("the socket no longer exists", code=REPLACED) from error
    except OSError as error:
        raise PeerError(error.strerror or str(error), code="OPEN") from error
    try:
        yield file
    finally:
        os.close(file)
