"""Supplies a resource from a vendor plugin, which provides its devices and the responses to Allocate.

``daemon.resources.supply`` defines a *supply*. ``daemon.features.relay`` defines *redirected* and *attached*
plugins.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple, cast

from numaplace.adapters.host.vendor_numa import NumaLookup
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.core.model.device import Device
from numaplace.core.model.names import NO_IDS, DeviceId
from numaplace.daemon.features.relay.attach.attached import AttachedPlugin
from numaplace.daemon.features.relay.relayed import RelayedResource
from numaplace.daemon.features.relay.report import RelayReport
from numaplace.daemon.preference.request import Choose
from numaplace.daemon.resources.context import ResourceSettings
from numaplace.daemon.resources.front import Front
from numaplace.daemon.resources.supply import PutDevices, allocated_ids
from numaplace.metrics.metrics import Metrics
from numaplace.util.threads import in_thread

LOOKUP_SECONDS = 2.0
"""The timeout for looking up NUMA nodes, which normally takes milliseconds.

After a timeout, the devices are served without NUMA nodes.
"""

LOOKUP_AGAIN_SECONDS = 10.0
"""The time until the next lookup for devices whose NUMA nodes could not be read."""


class _Offer(NamedTuple):
    """The plugin's devices and its connection state at one moment."""

    devices: tuple[Device, ...]
    away: bool
    withdrawn: bool
    front: Front | None = None


_DETACHED = _Offer((), away=True, withdrawn=True)


class RelaySupply:
    """Implements ``Supply`` for a redirected or attached plugin.

    The ``RelayedResource`` owns the connection to the plugin. A reload of the configuration may replace this
    object, and the plugin's ListAndWatch stream must stay open when that happens.
    """

    external = True
    unusable = NO_IDS

    def __init__(
        self, relayed: RelayedResource, numa: NumaLookup | None, metrics: Metrics, report: RelayReport
    ) -> None:
        self._relayed = relayed
        self._numa = numa
        self._looked_up_nodes: dict[DeviceId, tuple[int, ...]] = {}
        self._retry_lookup = self._supplied = False
        self._metrics = metrics
        self._report = report

    @property
    def awaited(self) -> bool:
        return self._plugin.devices is None or self._plugin.withdrawn

    @property
    def away(self) -> bool:
        return self._plugin.away or (self._supplied and self._plugin.devices is None)

    @property
    def front(self) -> Front | None:
        return None if self._relayed.attached is None else self._relayed.attached.front

    @property
    def _plugin(self) -> AttachedPlugin | RelayedResource:
        return self._relayed.attached or self._relayed

    @property
    def options(self) -> pb.DevicePluginOptions:
        return self._plugin.options

    def reload(self, settings: ResourceSettings) -> None:
        """Do nothing: none of these settings applies to a vendor plugin."""

    async def run(self, put: PutDevices) -> None:
        """Call ``put`` when the plugin's devices change, and when the plugin disconnects or returns."""
        reported = published = None
        while True:
            reported = await self._next_offer(reported)
            offer = reported
            if self._numa is not None:
                offer = reported._replace(devices=await self._with_numa_nodes(reported.devices, self._numa))
            if offer == published or offer.front is not self.front:
                continue
            published, self._supplied = offer, True
            healthy = sum(device.healthy for device in offer.devices)
            self._metrics.set_devices(
                self._relayed.name, healthy=healthy, unhealthy=len(offer.devices) - healthy
            )
            put(None if offer.withdrawn else offer.devices)

    async def _next_offer(self, reported: _Offer | None) -> _Offer:
        """Wait until the plugin's state differs from ``reported``, and return the new state.

        After a failed lookup of NUMA nodes, return the same state after a pause, so that the lookup is
        retried.
        """

        def changed() -> _Offer | None:
            plugin = self._plugin
            if (devices := plugin.devices) is None:
                return None if reported in (None, _DETACHED) else _DETACHED
            offer = _Offer(devices, plugin.away, plugin.withdrawn, self.front)
            return None if offer == reported else offer

        if reported is None or not self._retry_lookup:
            return await self._relayed.changed.until(changed)
        with suppress(TimeoutError):
            async with asyncio.timeout(LOOKUP_AGAIN_SECONDS):
                return await self._relayed.changed.until(changed)
        return reported

    async def _with_numa_nodes(self, devices: tuple[Device, ...], numa: NumaLookup) -> tuple[Device, ...]:
        """Return the devices. If the plugin lists a device without NUMA nodes, look them up in ``numa``."""
        without = [one.id for one in devices if not one.nodes]
        new = [id_ for id_ in without if id_ not in self._looked_up_nodes]
        if new:
            try:
                async with asyncio.timeout(LOOKUP_SECONDS):
                    found = await in_thread(
                        lambda: numa.nodes_of(new), name=f"NUMA nodes {self._relayed.name}"
                    )
            except TimeoutError:
                self._retry_lookup = True
                self._report.numa_unknown(self._relayed.name, ("reading a file of the host timed out",))
            else:
                self._report.numa_unknown(self._relayed.name, numa.problems)
                self._retry_lookup = bool(numa.problems)
                self._looked_up_nodes = {
                    id_: self._looked_up_nodes[id_] for id_ in without if id_ in self._looked_up_nodes
                } | dict(found)
        return tuple(
            one if one.nodes else replace(one, nodes=self._looked_up_nodes.get(one.id, ())) for one in devices
        )

    @property
    def choose(self) -> Choose:
        return self._plugin.preferred

    async def allocate(self, request: pb.AllocateRequest) -> pb.AllocateResponse:
        return await self._plugin.call(
            allocated_ids(request),
            lambda plugin: plugin.allocate(request, timeout_seconds=self._relayed.call_seconds),
            admission=True,
        )

    async def pre_start(self, request: pb.PreStartContainerRequest) -> pb.PreStartContainerResponse:
        """Forward PreStartContainer only if the plugin requires it. Other plugins would return an error."""
        if not self.options.pre_start_required:
            return pb.PreStartContainerResponse()
        return await self._plugin.call(
            cast(Sequence[DeviceId], request.devices_ids),
            lambda plugin: plugin.pre_start(request, timeout_seconds=self._relayed.call_seconds),
            admission=False,
        )
