"""Polls the kubelet's PodResources API. All resources of the daemon share this one poller.

An *observation* is the result of one List call, together with the node's *capacity*, which is the latest
response of GetAllocatableResources.

- ``run`` calls List periodically, so that there is always a recent observation, and keeps the capacity up to
  date.
- ``live`` calls List for one placement decision. A List shows the pod under admission only if it was sent
  after the kubelet's call to numaplace began. So a caller never shares a List that has already been sent.
  Callers do share a List that is still queued, waiting for the rate limit or for other calls to finish.
- The kubelet allows all clients of the node together 100 calls per second, in bursts of 10, and responds with
  ``RESOURCE_EXHAUSTED`` above that. All calls here share one token bucket with a much lower rate.
- A caller's ``timeout_seconds`` does not count the time in which the daemon waits for a CPU
  (``util.patience``).
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from functools import partial

from numaplace.adapters.kubelet.calls import TOO_LARGE
from numaplace.adapters.kubelet.podresources.client import PodResources
from numaplace.adapters.kubelet.signals import Signal
from numaplace.core.model.observation import Observation
from numaplace.core.model.podresources import Allocatable, ids_by_resource
from numaplace.util.errors import PeerError
from numaplace.util.pacing import Backoff, TokenBucket
from numaplace.util.patience import MAX_UNCOUNTED_SECONDS, ends_within, patient_timeout
from numaplace.util.supervise import end_tasks
from numaplace.util.waiting import until_set

LIVE_SHARE = 0.5
"""The fraction of a decision's time limit that ``Poller.live`` may take.

The remaining time is for choosing the devices and responding to the kubelet.
"""

LiveList = Callable[[float], Awaitable[Observation]]
"""A function that waits for the result of a List call, for at most the given seconds.

