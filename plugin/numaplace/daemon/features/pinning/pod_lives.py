"""Decides when a pod's CPUs and memory are released.

Follows the kubelet's ``cpumanager.removeStaleState``.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from math import inf

from numaplace.adapters.nri.values import Pod
from numaplace.core.model.names import PodKey, is_extended_resource
from numaplace.core.model.pod import PodUid
from numaplace.core.state.attribution import Specs
from numaplace.core.state.list_change import Entries, ListChange
from numaplace.daemon.features.pinning.running import RunningContainers
from numaplace.daemon.features.pinning.specs import known_spec

ADMISSION_SECONDS = 120.0
"""How long a planned pod may take to get its devices. A vendor plugin can delay that by a minute."""
INCOMPLETE_SECONDS = 120.0
"""How long Lists that lack running pods delay the end of a planned pod.

A kubelet that is starting sends such Lists briefly. But they last as long as the process of a force-deleted
pod cannot be killed, as on hung storage.
"""


def has_devices(uid: PodUid, key: PodKey, listed: ListChange, specs: Specs) -> bool:
    """Return whether the pod holds devices. A List omits init containers, so for those the spec decides."""
    if any(container.devices for use in listed.entries.get(key, ()) for container in use.containers):
        return True
    spec = specs.pods.get(key)
    return (
        spec is not None
        and spec.uid == uid
        and any(is_extended_resource(name) for init in spec.init_containers for name in init.limits)
    )


@dataclass(slots=True)
class _Life:
    """One tracked pod. ``sandbox`` is its latest sandbox, or ``None`` while the pod is only planned.

    ``superseded`` is true once a pod with another UID has the same name.
    """

    key: PodKey
    since_seconds: float
    sandbox: Pod | None = None
    stopped: bool = False
    superseded: bool = False


class PodLives:
    """Tracks the pods that are planned or have had a container, until they have ended.

    A pod is *planned* if CPUs or memory were reserved for it while its devices were chosen.

    A pod without a running process has ended in any of these cases:

    - The pod is missing from a PodResources List that was taken after the pod was first tracked.
    - A later pod has the same name. A List shows no UIDs, so it cannot reveal this case.
    - Its sandbox has stopped, and the pod is not among the known specs of active pods. This case is needed
      because kubelets before 1.34 also list terminated pods.
    - It is only planned, and has no devices although its admission is over. This case is needed because those
      kubelets also list rejected pods. A pod with devices may wait for its image or volumes for any time.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._lives: dict[PodUid, _Life] = {}
        self._latest: dict[PodKey, PodUid] = {}
        self._last_complete: Entries = {}
        self._incomplete_since_seconds = inf

    @property
    def names(self) -> Mapping[PodUid, PodKey]:
        return {uid: life.key for uid, life in self._lives.items()}

    def sandbox_of(self, uid: PodUid) -> Pod | None:
        life = self._lives.get(uid)
        return None if life is None else life.sandbox

    def planned(self, uid: PodUid, key: PodKey) -> None:
        self._supersede(uid, key)
        if uid not in self._lives or self._lives[uid].sandbox is None:
            self._lives[uid] = _Life(key, self._clock())

    def runs_in(self, sandbox: Pod) -> None:
        uid, key = PodUid(sandbox.uid), (sandbox.namespace, sandbox.name)
        self._supersede(uid, key)
        known = self._lives.get(uid)
        self._lives[uid] = _Life(key, known.since_seconds if known else self._clock(), sandbox)

    def holds(self, sandbox: Pod) -> None:
        """Make sure that a pod is tracked when it gets CPUs or memory.

        ``take_ended`` may have forgotten the pod while its container was being created.
        """
        if (uid := PodUid(sandbox.uid)) not in self._lives:
            self._lives[uid] = _Life((sandbox.namespace, sandbox.name), self._clock(), sandbox)

    def _supersede(self, uid: PodUid, key: PodKey) -> None:
        """Record the current UID of a pod name, and mark the previous pod of that name as superseded.

        A static pod is planned under the UID of its mirror pod. The runtime later reports the static pod's
        own UID, which then supersedes the mirror pod's UID.
        """
        if (former := self._latest.get(key, uid)) != uid:
            self._lives[former].superseded = True
        self._latest[key] = uid

    def stopped(self, sandbox: Pod) -> None:
        life = self._lives.get(PodUid(sandbox.uid))
        if life is not None and life.sandbox is not None and life.sandbox.id == sandbox.id:
            life.stopped = True

    def keep_sandboxes(self, ids: Collection[str]) -> None:
        """Mark every sandbox that is not in ``ids`` as stopped.

        This is needed after a reconnection to the runtime, because events may have been missed.
        """
        for life in self._lives.values():
            life.stopped |= life.sandbox is not None and life.sandbox.id not in ids

    def idle(self, running: RunningContainers) -> set[PodUid]:
        return self._lives.keys() - running.started_pods.keys()

    def is_newer_than(self, uid: PodUid, listed: ListChange) -> bool:
        return uid in self._lives and self._lives[uid].since_seconds >= listed.taken_at_seconds

    def take_ended(
        self, running: RunningContainers, listed: ListChange, specs: Callable[[], Specs]
    ) -> set[PodUid]:
        """Forget and return the pods that have ended."""
        is_complete, ended = self._is_complete(listed.entries, running), set()
        now_seconds = listed.taken_at_seconds
        self._incomplete_since_seconds = (
            inf if is_complete else min(self._incomplete_since_seconds, now_seconds)
        )
        is_overdue = now_seconds - self._incomplete_since_seconds > INCOMPLETE_SECONDS
        for uid in self.idle(running):
            life = self._lives[uid]
            unlisted = life.key not in listed.entries and not self.is_newer_than(uid, listed)
            if life.sandbox is None:
                is_late = now_seconds - life.since_seconds > ADMISSION_SECONDS
                is_rejected = is_late and not has_devices(uid, life.key, listed, specs())
                is_over = (unlisted or is_rejected) and (is_complete or is_overdue)
            elif life.stopped:
                is_over = (unlisted and is_complete) or known_spec(life.sandbox, specs()) is None
            else:
                is_over = unlisted and is_complete
            # A force-deleted pod can still create a container, or be reported, after a new pod has taken its
            # name. The new pod is then wrongly marked as superseded, so the spec decides which UID is
            # current. But the spec can lag behind, so it does not keep a pod whose sandbox has stopped.
            spec = specs().pods.get(life.key) if life.superseded and life.sandbox else None
            if is_over or (life.superseded and (life.stopped or spec is None or spec.uid != uid)):
                ended.add(uid)
        self._forget(ended)
        return ended

    def _forget(self, uids: Iterable[PodUid]) -> None:
        for uid in uids:
            key = self._lives.pop(uid).key
            if self._latest.get(key) == uid:
                del self._latest[key]

    def _is_complete(self, entries: Entries, running: RunningContainers) -> bool:
        """Return false if the List lacks pods that still run. A kubelet that is starting sends such Lists."""
        if entries is not self._last_complete:
            lost = self._last_complete.keys() - entries.keys()
            if lost and not lost.isdisjoint(running.started_pods.values()):
                return False
            self._last_complete = entries
        return True
