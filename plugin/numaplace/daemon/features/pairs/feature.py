"""Finds the PCI paths of devices whose source does not report them: those of vendors' device plugins.

It does not matter whether a plugin registers with us or with the kubelet: the ids lead to the PCI functions.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping
from functools import partial
from pathlib import Path
from typing import TypeVar

from numaplace.adapters.host.functions_by_id import places_by_resource
from numaplace.adapters.host.places import Place, topology_file_problems
from numaplace.adapters.host.roots import HostRoots
from numaplace.adapters.kubelet.plugin_sockets import served_for_kubevirt
from numaplace.api.topology import PciTopology
from numaplace.core.model.device import Device
from numaplace.core.model.located import LocatedResources, locate
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.state.node_state import NodeState
from numaplace.daemon.feature import Endpoint, Feature, NodeServices, Tasks
from numaplace.daemon.features.pairs.endpoint import containers_by_level, devices_without_path, pci_topology
from numaplace.daemon.resources.sources import roots_of
from numaplace.util.threads import in_thread_until_done

LIMIT_SECONDS = 5.0
"""A lookup takes milliseconds of CPU time; after this it is reported and repeated."""

_T = TypeVar("_T")

Masks = Mapping[ResourceName, Mapping[DeviceId, int]]
"""The masks of the devices' NUMA nodes, by resource."""


class PairsFeature(Feature):
    """Looks up the PCI paths of new devices in a thread, and serves ``/topology``."""

    def __init__(self, services: NodeServices) -> None:
        super().__init__(services)
        self._node_state = services.state
        self._roots = roots_of(services.config().host)
        self._log = services.log
        self._due = asyncio.Event()
        self._seen: tuple[object, object] = (None, None)
        self._known: Masks = {}

    def tasks(self) -> Tasks:
        return {"places": self._run}

    def endpoints(self) -> Mapping[str, Endpoint]:
        state, config = self._node_state, self.services.config
        return {PciTopology.PATH: lambda: partial(pci_topology, state.now, config().closeness)}

    def refresh_metrics(self) -> None:
        state, metrics = self._node_state.now, self.services.metrics
        metrics.set_paired(containers_by_level(state, self.services.config().closeness))
        for name, count in devices_without_path(state).items():
            metrics.set_without_pci_path(name, count)

    def after_list(self, state: NodeState) -> None:
        now = self._node_state.now
        seen = (now.devices, now.observation and now.observation.allocatable)
        if any(one is not other for one, other in zip(seen, self._seen, strict=True)):
            self._seen = seen
            self._due.set()

    async def _run(self) -> None:
        if self._roots.topology_file is not None:
            for problem in await self._look_up(partial(topology_file_problems, self._roots)):
                self._log.warning("host.topologyFile does not describe this host", reason=problem)
        while True:
            await self._due.wait()
            self._due.clear()
            masks = _without_place(self._node_state.now)
            if masks == self._known:
                continue
            config = self.services.config()
            directories = (config.kubelet.device_plugin_directory, config.relay.directory)
            located = await self._look_up(partial(_locate, self._roots, masks, directories))
            if masks != _without_place(self._node_state.now):
                # The result would replace the positions of devices that were discovered meanwhile.
                self._due.set()
                continue
            self._known = masks
            self._node_state.with_places(located)

    async def _look_up(self, read: Callable[[], _T]) -> _T:
        warn = partial(self._log.warning, "PCI paths cannot be read; devices are not paired", will_retry=True)
        return await in_thread_until_done(read, name="places", late_seconds=LIMIT_SECONDS, on_late=warn)


def _without_place(state: NodeState) -> Masks:
    found: dict[ResourceName, Mapping[DeviceId, int]] = {
        name: {device.id: device.mask for device in devices.values()}
        for name, devices in state.devices.items()
        if not any(device.pci_path for device in devices.values())
    }
    snapshot = state.snapshot()
    for name, resource in snapshot.device_states.items() if snapshot is not None else ():
        if name not in state.devices:
            found[name] = resource.table.healthy
    return found


def _locate(roots: HostRoots, masks: Masks, plugin_directories: Collection[Path]) -> LocatedResources:
    places = places_by_resource(roots, masks, kubevirt=served_for_kubevirt(masks, plugin_directories))

    def device(name: ResourceName, id_: DeviceId) -> Device:
        place = places[name].get(id_, Place())
        return Device(id_, nodes_of(masks[name][id_]), pci_path=place.path, kind=place.kind)

    return {name: locate(name, (device(name, id_) for id_ in ids)) for name, ids in masks.items()}
