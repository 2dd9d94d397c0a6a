"""Supplies a resource with the devices that scans find on the host, and responds to Allocate for them.

A *source* scans the host (``adapters.host.scan``), and the *inventory* tracks its devices from scan to scan
(``adapters.host.inventory``). A *List* is a response of the kubelet's PodResources API, with the resources of
each pod.
"""

import math
from collections.abc import Collection, Mapping
from dataclasses import replace

from numaplace.adapters.host.hardware_ids import HARDWARE_ID, by_hardware, cards_of_shares
from numaplace.adapters.host.inventory import Inventory, InventoryChange
from numaplace.adapters.host.scan import Scan, Source
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.plugin.render import container_response, plugin_options
from numaplace.core.model.device import Device, combine
from numaplace.core.model.names import NO_IDS, DeviceId, Ids, ResourceName
from numaplace.core.state.node_state import NodeState
from numaplace.daemon.resources.change_watch import ChangeWatch
from numaplace.daemon.resources.context import ResourceContext, ResourceSettings
from numaplace.daemon.resources.held import HeldDevices, held_device
from numaplace.daemon.resources.host_scan import HostScanner, ScanResult
from numaplace.daemon.resources.scan_log import ScanLog
from numaplace.daemon.resources.supply import UNKNOWN_DEVICE, PutDevices, allocated_ids
from numaplace.util.errors import PeerError
from numaplace.util.pacing import Backoff
from numaplace.util.waiting import until_set

FIRST_LIST_SECONDS = 1.0
"""How long the node's first scan waits for a PodResources List.

The List shows the devices that pods hold under another resource name, which must not be offered again.
"""

SETTLE_SECONDS = 2.0
"""The time until the next scan while further scans must confirm that a device has changed."""

RETRY_SECONDS = 1.0
"""The time until the next scan after a failed or incomplete one. It doubles up to the usual interval."""

MAX_REMOVED = 1024
"""How many removed devices are remembered, because the kubelet may be about to allocate one of them."""


