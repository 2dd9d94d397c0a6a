"""Finds devices that are allocated in the kubelet's checkpoint, but missing from the PodResources List.

They belong to init containers, which are never listed. If no later container reuses such a device, the pod
keeps it until it terminates (``devicesToReuse``).

The checkpoint may be stale, because the kubelet records a release only when it next writes the file. So a
device that has disappeared from the List counts as free, even if the checkpoint still names it. If numaplace
serves that device, the device counts as free until numaplace allocates it again. If another plugin serves it,
it counts as free until the checkpoint is rewritten.
"""

from collections.abc import Collection
from dataclasses import dataclass, replace

from numaplace.core.model.names import NO_IDS, DeviceId, IdsByResource, ResourceName
from numaplace.core.state.list_change import DeviceChanges


@dataclass(frozen=True, slots=True)
class UnlistedLog:
    """An immutable record of the checkpoint's devices, and of those that have been released since."""

    _written: IdsByResource = frozendict()
    """The devices in the checkpoint."""
    _ended: IdsByResource = frozendict()
    """The devices that have disappeared from the List."""

    def written(
        self, found: IdsByResource | None, *, ours: Collection[ResourceName], since: UnlistedLog
    ) -> UnlistedLog:
        """Record the devices that were ``found`` in a newly written checkpoint.

        ``ours`` names the resources that numaplace serves. ``since`` is this log as it was when the
        checkpoint file was opened. The new checkpoint already reflects all releases that ``since`` has
        recorded. So the log forgets those releases, except for the resources in ``ours``.
        """
        if not found and not self._written:
            return self
        ended = {
            resource: ids if resource in ours else ids - since._ended.get(resource, NO_IDS)
            for resource, ids in self._ended.items()
        }
        return UnlistedLog(found or {}, ended)

    def after_kubelet_restart(self) -> UnlistedLog:
        return UnlistedLog(self._written)

    def after_list(self, devices: DeviceChanges) -> UnlistedLog:
        if not devices.added and not devices.removed:
            return self
        ended = {}
        for resource in self._ended.keys() | devices.removed.keys():
            before = devices.removed.get(resource, NO_IDS) | self._ended.get(resource, NO_IDS)
            if gone := before - devices.held.get(resource, NO_IDS):
                ended[resource] = gone
        return replace(self, _ended=ended)

    def granted(self, resource: ResourceName, ids: Collection[DeviceId]) -> UnlistedLog:
        """Note an Allocate response of numaplace with these ids, which no longer count as released."""
        return replace(
            self, _ended={**self._ended, resource: self._ended.get(resource, NO_IDS).difference(ids)}
        )

    def held(self, listed: IdsByResource, *, in_flight: IdsByResource) -> IdsByResource:
        """Return the checkpoint's devices that are not released, not ``listed``, and not ``in_flight``.

        ``in_flight`` has the devices that numaplace has allocated and that no List shows yet.
        """
        found = {}
        for resource, ids in self._written.items():
            known = (listed, self._ended, in_flight)
            if left := ids.difference(*(one.get(resource, NO_IDS) for one in known)):
                found[resource] = left
        return found
