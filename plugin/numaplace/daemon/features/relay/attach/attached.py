"""One process of a vendor plugin that is registered with the kubelet, while numaplace is attached to it.

To *attach* is to register as a newer endpoint of the plugin's resource, and to forward the kubelet's calls
(``attacher``). The plugin's *preference* is its response to GetPreferredAllocation.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import replace
from pathlib import Path

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.sockets import SocketIdentity
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.daemon.features.relay.attach.survey import Survey
from numaplace.daemon.features.relay.report import RelayReport
from numaplace.daemon.features.relay.vendor import Call, Vendor
from numaplace.daemon.resources.front import Front
from numaplace.util.errors import PeerError

LAST_CHOICE_SECONDS = 2.0
"""How long calls still wait for the plugin's preference after numaplace has begun to detach."""


class AttachedPlugin:
    """Provides an attached plugin's devices to ``RelaySupply``, and forwards calls to the plugin.

    ``RelayedResource`` has the same role for a plugin that registers with numaplace instead of the kubelet.

    ``away`` and ``withdrawn`` describe a plugin that has disconnected. Here they are always false, because
    this object is discarded when the plugin exits. ``front`` is numaplace's own registration with the
    kubelet, as a newer endpoint of the plugin's resource.
    """

    away = withdrawn = False

    def __init__(
        self,
        name: ResourceName,
        vendor: Vendor,
        report: RelayReport,
        *,
        kubelet: SocketIdentity,
        survey: Survey,
        clock: Callable[[], float],
    ) -> None:
        self.name = name
        self.vendor = vendor
        self.front = Front(kubelet)
        self.survey = survey
        self.rivals: Sequence[Path] = ()
        """The sockets of newer plugins that may have taken over the resource.

        While there are any, numaplace is *passive*: it stays registered, but expects no calls.
        """
        self.successor: Vendor | None = None
        """The plugin's next process, if it listened before this one exited. It is connected on demand."""
        self._connecting = asyncio.Lock()
        self.ids_replaced = False
        """Whether the kubelet has reported entirely new device ids, and has not called numaplace since."""
        self.called_at = -math.inf
        self._report = report
        self._clock = clock
        self._open_choices: set[asyncio.Timeout] = set()
        self._choices_end_at: float | None = None

    @property
    def devices(self) -> tuple[Device, ...]:
        return self.vendor.devices or ()

    @property
    def options(self) -> pb.DevicePluginOptions:
        return self.vendor.options

    def take(self, healthy: Collection[Device]) -> bool:
        """Update the device list from the kubelet's healthy devices; return whether the list has changed.

        A known device that is no longer reported stays in the list as unhealthy, because a pod may hold it.
        The devices are sorted, because the kubelet reports them in random order.
        """
        known = {device.id: replace(device, healthy=False) for device in self.devices}
        if known and healthy and not any(device.id in known for device in healthy):
            self.ids_replaced = True
        known.update((device.id, device) for device in healthy)
        devices = tuple(known[id_] for id_ in sorted(known))
        if changed := devices != self.devices:
            self.vendor.put(devices)
        return changed

    async def call[T](self, ids: Collection[DeviceId], call: Call[T], *, admission: bool) -> T:
        """Forward a call at once. The ids come from this plugin's own list, so it already knows them."""
        del ids
        if admission:
            self.called_at = self._clock()
            self.front.bypassed = self.ids_replaced = False
            if self.rivals:
                # The kubelet calls numaplace again, so numaplace must not stay passive. From 1.37, this
                # means that one of the resource's endpoints has disconnected. It may be this plugin's
                # endpoint, so numaplace detaches to let the newer plugin get the calls back. A kubelet before
                # 1.37 never returns to an earlier endpoint. Its call means that the sockets in ``rivals``
                # never served this resource.
                self.front.end("the kubelet has returned to numaplace from another plugin")
        return await self._with_running_process(lambda vendor: vendor.call(call))

    async def _with_running_process[T](self, use: Callable[[Vendor], Awaitable[T]]) -> T:
        """Use this process, or else its successor. The kubelet can notice the exit before numaplace does."""
        try:
            return await use(self.vendor)
        except PeerError:
            if self.successor is None:
                raise
        async with self._connecting:
            if not (self.successor.lives or self.successor.ended):
                await self.successor.attach(registered_as=None)
        return await use(self.successor)

    async def close(self) -> None:
        await self.vendor.close()
        if self.successor is not None:
            await self.successor.close()

    async def preferred(
        self, available: Sequence[DeviceId], must_include: Sequence[DeviceId], size: int
    ) -> Sequence[DeviceId] | None:
        """Return the plugin's choice, as ``RelayedResource.preferred`` does."""
        is_unusable = self.successor is None and (self.rivals or self.vendor.trouble)
        if is_unusable or not self.options.get_preferred_allocation_available:
            return None
        limit = asyncio.timeout_at(self._choices_end_at)
        self._open_choices.add(limit)
        try:
            async with limit:
                choice = self._with_running_process(lambda one: one.preferred(available, must_include, size))
                return await self._report.choice(self.name, self.vendor, choice)
        except TimeoutError:
            return None
        finally:
            self._open_choices.remove(limit)

    def limit_choices(self) -> None:
        """Prepare to detach: end all waits for the plugin's preference within ``LAST_CHOICE_SECONDS``.

        numaplace then chooses without the plugin, also in calls that are already open. A plugin may need 30 s
        for its preference, which is longer than the daemon has to exit.
        """
        self._choices_end_at = asyncio.get_running_loop().time() + LAST_CHOICE_SECONDS
        for limit in self._open_choices:
            limit.reschedule(self._choices_end_at)