class HostSupply:
    """Implements ``supply.Supply`` with the scans of one source."""

    external = awaited = away = False
    front = None

    def __init__(
        self, resource: ResourceName, source: Source, context: ResourceContext, settings: ResourceSettings
    ) -> None:
        self._resource = resource
        self._context = context
        self._interval_seconds = settings.rescan_interval_seconds
        self._earlier = settings.earlier
        self._scanner = HostScanner(source, resource)
        self._changes = ChangeWatch(context.scans.directories)
        self._log = ScanLog(resource, context.metrics, context.log)
        self._held = HeldDevices(resource, context.scans.checkpoint)
        self._inventory = Inventory()
        self._never_seen: set[DeviceId] = set()
        """The devices that pods hold and that no scan has found. The inventory has placeholders for them."""
        self._removed: dict[DeviceId, Device] = {}
        """The removed devices, oldest first. Allocate still accepts them."""
        self._has_scanned = self._complete = False
        self._stable_inputs: object = None
        """The inputs of the last scan, or ``None`` if they must be processed again.

        The inputs are the scan's result, the version of the node's state, the vendor plugins' resources, and
        the earlier entries' devices. If the next scan has the same inputs, ``rescan`` skips updating the
        inventory.
        """
        self._seen: Mapping[DeviceId, Device] = {}
        self._harmless_errors: frozenset[str] = frozenset()
        self._retry = Backoff(first_seconds=RETRY_SECONDS, longest_seconds=math.inf)
        self._put: PutDevices = lambda _: None

    @property
    def unusable(self) -> Ids:
        return frozenset(self._never_seen)

    @property
    def options(self) -> pb.DevicePluginOptions:
        return plugin_options()

    def reload(self, settings: ResourceSettings) -> None:
        self._interval_seconds = settings.rescan_interval_seconds
        self._earlier = settings.earlier

    async def run(self, put: PutDevices) -> None:
        """Scan at once, then after each interval or file event, and sooner after an error or a change."""
        self._put = put
        await self._wait_for_first_list()
        try:
            while True:
                await self.rescan()
                await self._changes.wait(self._pause_seconds)
        finally:
            self._context.scans.selected.pop(self._resource, None)
            self._changes.follow(())
            self._scanner.cancel_scan()

    async def rescan(self) -> None:
        """Scan the host once, and update the devices. A failed read removes or changes no device."""
        stable_inputs, self._stable_inputs, self._complete = self._stable_inputs, None, False
        try:
            result = await self._scanner.scan_once()
        except TimeoutError:
            self._report_hang()
            return
        except Exception as exc:  # noqa: BLE001 - logged once, with its traceback
            self._log.crashed(exc)
            result = ScanResult(Scan(failed=True))
        else:
            self._changes.follow(result.watch_paths)
            self._log.scanned(result)
        if not result.scan.failed:
            self._context.scans.selected[self._resource] = frozenset(one.id for one in result.scan.devices)
        state, earlier = self._context.node_state.now, self._selected_earlier()
        inputs = (result, state.version, frozenset(self._context.scans.external()), earlier)
        if inputs == stable_inputs:
            self._stable_inputs, self._complete = inputs, True
            return
        in_use = await self._held.now(state, known=frozenset(self._inventory.tracked))
        scan = result.scan.without(self._owned_elsewhere(state, in_use=in_use, earlier=earlier))
        if self._errors_may_hide_devices(result.trouble, scan):
            scan = self._keep_known_add_new(scan)
        scan = self._with_placeholders(scan, state, in_use)
        change = self._inventory.update(
            scan, in_use=in_use, now_seconds=self._context.clock(), never_seen=frozenset(self._never_seen)
        )
        self._apply_change(change)
        self._never_seen &= change.inventory.tracked.keys()
        self._complete = not (scan.failed or result.trouble)
        self._log.changed(scan, change, complete=self._complete)
        # While the List shows no pods, the result also depends on the kubelet's checkpoint, which is not part
        # of ``inputs``. So the next scan cannot be skipped.
        listed = state.observation is not None and state.observation.pods
        if listed and self._complete and not (self._inventory.unsettled or self._never_seen):
            self._stable_inputs = inputs

    @property
    def choose(self) -> None:
        """``None``, because there is no vendor plugin with a preference."""

    async def allocate(self, request: pb.AllocateRequest) -> pb.AllocateResponse:
        """Return the response to Allocate.

        Raises ``PeerError`` unless each device is offered now or was removed recently.
        """
        ids = allocated_ids(request)
        devices = [self._find(device_id) for device_id in ids]
        missing = [device_id for device_id, device in zip(ids, devices, strict=True) if device is None]
        if missing:
            raise PeerError(f"unknown device ids: {', '.join(missing)}", code=UNKNOWN_DEVICE)
        edits = combine(device.edits for device in devices if device is not None)
        return pb.AllocateResponse(container_responses=[container_response(edits)])

    async def pre_start(self, request: pb.PreStartContainerRequest) -> pb.PreStartContainerResponse:
        return pb.PreStartContainerResponse()

    async def _wait_for_first_list(self) -> None:
        first_list = self._context.node_state.first_list
        await until_set(first_list, FIRST_LIST_SECONDS)
        # The resources scan one after the other. Setting the event spares the later resources the same wait.
        first_list.set()

    @property
    def _pause_seconds(self) -> float:
        unsettled = self._inventory.unsettled or self._never_seen
        usual = SETTLE_SECONDS if unsettled else self._interval_seconds
        if not self._complete:
            return self._retry.pause(longest_seconds=usual)
        self._retry.reset()
        return usual

    def _selected_earlier(self) -> dict[DeviceId, ResourceName]:
        """Return the devices that the earlier entries of the configuration select, each with the first."""
        selected = self._context.scans.selected
        return {key: name for name in reversed(self._earlier) for key in selected.get(name, NO_IDS)}

    def _owned_elsewhere(
        self, state: NodeState, *, in_use: Ids, earlier: Mapping[DeviceId, ResourceName]
    ) -> Mapping[DeviceId, str]:
        """Return the devices that this resource must not offer, each with a reason for the log.

        No hardware may be offered twice (``adapters.host.hardware_ids``). So a device moves between two
        entries in two steps. For example, a VF is rebound to vfio-pci, and then matches the ``earlier`` entry
        for DPDK. This resource removes the VF once no pod holds it, and only then can that entry offer it.
        """
        scanned = state.devices.keys() - self._context.scans.external()
        offered = by_hardware(state.owners(but=self._resource), scanned=scanned)
        held = by_hardware(state.holders(but=self._resource), scanned=scanned)
        return {
            **{key: f"selected first by {name}" for key, name in earlier.items() if key not in in_use},
            **{key: f"already offered as {name}" for key, name in offered.items()},
            **{key: f"held by a pod as {name}" for key, name in held.items()},
            **{card: f"held by a pod as {share}" for share, card in cards_of_shares(sorted(in_use)).items()},
        }

    def _errors_may_hide_devices(self, trouble: Collection[str], scan: Scan) -> bool:
        """Return whether the read errors in ``trouble`` may be why devices are missing or have changed.

        Errors that already occurred when the devices were last seen cannot be the cause. So a file that is
        never readable does not block updates.
        """
        if scan.failed:
            return False
        seen = {device.id: device for device in scan.devices}
        if self._seen.items() <= seen.items() or self._harmless_errors.issuperset(trouble):
            self._seen, self._harmless_errors = seen, frozenset(trouble)
            return False
        return bool(trouble)

    def _with_placeholders(self, scan: Scan, state: NodeState, in_use: Ids) -> Scan:
        """Add placeholders for the devices that pods hold and that no scan has found.

        Such a device may have been invisible on the host since the daemon started.
        """
        if scan.failed:
            return scan
        scanned_ids = {device.id for device in scan.devices}
        self._never_seen -= scanned_ids
        # If the scan leaves a device out for a permanent reason, the device belongs to another resource or to
        # no resource. It gets no placeholder.
        others = {one.id for one in scan.left_out if not one.transient}
        known = self._inventory.tracked.keys() | scanned_ids | others
        unseen = tuple(
            held_device(self._resource, id_, state)
            for id_ in sorted(in_use - known)
            if HARDWARE_ID.fullmatch(id_)
        )
        self._never_seen.update(device.id for device in unseen)
        return replace(scan, devices=(*scan.devices, *unseen)) if unseen else scan

    def _keep_known_add_new(self, scan: Scan) -> Scan:
        """Return a scan with the known devices unchanged, plus the new devices that ``scan`` has found.

        If there is no new device, return a failed scan, which changes nothing.
        """
        known = self._inventory.tracked
        new = tuple(device for device in scan.devices if device.id not in known)
        return replace(scan, devices=(*self._inventory.devices, *new)) if new else Scan(failed=True)

    def _report_hang(self) -> None:
        self._log.hangs(self._inventory.devices)
        if not self._has_scanned:
            # Release the devices of this resource's previous source, so that other resources can offer them.
            self._context.node_state.set_devices(self._resource, ())

    def _apply_change(self, change: InventoryChange) -> None:
        before, self._inventory = self._inventory, change.inventory
        # A placeholder has no device nodes or mounts, so it must not replace a scanned device.
        for device_id in change.added:
            if device_id not in self._never_seen:
                self._removed.pop(device_id, None)
        for device_id in change.removed:
            if device_id not in self._never_seen:
                self._removed[device_id] = before.tracked[device_id].device
        while len(self._removed) > max(MAX_REMOVED, len(change.removed)):
            del self._removed[next(iter(self._removed))]
        first, self._has_scanned = not self._has_scanned, True
        if first or change.changed:
            # The first result is published even if it is empty, to replace the devices of this resource's
            # previous source.
            self._put(change.inventory.devices)

    def _find(self, device_id: DeviceId) -> Device | None:
        # Do not return a placeholder. It has no device nodes, so the container would start without the
        # device.
        tracked = None if device_id in self._never_seen else self._inventory.tracked.get(device_id)
        return tracked.device if tracked else self._removed.get(device_id)
