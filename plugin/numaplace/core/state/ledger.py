"""Tracks numaplace's responses to Allocate (grants), because PodResources shows their devices late or never.

It also has the times at which devices became free. A grant is in flight until a PodResources List shows its
devices, and the devices count as in use meanwhile. If a List lacks the devices, they may still be in use: the
List may be older than the grant, and init containers keep devices without being listed
(kubernetes/kubernetes#126765). A grant that is never listed expires in one of three ways:

- The kubelet offers the grant's devices in a GetPreferredAllocation call. It offers only devices that are
  free or reusable.
- A later List lacks the grant's pod, so that pod was rejected or deleted. ``pod_lost`` has the same effect on
  the grants whose pod is unknown.
- The grant's pod is unknown, and a List shows that no pod can have the devices
  (``core.state.possible_holders``). Without that proof, the grant expires at the first List after
  ``GRANT_GRACE_SECONDS`` or after a kubelet restart. An init container may then still have the devices.
  numaplace counts them as free, but the kubelet does not offer them.

numaplace learns a grant's pod during the GetPreferredAllocation call that precedes Allocate. The kubelet
skips that call in two cases: the container reuses devices, or the chosen NUMA nodes have exactly the
requested number of free devices.

Times come from the caller's monotonic clock.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from numaplace.core.model.names import NO_IDS, DeviceId, Ids, IdsByResource, PodKey, ResourceName
from numaplace.core.state.list_change import ListChange

GRANT_GRACE_SECONDS = 30.0
"""How long a grant without a known pod may stay in flight.

It is longer than the admission of many containers with slow vendor plugins, but shorter than the lifetime of
most pods.
"""

MAX_FREED_PER_RESOURCE = 1024
"""Only this many of the most recently freed devices keep the time at which they became free.

The other devices are treated as if they had been free longer than any of these.
"""

_LOST_POD: PodKey = ("", "")
"""Stands for a pod that has ended. No List has this key, so its grants expire at the next List."""


@dataclass(frozen=True, slots=True)
class Grant:
    """An Allocate response, and its pod if that is known."""

    resource: ResourceName
    ids: Ids
    at_seconds: float
    pod: PodKey | None = None
    shown_since_seconds: float = float("-inf")
    """A List that was requested after this time shows the pod."""
    admitted: frozenset[PodKey] = field(default=frozenset(), compare=False, repr=False)
    """The pods that had finished admission before the grant, and so cannot be its pod."""
    possible_holders: frozenset[PodKey] = frozenset()
    """If the pod is not known, the pods that may have the devices according to the latest List."""
    may_reuse: bool = False
    """Whether the pod is known to have init containers, whose devices its later containers reuse."""
    workload: str = ""
    """The ``Pod.workload``, if the pod's spec is known."""


InFlight = Mapping[ResourceName, Mapping[DeviceId, Grant]]
"""The grant of each device in flight. There may be hundreds, so each is found by its resource and id."""