``Poller.begin_live`` returns it. The List is sent even if the function is never called.
"""


@dataclass(frozen=True, slots=True)
class PollerTimes:
    """The intervals and limits of the poller.

    The capacity is read every ``allocatable_interval_seconds``. It is also read when a periodic List shows a
    device that the capacity lacks. While ``Poller.follow_allocatable`` is on, the capacity is read with each
    List except those of ``begin_live``, but at most once in ``followed_interval_seconds``.
    """

    interval_seconds: float = 5.0
    allocatable_interval_seconds: float = 60.0
    followed_interval_seconds: float = 1.0
    call_timeout_seconds: float = 5.0
    first_retry_seconds: float = 0.5
    longest_retry_seconds: float = 30.0
    rate_per_second: float = 50.0
    burst: int = 5
    in_flight: int = 2


class Poller:
    """Shares one ``PodResources`` client. ``clock`` is monotonic, in seconds.

    ``on_observation`` is called with each new observation, unless a more recent one has already been
    delivered.
    """

    def __init__(
        self,
        source: PodResources,
        *,
        clock: Callable[[], float],
        on_observation: Callable[[Observation], None] = lambda _: None,
        times: PollerTimes | None = None,
    ) -> None:
        self._source = source
        self._clock = clock
        self._on_observation = on_observation
        self._times = times or PollerTimes()
        self._bucket = TokenBucket(
            rate_per_second=self._times.rate_per_second, burst=self._times.burst, now_seconds=clock()
        )
        self.latest: Observation | None = None
        self._tasks: set[asyncio.Task[Observation | PeerError]] = set()
        self._unsent: asyncio.Task[Observation | PeerError] | None = None
        self._in_flight = 0
        self._call_finished = Signal()
        self._wake = asyncio.Event()
        self._failing = False
        self._allocatable: Allocatable | None = None
        self._allocatable_requested_seconds: float | None = None
        self._allocatable_stale = True
        self._first_allocatable_failed = False
        self._followed = False
        self._unsent_may_follow = False
        self.excess = ""
        """The limit that the kubelet's latest capacity exceeds, as a clause; otherwise empty."""

    def refresh_allocatable(self) -> None:
        """Make ``run`` call List and read the capacity now, after a registration or a change of devices."""
        self._allocatable_stale = True
        self._wake.set()

    def follow_allocatable(self, *, on: bool) -> None:
        """Start or stop reading the capacity with each List.

        The capacity shows whether the devices of other plugins are healthy.
        """
        self._followed = on

    async def live(self, *, timeout_seconds: float) -> Observation:
        """Return an observation whose List was sent after this call began. This does not need ``run``.

        A failure raises ``PeerError``. If the timeout expires, the error's code is ``DEADLINE_EXCEEDED``. The
        List call then continues, and its result becomes ``latest``.
        """
        return await self._wait_for_list(self._request(may_follow=True), timeout_seconds)

    async def live_with_capacity(self, *, timeout_seconds: float) -> Observation:
        """Read the capacity, because other plugins' devices may have changed, and then call ``live``."""
        await self._read_allocatable()
        return await self.live(timeout_seconds=timeout_seconds)

    def begin_live(self) -> LiveList:
        """Request a List as ``live`` does, and return a function that waits for it.

        The caller can do other work while the kubelet prepares its response. This is for the kubelet's calls
        in an admission, so it does not wait for a followed capacity: only the gate's verdicts need that.
        """
        return partial(self._wait_for_list, self._request(may_follow=False))

    async def _wait_for_list(
        self, task: asyncio.Task[Observation | PeerError], timeout_seconds: float
    ) -> Observation:
        if not await ends_within(task, timeout_seconds):
            raise PeerError(f"no List within {timeout_seconds} s", code="DEADLINE_EXCEEDED")
        if task.cancelled():
            raise PeerError("the poller has stopped", code="CANCELLED")
        result = task.result()
        if isinstance(result, PeerError):
            raise PeerError(str(result), code=result.code) from result
        return result

    async def live_allocatable(self, *, timeout_seconds: float) -> Allocatable:
        try:
            async with patient_timeout(timeout_seconds):
                await self._wait_for_token()
                # gRPC's timeout runs on the wall clock, so it must also cover the waits for a CPU.
                return await self._source.allocatable(timeout_seconds=timeout_seconds + MAX_UNCOUNTED_SECONDS)
        except TimeoutError:
            what = f"no GetAllocatableResources within {timeout_seconds} s"
            raise PeerError(what, code="DEADLINE_EXCEEDED") from None

    async def run(self) -> None:
        times = self._times
        backoff = Backoff(
            first_seconds=times.first_retry_seconds, longest_seconds=times.longest_retry_seconds
        )
        try:
            while True:
                self._wake.clear()
                task = self._request(may_follow=True)
                await asyncio.wait({task})
                if isinstance(task.result(), PeerError):
                    await until_set(self._wake, backoff.pause())
                    continue
                backoff.reset()
                if self._allocatable_due():
                    await self._read_allocatable()
                await self._wait_for_next_poll()
        finally:
            await end_tasks(self._tasks)

    def _request(self, *, may_follow: bool) -> asyncio.Task[Observation | PeerError]:
        """Return the List that is still queued, or queue a new one."""
        if self._unsent is None or self._unsent.done():
            # A task clears ``_unsent`` when it sends its List. So a finished task in ``_unsent`` must have
            # been cancelled, perhaps before it began to run.
            self._unsent = task = asyncio.create_task(self._list_when_allowed())
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
            self._unsent_may_follow = False
        self._unsent_may_follow |= may_follow
        return self._unsent

    async def _list_when_allowed(self) -> Observation | PeerError:
        await self._call_finished.until(lambda: self._in_flight < self._times.in_flight or None)
        await self._wait_for_token()
        self._unsent = None
        self._in_flight += 1
        try:
            observation = await self._observe(may_follow=self._unsent_may_follow)
        except PeerError as error:
            self._failing = True
            return error
        finally:
            self._in_flight -= 1
            self._call_finished.notify()
        if self._failing:
            # The kubelet may have restarted, with other reserved CPUs and other plugins.
            self._failing = False
            self.refresh_allocatable()
        return observation

    async def _observe(self, *, may_follow: bool) -> Observation:
        taken_at_seconds = self._clock()
        listing = self._source.list(timeout_seconds=self._times.call_timeout_seconds)
        first = self._allocatable is None and not self._first_allocatable_failed
        if first or (may_follow and self._reads_allocatable_with_list()):
            pods, refreshed = await asyncio.gather(listing, self._read_allocatable(), return_exceptions=True)
            if isinstance(pods, BaseException):
                raise pods
            if isinstance(refreshed, BaseException):
                raise refreshed
            self._first_allocatable_failed = self._allocatable is None
        else:
            pods = await listing
        observation = Observation(pods, self._allocatable or Allocatable(), taken_at_seconds)
        self._publish(observation)
        return observation

    async def _read_allocatable(self) -> None:
        """Read the capacity. After a failure, keep the previous one, and try again after the next poll."""
        self._allocatable_requested_seconds = self._clock()
        self._allocatable_stale = False
        await self._wait_for_token()
        try:
            allocatable = await self._source.allocatable(timeout_seconds=self._times.call_timeout_seconds)
        except PeerError as error:
            self._allocatable_stale = True
            self.excess = str(error) if error.code == TOO_LARGE else self.excess
            return
        self.excess = ""
        if allocatable != self._allocatable:
            self._allocatable = allocatable
            if self.latest is not None:
                self._publish(replace(self.latest, allocatable=allocatable))

    def _reads_allocatable_with_list(self) -> bool:
        requested_at = self._allocatable_requested_seconds
        least = self._times.followed_interval_seconds
        return self._followed and (requested_at is None or self._clock() - requested_at >= least)

    def _allocatable_due(self) -> bool:
        requested_at = self._allocatable_requested_seconds
        interval = self._times.allocatable_interval_seconds
        if self._allocatable_stale or requested_at is None or self._clock() - requested_at >= interval:
            return True
        return self.latest is not None and _lists_unknown_device(self.latest)

    def _publish(self, observation: Observation) -> None:
        if self.latest is None or observation.taken_at_seconds >= self.latest.taken_at_seconds:
            self.latest = observation
            self._on_observation(observation)

    async def _wait_for_token(self) -> None:
        while seconds := self._bucket.take(self._clock()):  # noqa: ASYNC110 - this waits for time to pass
            await asyncio.sleep(seconds)

    async def _wait_for_next_poll(self) -> None:
        """Wait until the newest observation is one interval old, or until a refresh is requested."""
        while self.latest is not None and not self._wake.is_set():
            age_seconds = self._clock() - self.latest.taken_at_seconds
            if age_seconds >= self._times.interval_seconds:
                return
            await until_set(self._wake, self._times.interval_seconds - age_seconds)


def _lists_unknown_device(seen: Observation) -> bool:
    """Return whether a pod holds a device that the capacity lacks.

    Either the device is unhealthy, or its plugin has registered since the capacity was read.
    """
    held = ids_by_resource(block for pod in seen.pods for one in pod.containers for block in one.devices)
    known = ids_by_resource(block for block in seen.allocatable.devices if block.resource in held)
    return any(not ids <= known.get(resource, set()) for resource, ids in held.items())
