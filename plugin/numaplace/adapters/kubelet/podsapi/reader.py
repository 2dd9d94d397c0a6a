"""Caches the specs of the pods that PodResources lists, with as few calls of the Pods API as possible.

Each response contains all pods of the node, and the kubelet logs each call. So the API is called only when a
spec is missing.

A *decision* is the choice of a container's devices. If a decision needs a missing spec, it waits for the
call, but not beyond the decision's deadline. A background task reads the missing specs that no decision
needs.

If the last call failed or was too slow, decisions stop waiting. They wait again once a background call has
succeeded in time.

"List" always means the List call of PodResources here, and not ListPods.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass

from numaplace.adapters.kubelet.podsapi.client import PodsApi
from numaplace.core.model.names import PodKey
from numaplace.core.model.pod import Pod
from numaplace.core.state.list_change import ListChange
from numaplace.util.errors import PeerError
from numaplace.util.pacing import Backoff, TokenBucket
from numaplace.util.patience import Stopwatch, ends_within
from numaplace.util.supervise import end_tasks

RATE_PER_SECOND, BURST = 50.0, 5
"""The reader's rate limit. It is half of the kubelet's limit for all clients of this API together."""


@dataclass(frozen=True, slots=True)
class ReaderTimes:
    """The timeouts and pauses of the reader.

    A decision waits for less than ``call_timeout_seconds``. The call continues nevertheless, so that the next
    decision can use a late response. The background task waits ``settle_seconds`` before it reads missing
    specs, because a decision may have read them by then.
    """

    call_timeout_seconds: float = 5.0
    settle_seconds: float = 0.5
    first_retry_seconds: float = 1.0
    longest_retry_seconds: float = 60.0


class PodsReader:
    """Reads pod specs. ``known_elsewhere`` returns the pods whose specs are available from another source.

    ``on_read`` is called after each call, with its error if it failed. ``clock`` is monotonic, in seconds.
    """

    def __init__(
        self,
        api: PodsApi,
        *,
        known_elsewhere: Callable[[], Collection[PodKey]],
        on_read: Callable[[PeerError | None], None],
        clock: Callable[[], float],
        times: ReaderTimes | None = None,
    ) -> None:
        self._times = times or ReaderTimes()
        self._api = api
        self._known_elsewhere = known_elsewhere
        self._on_read = on_read
        self._clock = clock
        self._bucket = TokenBucket(rate_per_second=RATE_PER_SECOND, burst=BURST, now_seconds=clock())
        self._listed: frozenset[PodKey] = frozenset()
        self._found: dict[PodKey, Pod] = {}
        self._pods: dict[PodKey, Pod] = {}
        # The pods that are in the List, but were not in the last ListPods response. They cause no further
        # call.
        self._not_found: set[PodKey] = set()
        self._replaced_since_sent: set[PodKey] = set()
        self._call: asyncio.Task[PeerError | None] | None = None
        self._sent_at: float | None = None
        self._decision_timeout_seconds = self._times.call_timeout_seconds
        # Whether decisions wait for the API: false after a call that failed or was too slow.
        self._is_responsive = True
        self._missing_any = asyncio.Event()

    @property
    def pods(self) -> Mapping[PodKey, Pod]:
        """The known specs of the pods in the last List."""
        return self._pods

    def listed(self, change: ListChange) -> None:
        """Apply a new List. Forget a spec if its namespace and name may now belong to another pod."""
        before, self._listed = self._listed, frozenset(change.entries)
        self.forget(change.pods.gone | change.pods.emptied | (change.pods.added & before))
        if change.pods and self._missing(self._listed):
            self._missing_any.set()

    def forget(self, replaced: Collection[PodKey]) -> None:
        """Drop the specs of these names, so that ``read`` requests them again."""
        self._found = _without(self._found, replaced)
        self._replaced_since_sent.update(replaced)
        self._not_found.difference_update(replaced)
        self._keep_listed_pods()

    def expect(self) -> None:
        """Start a call early, because a pod is under admission that no List has shown yet."""
        if self._is_responsive:
            self._start()

    def kubelet_restarted(self) -> None:
        """Let decisions wait for the API again, because the new kubelet may be another version."""
        self._is_responsive = True

    async def read(self, keys: Collection[PodKey], *, timeout_seconds: float) -> None:
        """Wait until the missing specs of these listed pods have been read, or until the timeout."""
        requested_at = self._clock()
        with Stopwatch() as waited:
            while self._is_responsive and self._missing(keys):
                call = self._start()
                joined = self._sent_at is not None and self._sent_at < requested_at
                self._decision_timeout_seconds = timeout_seconds
                done = await ends_within(call, timeout_seconds - waited.seconds)
                if not done:
                    self._is_responsive = False
                if not (done and joined):
                    return

    async def run(self) -> None:
        times = self._times
        backoff = Backoff(
            first_seconds=times.first_retry_seconds, longest_seconds=times.longest_retry_seconds
        )
        try:
            while True:
                self._missing_any.clear()
                call = self._start()
                await asyncio.wait({call})
                while call.result() is None and not self._missing(self._listed):
                    backoff.reset()
                    await self._missing_any.wait()
                    self._missing_any.clear()
                    await asyncio.sleep(times.settle_seconds)
                await asyncio.sleep(times.settle_seconds if call.result() is None else backoff.pause())
        finally:
            if self._call is not None:
                await end_tasks([self._call])

    def _missing(self, keys: Collection[PodKey]) -> set[PodKey]:
        return (
            set(keys).difference(self._pods).difference(self._not_found).difference(self._known_elsewhere())
        )

    def _keep_listed_pods(self) -> None:
        self._pods = _without(self._found, set(self._found) - self._listed)

    def _start(self) -> asyncio.Task[PeerError | None]:
        """Return the call in flight, or start a new one."""
        if self._call is None or self._call.done():
            self._sent_at = None
            self._call = asyncio.create_task(self._list())
        return self._call

    async def _list(self) -> PeerError | None:
        while seconds := self._bucket.take(self._clock()):  # noqa: ASYNC110 - this waits for time to pass
            await asyncio.sleep(seconds)
        self._sent_at, listed = self._clock(), self._listed
        self._replaced_since_sent.clear()
        try:
            with Stopwatch() as waited:
                pods = await self._api.list(timeout_seconds=self._times.call_timeout_seconds)
        except PeerError as error:
            self._is_responsive = False
            self._on_read(error)
            return error
        # Since this call was sent, a List may have shown that a pod was deleted or recreated. The response
        # may still have the old pod's spec, so drop that spec.
        replaced = self._replaced_since_sent
        self._found = _without({pod.key: pod for pod in pods}, replaced)
        self._not_found = set(listed.difference(self._found, replaced))
        self._keep_listed_pods()
        self._is_responsive = waited.seconds <= self._decision_timeout_seconds
        self._on_read(None)
        return None


def _without(pods: dict[PodKey, Pod], keys: Collection[PodKey]) -> dict[PodKey, Pod]:
    """Return the pods without the given keys. This is fast for hundreds of pods and a few keys.

    If none of the keys is present, the result is the same object.
    """
    if pods.keys().isdisjoint(keys):
        return pods
    left = pods.copy()
    for key in keys:
        left.pop(key, None)
    return left
