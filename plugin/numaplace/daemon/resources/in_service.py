"""The resources that are being served, and how a reload changes them."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from numaplace.adapters.kubelet.plugin.watch import SocketWatch
from numaplace.core.model.names import MARKER, ResourceName
from numaplace.daemon.resources.context import ResourceContext, ResourceSettings
from numaplace.daemon.resources.marker import MarkerService
from numaplace.daemon.resources.published import PublishedTopology
from numaplace.daemon.resources.running import RunningResource
from numaplace.daemon.resources.service import ResourceService
from numaplace.daemon.resources.supply import Supply

Settings = Mapping[ResourceName, ResourceSettings]


class Coming(NamedTuple):
    """A resource to be, perhaps one in service with another supply, and those that look at the host first."""

    resource: RunningResource
    supply: Supply
    after: Sequence[RunningResource]


Prepared = Mapping[ResourceName, Coming]


class ResourcesInService:
    """Each runs for the node whose context it was prepared with, or attached to last."""

    def __init__(self, watch: SocketWatch) -> None:
        self.watch = watch
        self._running: dict[ResourceName, RunningResource] = {}

    def __getitem__(self, name: ResourceName) -> RunningResource:
        return self._running[name]

    @property
    def names(self) -> frozenset[ResourceName]:
        return frozenset(self._running)

    @property
    def registered(self) -> Mapping[ResourceName, bool]:
        """Whether each resource is, of those that have something to register."""
        return {name: one.registered for name, one in self._running.items() if not one.awaited}

    @property
    def topologies(self) -> Mapping[ResourceName, PublishedTopology]:
        """What the kubelet is shown, without the resources that are withdrawn or another plugin serves."""
        return {
            name: resource.service.topology
            for name, resource in self._running.items()
            if not (resource.served_elsewhere or (resource.awaited and resource.supply.away))
        }

    @property
    def steerable(self) -> Mapping[ResourceName, PublishedTopology]:
        """Without those whose plugin may serve the kubelet: a list of ours would overwrite its own."""
        return {
            name: shown
            for name, shown in self.topologies.items()
            if not (self._running[name].supply.away or self._running[name].attached)
        }

    @property
    def attached(self) -> frozenset[ResourceName]:
        """The resources whose plugins also serve their pods without the daemon."""
        return frozenset(name for name, one in self._running.items() if one.attached)

    @property
    def served_elsewhere(self) -> Collection[ResourceName]:
        """The resources that wait for another plugin to go, sorted."""
        return sorted(name for name, one in self._running.items() if one.served_elsewhere)

    @property
    def awaited(self) -> Collection[ResourceName]:
        """The resources that another process has not supplied yet, sorted."""
        return sorted(name for name, one in self._running.items() if one.awaited)

    def attach(self, context: ResourceContext) -> None:
        """Serve for another node."""
        for resource in self._running.values():
            resource.attach(context)
        if any(self.registered.values()):
            context.on_accepted()

    def listed(self, unasked: Mapping[ResourceName, int]) -> None:
        """See by ``NodeState.unasked`` of a new List whether another plugin serves one of the resources."""
        for name, one in self._running.items():
            one.listed(unasked.get(name, 0))

    def prepare(
        self, supplies: Mapping[ResourceName, Supply], settings: Settings, context: ResourceContext
    ) -> Prepared:
        """Return resources that are ready to start; nothing happens before that.

        ``InputError`` when the kubelet's directory leaves no room for a socket name.
        """
        order = [one for name, one in self._running.items() if name in settings and name not in supplies]
        coming: dict[ResourceName, Coming] = {}
        for name, supply in supplies.items():
            resource = self._running.get(name) or RunningResource(
                (MarkerService if name == MARKER else ResourceService)(name, supply, context, settings[name]),
                supply,
                self.watch,
                context=context,
                after=order,
            )
            coming[name] = Coming(resource, supply, tuple(order))
            order.append(resource)
        return coming

    async def change(
        self,
        prepared: Prepared,
        settings: Settings,
        context: ResourceContext,
        *,
        other_source: Collection[ResourceName],
    ) -> None:
        """Start what is prepared, or have its devices from the new supply; stop what has no settings now.

        Names that are new to the kubelet come last: before that, it has to know what the others still offer.
        ``other_source`` are the resources whose new supply may select other devices than the present one.
        """
        gone = [name for name in self._running if name not in settings]
        await self._stop(gone)
        for name in gone:
            context.decider.serves(name, None)
            context.node_state.set_devices(name, None)
            context.metrics.forget(name)
        for name, kept in self._running.items():
            kept.service.reload(settings[name])
        first = [one.resource for name, one in prepared.items() if name in self._running]
        for name, one in prepared.items():
            if name in self._running:
                if name in other_source and name != next(iter(prepared)):
                    # Those before it scan first: a device that it has offered until now may be theirs.
                    context.node_state.set_devices(name, ())
                await one.resource.change_supply(one.supply, after=one.after)
            else:
                self._running[name] = one.resource
                one.resource.start(before=first)

    async def idle(self, timeout_seconds: float) -> None:
        """Return when no call of the kubelet is in flight, after the time limit at last."""
        await asyncio.gather(*(one.idle(timeout_seconds) for one in self._running.values()))

    async def retire(self) -> None:
        await asyncio.gather(*(one.retire() for one in self._running.values()))

    async def stop(self) -> None:
        await self._stop(list(self._running))

    async def _stop(self, names: list[ResourceName]) -> None:
        await asyncio.gather(*(self._running.pop(name).stop() for name in names))
