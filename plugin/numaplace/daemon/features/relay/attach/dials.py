"""Connects to plugins that take longer to respond than a scan can wait.

NVIDIA's plugin requests no CPU. With cgroup v1, beside jobs that use every core, it needs many seconds to
accept a connection. A new attempt in each scan would never succeed, and would use up the plugin's CPU time.
So an attempt goes on between scans.
"""

import asyncio
from pathlib import Path
from typing import NamedTuple

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.sockets import SocketIdentity, socket_identity
from numaplace.core.model.names import ResourceName
from numaplace.daemon.features.relay.vendor import Vendor, VendorContext
from numaplace.util.errors import PeerError
from numaplace.util.supervise import end_tasks


class _Dial(NamedTuple):
    vendor: Vendor
    task: asyncio.Task[None]


class Dials:
    """The attempts to connect whose results nobody has taken yet."""

    def __init__(self, context: VendorContext) -> None:
        self._context = context
        self._open: dict[tuple[Path, SocketIdentity | None], _Dial] = {}

    async def connected(self, socket: Path, *, registered_as: ResourceName | None) -> Vendor:
        """Return the connected plugin, which the caller must close. After a ``PeerError``, call again."""
        key = socket, socket_identity(socket)
        if key not in self._open:
            vendor = Vendor(socket, pb.DevicePluginOptions(), self._context, on_change=lambda _: None)
            attempt = vendor.attach(registered_as=registered_as, is_patient=True)
            self._open[key] = _Dial(vendor, asyncio.create_task(attempt))
        vendor, task = self._open[key]
        await asyncio.wait({task}, timeout=self._context.times.connect)
        if not task.done():
            raise PeerError(f"{socket.name} has not responded yet", code="DEADLINE_EXCEEDED")
        del self._open[key]
        task.result()
        if reason := vendor.ended:
            await vendor.close()
            raise PeerError(reason, code="UNAVAILABLE")
        return vendor

    async def close(self, *, only_abandoned: bool = False) -> None:
        """End the attempts. One is abandoned if its result is long overdue to be taken."""
        oldest = self._context.clock() - 2 * self._context.times.silent
        for key, (vendor, task) in [*self._open.items()]:
            if not only_abandoned or vendor.connected_at < oldest:
                await end_tasks([task])
                await vendor.close()
                del self._open[key]
