"""Computes the difference between two PodResources Lists once, so that no consumer reads unchanged pods.

The List decoder returns the same object for an unchanged pod, so an identity check skips most pods without
comparing their contents.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from numaplace.core.model.names import NO_IDS, IdsByResource, PodKey
from numaplace.core.model.observation import Observation
from numaplace.core.model.podresources import PodUse
from numaplace.core.state.pod_objects import PodObjects
from numaplace.core.state.pod_totals import ContributionCache

Entries = Mapping[PodKey, tuple[PodUse, ...]]
"""The pods of a List by namespace and name. Two entries with one key are an ended pod and its successor."""

_NO_KEYS: frozenset[PodKey] = frozenset()


@dataclass(frozen=True, slots=True)
class PodChanges:
    """The pods whose entries differ from those of the previous List."""

    changed: frozenset[PodKey] = _NO_KEYS
    """The pods that are new, or whose resources have changed."""
    gone: frozenset[PodKey] = _NO_KEYS
    added: frozenset[PodKey] = _NO_KEYS
    """The pods that are new. This includes a pod that is listed beside an ended pod of the same name."""
    emptied: frozenset[PodKey] = _NO_KEYS
    """The changed pods that have lost all their resources, which may mean that the pod was recreated."""

    def __bool__(self) -> bool:
        return bool(self.changed or self.gone)


@dataclass(frozen=True, slots=True)
class DeviceChanges:
    """The devices that pods hold, and those that were added or removed since the previous List."""

    held: IdsByResource = frozendict()
    added: IdsByResource = frozendict()
    removed: IdsByResource = frozendict()


@dataclass(frozen=True, slots=True)
class ListChange:
    """A List and its difference from the previous one. ``observation`` is ``None`` before the first List."""

    observation: Observation | None = None
    entries: Entries = field(default=frozendict(), repr=False)
    pods: PodChanges = PodChanges()
    devices: DeviceChanges = field(default_factory=DeviceChanges)
    is_before_restart: bool = False
    """Whether the kubelet has restarted since this List."""
    is_after_restart: bool = False
    """Whether this is the first List of a restarted kubelet.

    A restarted kubelet admits all pods again, so all pods count as new.
    """
    _objects: PodObjects = field(default_factory=PodObjects, repr=False, compare=False)

    @property
    def taken_at_seconds(self) -> float:
        return float("-inf") if self.observation is None else self.observation.taken_at_seconds

    def then(self, observation: Observation, *, cache: ContributionCache | None = None) -> ListChange:
        """Return the next List with its difference from this one."""
        if self.is_before_restart:
            return self._then_after_restart(observation, cache)
        if self.observation is not None and observation.pods is self.observation.pods:
            return replace(
                self,
                observation=observation,
                pods=PodChanges(),
                devices=DeviceChanges(self.devices.held),
                is_after_restart=False,
            )
        objects = self._objects.then(observation.pods)
        if objects.before and objects.distinct and self._objects.distinct:
            entries, touched = _updated(self.entries, objects)
        else:
            entries = _by_key(objects.pods)
            touched = self.entries.keys() | entries.keys()
        held = (ContributionCache() if cache is None else cache).totals_after(objects).devices
        return ListChange(
            observation,
            entries,
            _pod_changes(self.entries, entries, touched),
            _device_changes(self.devices.held, held),
            _objects=objects,
        )

    def _then_after_restart(self, observation: Observation, cache: ContributionCache | None) -> ListChange:
        change = ListChange().then(observation, cache=cache)
        gone = frozenset(self.entries.keys() - change.entries.keys())
        return replace(
            change,
            pods=replace(change.pods, gone=gone),
            devices=_device_changes(self.devices.held, change.devices.held),
            is_after_restart=True,
        )


def _by_key(pods: Sequence[PodUse]) -> dict[PodKey, tuple[PodUse, ...]]:
    entries: dict[PodKey, list[PodUse]] = {}
    for pod in pods:
        entries.setdefault(pod.key, []).append(pod)
    return {key: tuple(of_key) for key, of_key in entries.items()}


def _updated(old: Entries, objects: PodObjects) -> tuple[Entries, set[PodKey]]:
    """Return the entries after adding and removing the changed pods, and the keys of those pods."""
    entries = dict(old)
    touched = set()
    for gone in objects.gone:
        touched.add(gone.key)
        left = tuple(one for one in entries.pop(gone.key) if one is not gone)
        if left:
            entries[gone.key] = left
    for pod in objects.added:
        touched.add(pod.key)
        entries[pod.key] = (*entries.get(pod.key, ()), pod)
    return entries, touched


def _pod_changes(old: Entries, new: Entries, touched: Iterable[PodKey]) -> PodChanges:
    changed, gone, added, emptied = set(), set(), set(), set()
    for key in touched:
        before, now = old.get(key, ()), new.get(key, ())
        if not now:
            gone.add(key)
        elif not _same(before, now):
            changed.add(key)
            if len(now) > len(before):
                added.add(key)
            if any(map(_holds_anything, before)) and not any(map(_holds_anything, now)):
                emptied.add(key)
    return PodChanges(frozenset(changed), frozenset(gone), frozenset(added), frozenset(emptied))


def _same(before: tuple[PodUse, ...], now: tuple[PodUse, ...]) -> bool:
    return len(before) == len(now) and all(any(a is b or a == b for b in now) for a in before)


def _holds_anything(pod: PodUse) -> bool:
    return any(
        one.devices or one.cpus or any(block.size_bytes > 0 for block in one.memory) for one in pod.containers
    )


def _device_changes(old: IdsByResource, new: IdsByResource) -> DeviceChanges:
    added, removed = {}, {}
    for resource in old.keys() | new.keys():
        before, now = old.get(resource, NO_IDS), new.get(resource, NO_IDS)
        if before is now:
            continue
        if new_ids := now - before:
            added[resource] = new_ids
        if gone := before - now:
            removed[resource] = gone
    return DeviceChanges(new, added, removed)