@dataclass(frozen=True, slots=True)
class GrantLedger:
    """An immutable record of the grants in flight, the latest grant, and when devices were freed.

    An Allocate call with the ids of the preceding GetPreferredAllocation response is for the same pod.
    """

    latest: Grant | None = None
    _preference: Grant | None = None
    _grants: InFlight = frozendict()
    _freed: Mapping[ResourceName, Mapping[DeviceId, float]] = frozendict()

    def preferred(
        self,
        resource: ResourceName,
        ids: Iterable[DeviceId],
        *,
        called_at_seconds: float,
        pod: PodKey | None,
        may_reuse: bool = False,
        workload: str = "",
    ) -> GrantLedger:
        """Note the response to a GetPreferredAllocation call, and the pod that it was for."""
        preference = Grant(resource, frozenset(ids), called_at_seconds, pod, called_at_seconds)
        return replace(self, _preference=replace(preference, may_reuse=may_reuse, workload=workload))

    def without_preference(self) -> GrantLedger:
        """Forget the last GetPreferredAllocation response.

        The next Allocate call may come from a restarted kubelet, and so need not belong to that response.
        """
        return replace(self, _preference=None)

    def granted(
        self,
        resource: ResourceName,
        ids: Iterable[DeviceId],
        *,
        now_seconds: float,
        admitted: frozenset[PodKey] = frozenset(),
    ) -> GrantLedger:
        """Note an Allocate response with these ids. It replaces any older grant of the same devices."""
        grant, preference = (
            Grant(resource, frozenset(ids), now_seconds, None, now_seconds, admitted),
            self._preference,
        )
        if not grant.ids:
            return self.without_preference()
        if preference is not None and (preference.resource, preference.ids) == (resource, grant.ids):
            grant = replace(preference, at_seconds=now_seconds, admitted=admitted)
        elif pod := self._reusing_pod(grant):
            grant = replace(grant, pod=pod, may_reuse=True)
        return GrantLedger(
            latest=grant,
            _grants={
                **self._grants,
                resource: {**self._grants.get(resource, {}), **dict.fromkeys(grant.ids, grant)},
            },
            _freed=_without_freed_times(self._freed, resource, grant.ids),
        )

    def _reusing_pod(self, grant: Grant) -> PodKey | None:
        """Return the pod of the latest grant, if ``grant`` reuses devices of that pod's init containers."""
        pod = self.latest.pod if self.latest and self.latest.may_reuse else None
        return pod if pod and grant.ids <= self.known_of(pod, grant.resource) else None

    def unexplained(self, change: ListChange) -> set[Grant]:
        """Return the grants that have no known pod, are older than the List, and are missing from it."""
        return {
            grant
            for resource, held in self._grants.items()
            for device, grant in held.items()
            if grant.pod is None
            and grant.at_seconds <= change.taken_at_seconds
            and device not in change.devices.held.get(resource, NO_IDS)
        }

    def with_possible_holders(self, possible_holders: Mapping[Grant, frozenset[PodKey]]) -> GrantLedger:
        """Note the pods that may have the devices of these grants.

        If a grant has no such pod, ``after_list`` frees its devices.
        """
        judged = {
            grant: replace(grant, possible_holders=pods, pod=None if pods else _LOST_POD)
            for grant, pods in possible_holders.items()
        }
        grants = {
            resource: {device: judged.get(grant, grant) for device, grant in held.items()}
            for resource, held in self._grants.items()
        }
        return replace(self, _grants=grants)

    def known_of(self, pod: PodKey, resource: ResourceName) -> Ids:
        """Return the devices in flight that are known to belong to the pod."""
        return frozenset(key for key, grant in self._grants.get(resource, {}).items() if grant.pod == pod)

    def after_list(self, change: ListChange) -> GrantLedger:
        """Note a List, and return the same object if nothing changes.

        Grants that were made after the List was requested stay in flight.
        """
        now_seconds = change.taken_at_seconds
        grants = _still_in_flight(self._grants, change)
        if not change.pods and grants == self._grants:
            return self
        freed, allocated = self._freed, _allocated_ids(change.devices.held, grants)
        for resource, ids in change.devices.added.items():
            freed = _without_freed_times(freed, resource, ids)
        for resource, ids in _allocated_ids(change.devices.removed, self._grants).items():
            free = ids - allocated.get(resource, NO_IDS)
            freed = _with_freed_times(freed, resource, free, now_seconds=now_seconds)
        return replace(self, _grants=grants, _freed=freed)

    def pod_lost(self) -> GrantLedger:
        """Note that a pod has ended before any List showed its devices.

        All grants without a known pod are attributed to it, and so expire at the next List.
        """
        grants = {
            resource: {key: replace(grant, pod=grant.pod or _LOST_POD) for key, grant in held.items()}
            for resource, held in self._grants.items()
        }
        return replace(self, _grants=grants)

    def lost(self, change: ListChange) -> IdsByResource:
        """Return the devices in flight whose pod has ended.

        A pod has ended if the List lacks it. The first List of a restarted kubelet is an exception, because
        it may still lack running pods.
        """
        pods = {
            grant.pod
            for held in self._grants.values()
            for grant in held.values()
            if grant.pod == _LOST_POD
            or (grant.at_seconds <= change.taken_at_seconds and not change.is_after_restart)
        }
        gone = {pod for pod in pods if pod is not None and pod not in change.entries}
        found = {
            resource: frozenset(device for device, grant in held.items() if grant.pod in gone)
            for resource, held in self._grants.items()
        }
        return {resource: ids for resource, ids in found.items() if ids}

    def offered(
        self, resource: ResourceName, ids: Ids, *, listed: IdsByResource, now_seconds: float
    ) -> GrantLedger:
        """Note that the kubelet offers these ids, that is, lists them as available in GetPreferredAllocation.

        They are free, even if they were ``listed`` or granted before.

        A kubelet with an aligning policy offers only the devices of some NUMA nodes, so ids that are not
        offered may be free too. Their state is left unchanged.
        """
        held = self._grants.get(resource, {})
        stale = (ids & listed.get(resource, NO_IDS)) | ids.intersection(held)
        freed = _with_freed_times(self._freed, resource, stale, now_seconds=now_seconds)
        if not stale.isdisjoint(held):
            left = {key: grant for key, grant in held.items() if key not in stale}
            return replace(self, _grants=_with_resource(self._grants, resource, left), _freed=freed)
        return self if freed is self._freed else replace(self, _freed=freed)

    def in_flight(self) -> IdsByResource:
        return _allocated_ids({}, self._grants)

    def in_flight_of(self, pod: PodKey) -> IdsByResource:
        """Return the devices in flight that are probably the pod's, such as those of its init containers."""
        return {
            resource: frozenset(
                device
                for device, grant in grants.items()
                if grant.pod == pod or pod in grant.possible_holders
            )
            for resource, grants in self._grants.items()
        }

    def freed_at(self, resource: ResourceName) -> Mapping[DeviceId, float]:
        """Return when each free device was first seen to be free.

        Devices that were never in use are absent.
        """
        return self._freed.get(resource, {})


