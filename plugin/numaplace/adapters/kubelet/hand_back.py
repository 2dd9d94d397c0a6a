"""Hands a resource back to the plugin that numaplace was attached to.

A kubelet before 1.37 accepts a second registration of a resource, but never returns to the first. For each
resource it has an *endpoint*, which it calls, and a *current client* (``plugin/v1beta1/handler.go``):

- A registration makes its socket both. Earlier ListAndWatch streams stay open, and their lists still count.
- When **any** stream of the resource ends, the kubelet closes the current client, and marks the devices as
  unhealthy. Without a current client, it does nothing (``runClient``).
- A registration that fails leaves no current client, and changes nothing else (``connectClient``).

So the end of numaplace's stream would take the devices from the node, and the plugin would not notice. But
any process may register any socket, and numaplace leaves in four steps:

                                                endpoint     current client
    attached                                    numaplace    numaplace
    1. register the plugin's socket             plugin       plugin
    2. register a socket that is no plugin      plugin       none
    3. finish the open calls, end the stream    plugin       none
    4. register the plugin's socket again       plugin       plugin

Without step 2, step 3 would close the plugin's new stream. Without step 4, the kubelet would miss the
plugin's exit. After a kill, the stream has ended already, and another process does steps 2 and 4. The
watchdog does steps 1 and 2 before it kills a frozen daemon, so its kill is step 3.

The steps are the same for all kubelets. From 1.37 only step 1 matters: it keeps the kubelet from starting a
call that step 3 would cancel. Steps 1 and 4 each leave the plugin one more open stream, so only plugins with
``KnownPlugin.several_streams`` get their resource back in this way.
"""

from __future__ import annotations

import asyncio
import logging
import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

import grpc

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as rpc
from numaplace.adapters.kubelet.attach_records import AttachRecord, RecordFile, process_name, record_files
from numaplace.adapters.kubelet.channel import answer_of, new_server, open_channel, serving, unix_target
from numaplace.adapters.kubelet.checkpoint import registered_devices
from numaplace.adapters.kubelet.constants import KUBELET_SOCKET, OWN_FOLDER, VERSION
from numaplace.adapters.kubelet.plugin_sockets import certain_sockets, plugin_sockets
from numaplace.adapters.kubelet.sockets import (
    SocketIdentity,
    foreign_listener,
    has_listener,
    reachable_path,
    socket_identity,
)
from numaplace.core.model.names import NO_IDS, Ids, ResourceName
from numaplace.core.model.vendors import allows_several_streams
from numaplace.util.errors import PeerError
from numaplace.util.threads import in_thread

CALL_SECONDS = 5.0
"""The limit of each call. The chart's pod has 15 s to terminate."""
SETTLE_SECONDS = 0.1
"""The time that the kubelet gets to act on the end of a stream. No API shows when it has done so."""

HANDED_BACK = "handed the resource back to its device plugin"
NOT_HANDED_BACK = "cannot hand the resource back to its device plugin"
SUPERSEDED = "left the resource to a newer device plugin"

_REJECTED = "UNKNOWN"
"""The gRPC code of the kubelet's own errors."""
_LOG = logging.getLogger(__name__)


