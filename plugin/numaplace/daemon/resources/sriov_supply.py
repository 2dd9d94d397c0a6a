"""Supplies an ``sriov`` resource from the host, and maintains its device-info files for Multus."""

import asyncio
import time
from collections.abc import Callable
from functools import partial

from numaplace.adapters.host.scan import Source
from numaplace.adapters.host.sriov.device_info import DeviceInfoFiles, why_not_writable
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.core.model.names import Ids, ResourceName
from numaplace.daemon.resources.context import ResourceContext, ResourceSettings
from numaplace.daemon.resources.host_supply import HostSupply
from numaplace.daemon.resources.supply import allocated_ids
from numaplace.util.problem_log import ProblemLog
from numaplace.util.threads import in_thread

FILES_SECONDS = 1.0
"""The timeout of a file operation. The directory is normally in memory.

After this time, Allocate responds without the files.
"""


class SriovSupply(HostSupply):
    """A ``HostSupply`` that also writes each device's device-info file during Allocate.

    A failed write is reported, and does not fail the pod.

    Because only Allocate writes, no file is written while another plugin serves the resource. The files
    outlive the daemon: Multus reads them again when a pod's sandbox is recreated.
    """

    def __init__(
        self,
        resource: ResourceName,
        source: Source,
        context: ResourceContext,
        settings: ResourceSettings,
        *,
        files: DeviceInfoFiles,
    ) -> None:
        super().__init__(resource, source, context, settings)
        self._files = files
        self._kept: Ids | None = None
        self._write_error = ""
        self._trouble = ProblemLog(
            context.log,
            "device-info files cannot be written",
            over="device-info files can be written again",
            clock=time.monotonic,
        )

    async def rescan(self) -> None:
        """Scan the host, remove the files of devices that have gone, and check the directory."""
        await super().rescan()
        in_use = self._context.node_state.now.in_use(self._resource)
        if self._complete and in_use is not None:
            ids = in_use.union(self._inventory.tracked)
            if ids != self._kept and not await self._error_of(partial(self._files.remove_except, ids)):
                self._kept = ids
        if error := await self._error_of(partial(why_not_writable, self._files.directory)):
            # The directory is not writable, which explains any earlier failed write. Forget the error of that
            # write: this check reports the problem, and a later check will notice when it is fixed.
            self._write_error = ""
        self._report(error or self._write_error)

    async def allocate(self, request: pb.AllocateRequest) -> pb.AllocateResponse:
        response = await super().allocate(request)
        devices = [device for device in map(self._find, allocated_ids(request)) if device is not None]
        self._write_error = await self._error_of(partial(self._files.write, devices))
        self._report(self._write_error)
        return response

    async def _error_of(self, call: Callable[[], str | None]) -> str:
        try:
            async with asyncio.timeout(FILES_SECONDS):
                return await in_thread(call, name=f"device info {self._resource}") or ""
        except (OSError, RuntimeError) as error:  # a time-out is an OSError; RuntimeError: no more threads
            return f"{self._files.directory}: {getattr(error, 'strerror', '') or str(error) or 'timed out'}"

    def _report(self, error: str) -> None:
        self._context.metrics.set_device_info_failed(self._resource, failed=bool(error))
        if error:
            self._trouble.happened(resource=self._resource, reason=error)
        else:
            self._trouble.ended(resource=self._resource)
