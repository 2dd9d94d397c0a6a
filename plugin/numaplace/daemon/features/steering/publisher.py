"""Publishes a withheld set on all resources, and confirms that the kubelet has applied it.

A list that ListAndWatch has sent is not yet in use. The kubelet applies a resource's lists in order, and
writes a checkpoint after each (``genericDeviceUpdateCallback``). After several lists in a short time it can
be behind, so the publisher then calls GetAllocatableResources, which shows the topology that the kubelet has.

That call would add a third to each admission of a burst. From GetPreferredAllocation until the response to
Allocate, only a device list makes the kubelet write a checkpoint, so a new checkpoint is the receipt for a
single list. Another plugin's list in the same milliseconds gives an early receipt; a pod that is misplaced by
that ends the burst's plans.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress

from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.prediction.predict import NOTHING_WITHHELD, Withheld
from numaplace.core.steering.published_topology import first_step
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.metrics.labels import SteeringFailure
from numaplace.util.errors import PeerError
from numaplace.util.patience import Stopwatch

LISTS_WITHOUT_QUESTION = 1

UNDELIVERED = "the kubelet did not accept a device list in time"


class NoSetError(Exception):
    """No withheld set could be computed or delivered. ``reason`` is the label of the failure's metric."""

    def __init__(self, reason: SteeringFailure, what: str) -> None:
        super().__init__(what)
        self.reason = reason


class Publisher:
    """The only writer of published topology. A newer change supersedes an older one that still waits."""

    def __init__(self, context: SteeringContext) -> None:
        self._context = context
        self._times = context.times
        self._clock = context.clock
        self._changes = 0
        self._settling = asyncio.Lock()
        self._ended: dict[ResourceName, float] = {}
        self._used: dict[ResourceName, frozenset[DeviceId]] = {}
        self._sent_at: tuple[float, ...] = ()
        self._receipts: dict[float, Callable[[], Awaitable[object]]] = {}
        self.withheld: Withheld = NOTHING_WITHHELD

    def expose_all(self) -> None:
        """Withhold nothing, at once; the lists are on their way when this returns, not yet delivered."""
        self._changes += 1
        self._publish(NOTHING_WITHHELD)

    def devices_changed(self) -> None:
        self._sent_at = (*self._recent(), self._clock())

    async def change(
        self,
        following: Withheld,
        *,
        freed_too: bool = True,
        least_seconds: float = 0.0,
    ) -> bool:
        """Change to another set; False if the kubelet has not taken over a list in time.

        It has ``least_seconds`` for each, or more: at rest no admission waits for that.

        Not ``freed_too``: devices that have become free since the last list show their topology still, for a
        container that has been given their NUMA node may be about to get them.

        If several resources change, what becomes exposed goes first; the rest follows when the kubelet has
        taken that over. One list changes all of one resource at once.
        """
        self._changes += 1
        mine = self._changes
        if freed_too:
            self._used = {}
        first = first_step(self.withheld, following)
        names = self.withheld.keys() | following.keys()
        several = sum(self.withheld.get(one) != following.get(one) for one in names) > 1
        if several and first not in (self.withheld, following):
            self._publish(first)
            arrived = await self._arrived(least_seconds, ask_anyway=True)
            if mine != self._changes:
                return True
            if not arrived:
                return False
        self._publish(following)
        return await self._arrived(least_seconds, ask_anyway=False) or mine != self._changes

    async def switch(self, following: Withheld, seconds: float, *, in_allocate: bool = False) -> bool:
        """Change all resources at once, between two decisions; False if the kubelet does not confirm it."""
        if following == self.withheld and not self._recent():
            return True
        self.send(following, chosen={}, in_call=in_allocate)
        mine, recent = self._changes, self._recent()
        if in_allocate and len(recent) == 1 and (receipt := self._receipts.get(recent[0])):
            with suppress(TimeoutError):
                async with asyncio.timeout(self._times.receipt_seconds):
                    await receipt()
                self._sent_at = tuple(one for one in self._sent_at if one not in recent)
                recent = ()
        return await self._arrived(seconds, ask_anyway=True, sent=recent) or mine != self._changes

    def send(
        self, following: Withheld, *, chosen: Mapping[ResourceName, frozenset[DeviceId]], in_call: bool
    ) -> None:
        """Begin a ``switch``. The ``chosen`` devices keep their topology. ``in_call``: the kubelet waits."""
        self._changes += 1
        self._used, earlier = dict(chosen), self._recent()
        # Any pod may end during the turn, and its devices would draw the planned pod to a withheld NUMA node.
        # A restarted kubelet needs their topology, which returns when its predecessor's stream ends.
        self._publish(following, recorded_too=True)
        sent, next_checkpoint = self._recent(), self._context.next_checkpoint
        if in_call and not earlier and len(sent) == 1 and next_checkpoint is not None:
            self._receipts = {sent[0]: next_checkpoint()}

    async def settled(self, seconds: float) -> None:
        """If nothing is withheld, wait at most so long until the kubelet has true topology."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds), self._settling:
                if not self.withheld:
                    await self._arrived(seconds, ask_anyway=True)

    def lately_withheld(self, resources: Collection[ResourceName]) -> bool:
        since = self._clock() - self._times.blame_seconds
        return any(one in self.withheld or self._ended.get(one, since) > since for one in resources)

    def _publish(self, withheld: Withheld, *, recorded_too: bool = False) -> None:
        for resource in self.withheld.keys() - withheld.keys():
            self._ended[resource] = self._clock()
        self.withheld = withheld
        for resource, published in self._context.resources().items():
            mask = withheld.get(resource, 0)
            used: frozenset[DeviceId] = frozenset()
            if mask:
                recorded = self._context.recorded(resource) if recorded_too else ()
                used = self._context.in_use(resource).difference(recorded).union(self._used.get(resource, ()))
            self._used[resource] = used
            if published.publish(mask, in_use=used):
                self._context.report.list_sent(resource)
                self.devices_changed()

    async def _arrived(self, least_seconds: float, *, ask_anyway: bool, sent: Collection[float] = ()) -> bool:
        """Return once the kubelet has all lists, as far as that has to be asked; False if it does not.

        Lists that are recent now, and those of the times ``sent``, stay recent during this call: a starved
        daemon writes a list long after it has published it.
        """
        resources, recent = tuple(self._context.resources().values()), sent or self._recent()
        seconds = max(self._times.delivery_seconds, least_seconds)
        with Stopwatch() as waited:
            # The lists leave at the same time, so waiting for each in turn takes no longer.
            for one in resources:
                if not await one.delivered(seconds - waited.seconds):
                    return False
        recent = (*recent, *(one for one in self._recent() if one not in recent))
        if not recent or (len(recent) <= LISTS_WITHOUT_QUESTION and not ask_anyway):
            return True
        seconds = max(self._times.confirm_seconds, least_seconds)
        with suppress(PeerError), Stopwatch() as waited:
            # The calls are paced where they are made.
            while (left := seconds - waited.seconds) > 0:
                allocatable = await self._context.lists.live_allocatable(timeout_seconds=left)
                if all(one.shown_by(allocatable) for one in resources):
                    self._sent_at = tuple(one for one in self._sent_at if one not in recent)
                    return True
        return False

    def _recent(self) -> tuple[float, ...]:
        since = self._clock() - self._times.recent_seconds
        return tuple(one for one in self._sent_at if one >= since)