class HandBack:
    """The way back for one registration in front of a plugin. ``file`` holds ``record``.

    Failures are logged, not raised. They leave the record abandoned, so that the steps are repeated.
    """

    def __init__(self, directory: Path, record: AttachRecord, file: RecordFile, *, due: bool) -> None:
        self._directory = directory
        self._record = record
        self._file = file
        self._socket = record.plugin_socket(directory)
        self._client_cleared = False
        self.due = due
        """Whether the plugin is to get the resource back: from numaplace's registration to step 4."""
        self.superseded = False
        """Whether a newer plugin is known to serve the resource. Then only steps 2 and 3 remain."""

    async def begin(self) -> bool:
        """Do steps 1 and 2; return whether the kubelet now sends new calls to a plugin."""
        if not self.due or not self._record.has_same_kubelet(self._directory):
            return False
        try:
            if await self._has_newer_plugin():
                await self._clear_client()
            else:
                await self._ask_plugin()
                try:
                    await self._register_plugin()
                finally:
                    # A registration that has timed out may have succeeded.
                    await self._clear_client()
        except (PeerError, OSError):
            # Usually the plugin has exited. Otherwise ``finish`` tries again, and logs its failure.
            return False
        return True

    async def finish(self) -> None:
        """Do step 4, after numaplace's stream has ended."""
        if not self.due:
            return
        await asyncio.sleep(SETTLE_SECONDS)
        with self._logging_failures():
            if await self._has_newer_plugin():
                _LOG.info(SUPERSEDED, extra=self._fields)
            elif self._record.has_same_kubelet(self._directory):
                is_running = await self._register_if_running()
                if self._client_cleared and not is_running:
                    await self._report_exit()
                    # The plugin may have restarted meanwhile.
                    await self._register_if_running()
            self.due = False

    async def recover(self) -> None:
        """Do steps 2 and 4 for an abandoned record."""
        with self._logging_failures():
            if not await self._has_newer_plugin():
                await self._ask_plugin()
                # A slow kubelet may not have seen the end of the killed daemon's stream yet.
                await self._clear_client()
            await self.finish()

    async def yield_to_newer_plugin(self) -> None:
        """Do step 2 now. The newer plugin is the current client, so a kill of the daemon would close it."""
        self.superseded = True
        self._file.remove()
        with self._logging_failures():
            await self._clear_client()
            _LOG.info(SUPERSEDED, extra=self._fields)

    def close(self) -> None:
        if self.due:
            self._file.unlock()
        else:
            self._file.remove()

    async def _has_newer_plugin(self) -> bool:
        """Return whether another plugin has registered the resource since numaplace did.

        A wrong "yes" costs the node its devices, and any restart of a CSI driver makes a new socket. So the
        kubelet must also have other devices than the plugin had.
        """
        if self.superseded:
            return True
        directory, record = self._directory, self._record
        sockets = plugin_sockets(directory)
        if not any(has_listener(path) for path in sockets if path.name not in record.socket_names):
            return False
        async with asyncio.timeout(CALL_SECONDS):
            devices = await in_thread(partial(registered_devices, directory), name="kubelet checkpoint")
        ids = devices.get(record.resource, ())
        return bool(ids) and record.device_ids.isdisjoint(ids)

    async def _register_if_running(self) -> bool:
        """Register the plugin's socket; return False if the plugin has exited."""
        try:
            await self._ask_plugin()
            await self._register_plugin()
        except PeerError:
            if foreign_listener(self._socket):
                return False
            raise
        _LOG.info(HANDED_BACK, extra=self._fields)
        return True

    async def _ask_plugin(self) -> None:
        """Raise ``PeerError`` unless the plugin responds, because a failed registration acts as step 2."""
        if refusal := foreign_listener(self._socket):
            raise PeerError(f"{self._socket.name}: {refusal}", code="UNAVAILABLE")
        with reachable_path(self._socket) as reachable:
            async with open_channel(reachable) as channel:
                call = rpc.DevicePluginStub(channel).GetDevicePluginOptions(pb.Empty(), timeout=CALL_SECONDS)
                await answer_of(call, what=f"GetDevicePluginOptions at {self._socket.name}")

    async def _register_plugin(self) -> None:
        """Register a link to the socket: kubelet 1.37 drops a plugin whose own path is registered twice."""
        with self._temporary_path() as link:
            # The link is relative, because the kubelet may see the directory at another path.
            link.symlink_to(Path("..", self._record.socket))
            await self._register(link)

    async def _clear_client(self) -> None:
        """Register the kubelet's own socket. It rejects GetDevicePluginOptions, and logs an error."""
        self._client_cleared = True
        try:
            await self._register(self._directory / KUBELET_SOCKET)
        except PeerError as error:
            if error.code != _REJECTED:
                raise

    async def _report_exit(self) -> None:
        """Make the kubelet mark the devices as unhealthy, after the plugin has exited between steps 2 and 4.

        This registers a server that lacks ListAndWatch, so the new current client's stream ends at once.
        """

        async def empty_options(_request: bytes, _context: object) -> bytes:
            return b""

        server = new_server()
        service = pb.DESCRIPTOR.services_by_name["DevicePlugin"].full_name
        handler: grpc.RpcMethodHandler[bytes, bytes] = grpc.unary_unary_rpc_method_handler(empty_options)
        methods = {"GetDevicePluginOptions": handler}
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service, methods),))
        with self._temporary_path() as socket:
            try:
                server.add_insecure_port(unix_target(socket))
            except RuntimeError as error:
                raise PeerError(f"{socket}: {error}", code="UNAVAILABLE") from error
            async with serving(server):
                await self._register(socket)
        await asyncio.sleep(SETTLE_SECONDS)

    async def _register(self, socket: Path) -> None:
        endpoint = str(socket.relative_to(self._directory))
        request = pb.RegisterRequest(version=VERSION, endpoint=endpoint, resource_name=self._record.resource)
        async with open_channel(self._directory / KUBELET_SOCKET) as channel:
            call = rpc.RegistrationStub(channel).Register(request, timeout=CALL_SECONDS)
            await answer_of(call, what="Register")

    @contextmanager
    def _temporary_path(self) -> Iterator[Path]:
        """Yield an unused path. The kubelet needs it only while it connects."""
        path = self._directory / OWN_FOLDER / f"back-{secrets.token_hex(4)}.sock"
        path.parent.mkdir(mode=0o700, exist_ok=True)
        try:
            yield path
        finally:
            with suppress(OSError):
                path.unlink()

    @contextmanager
    def _logging_failures(self) -> Iterator[None]:
        try:
            yield
        except (PeerError, OSError) as error:
            _LOG.warning(NOT_HANDED_BACK, extra={**self._fields, "reason": str(error) or repr(error)})

    @property
    def _fields(self) -> dict[str, str]:
        return {"resource": self._record.resource, "endpoint": self._socket.name}