def _expired(grant: Grant, now_seconds: float) -> bool:
    return now_seconds - grant.at_seconds > GRANT_GRACE_SECONDS


def _allocated_ids(listed: IdsByResource, grants: InFlight) -> dict[ResourceName, Ids]:
    found = dict(listed)
    for resource, held in grants.items():
        found[resource] = found.get(resource, NO_IDS).union(held)
    return found


def _with_resource(grants: InFlight, resource: ResourceName, held: Mapping[DeviceId, Grant]) -> InFlight:
    others = {name: one for name, one in grants.items() if name != resource}
    return {**others, resource: held} if held else others


def _still_in_flight(grants: InFlight, change: ListChange) -> InFlight:
    def lasts(key: DeviceId, grant: Grant) -> bool:
        if grant.at_seconds > change.taken_at_seconds:
            return True
        may_expire = (
            grant.pod is not None or change.is_after_restart or _expired(grant, change.taken_at_seconds)
        )
        shown = key in change.devices.held.get(grant.resource, NO_IDS)
        return not shown and not (may_expire and grant.pod not in change.entries)

    for resource, held in grants.items():
        left = {key: grant for key, grant in held.items() if lasts(key, grant)}
        if len(left) < len(held):
            grants = _with_resource(grants, resource, left)
    return grants


Freed = Mapping[ResourceName, Mapping[DeviceId, float]]


def _without_freed_times(freed: Freed, resource: ResourceName, ids: Ids) -> Freed:
    times = freed.get(resource, {})
    if times.keys().isdisjoint(ids):
        return freed
    return {**freed, resource: {key: at for key, at in times.items() if key not in ids}}


def _with_freed_times(freed: Freed, resource: ResourceName, ids: Ids, *, now_seconds: float) -> Freed:
    """Record the time at which the ids became free, unless they already have such a time.

    An id can be reported as free twice, because an ended pod may stay in the List after the kubelet has
    offered its devices.
    """
    times = freed.get(resource, {})
    new = ids.difference(times)
    if not new:
        return freed
    merged = {**times, **dict.fromkeys(sorted(new), now_seconds)}
    if len(merged) > MAX_FREED_PER_RESOURCE:
        newest = sorted(merged.items(), key=lambda item: item[1])[-MAX_FREED_PER_RESOURCE:]
        merged = dict(newest)
    return {**freed, resource: merged}