def new_record(
    directory: Path, resource: ResourceName, *, socket: Path, kubelet: SocketIdentity, device_ids: Ids
) -> AttachRecord:
    """Describe the node as it is now."""
    return AttachRecord(
        resource=resource,
        socket=os.path.relpath(socket, directory),
        plugin=socket_identity(socket),
        kubelet=kubelet,
        device_ids=device_ids,
        socket_names=frozenset(path.name for path in plugin_sockets(directory)),
        daemon=process_name(os.getpid()),
    )


def for_returned_plugin(directory: Path, resource: ResourceName) -> HandBack | None:
    """Return the way back if a redirected plugin has left the relay, and now listens beside the kubelet.

    That plugin is the current client, so the end of numaplace's stream would close it.
    """
    socket = certain_sockets([resource], [directory], named={}).get(resource)
    if socket is None or not allows_several_streams(socket.name, resource) or foreign_listener(socket):
        return None
    if (kubelet := socket_identity(directory / KUBELET_SOCKET)) is None:
        return None
    record = new_record(directory, resource, socket=socket, kubelet=kubelet, device_ids=NO_IDS)
    return HandBack(directory, record, RecordFile.of(directory, resource), due=True)


async def begin_for_frozen_daemon(directory: Path, pid: int) -> None:
    """Do steps 1 and 2 for a daemon's resources, so that pods that wait at the kubelet survive its kill."""
    steps = []
    for file in record_files(directory):
        record = file.read()
        if record is not None and record.daemon == process_name(pid) and record.has_same_peers(directory):
            steps.append(HandBack(directory, record, file, due=True).begin())
    await asyncio.gather(*steps)


async def hand_back_abandoned(directory: Path) -> bool:
    """Hand back the resource of each abandoned record; return False if that has failed for any."""
    return all(await asyncio.gather(*(_recover(directory, file) for file in record_files(directory))))


async def _recover(directory: Path, file: RecordFile) -> bool:
    try:
        if not file.lock():
            return True
    except OSError:
        return False
    record = file.read()
    if record is None or not record.is_pending(directory):
        file.remove()
        return True
    hand_back = HandBack(directory, record, file, due=True)
    try:
        await hand_back.recover()
    finally:
        hand_back.close()
    return not hand_back.due
