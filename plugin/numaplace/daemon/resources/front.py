"""The parts that the attached relay shares with a resource's registration and with the node."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.kubelet.attach_records import AttachRecord
from numaplace.adapters.kubelet.constants import FALLS_BACK_FROM_MINOR
from numaplace.adapters.kubelet.podresources.poller import Poller
from numaplace.adapters.kubelet.signals import Signal
from numaplace.adapters.kubelet.sockets import SocketIdentity
from numaplace.adapters.kubelet.versions import minor_number
from numaplace.core.attaching import Cause


@dataclass(frozen=True, slots=True)
class KubeletFacts:
    """``version`` is that of the running kubelet, or empty. ``aligns``: it has an aligning policy."""

    poller: Poller
    version: Callable[[], str]
    aligns: Callable[[], bool]
    pod_resources_socket: Path

    @property
    def falls_back(self) -> bool:
        """Whether the kubelet is known to return to a plugin when a newer endpoint disconnects."""
        return minor_number(self.version()) >= FALLS_BACK_FROM_MINOR


class Front:
    """One registration in front of a plugin that serves this ``kubelet``. It is never renewed.

    ``ended`` says why it must leave; ``at_once``: without waiting for a pause, because all calls fail.
    ``refusal`` says why the registration has failed. ``record`` is for a kubelet that does not return to
    the plugin by itself.
    """

    def __init__(self, kubelet: SocketIdentity) -> None:
        self.kubelet = kubelet
        self.record: AttachRecord | None = None
        self.changed = Signal()
        self.ended = self.refusal = ""
        self.at_once = self.in_use = self.bypassed = False
        self._ignored: int | None = None
        self._causes: asyncio.Queue[Cause] = asyncio.Queue()

    def end(self, reason: str, *, cause: Cause = Cause.LEAVE, at_once: bool = False) -> None:
        if not self.ended:
            self.ended = reason
            self._causes.put_nowait(cause)
        self.at_once = self.at_once or at_once
        self.changed.notify()

    def yield_to_second_plugin(self) -> None:
        self._causes.put_nowait(Cause.SECOND_PLUGIN)

    async def next_cause(self) -> Cause:
        return await self._causes.get()

    @contextmanager
    def used(self) -> Iterator[None]:
        """Keep the connection to the plugin open while the kubelet may call."""
        self.in_use = True
        try:
            yield
        finally:
            self.in_use = False
            self.changed.notify()

    def listed(self, unasked: int) -> None:
        """Take ``NodeState.unasked``. The first List has the pods from before the registration."""
        self._ignored = unasked if self._ignored is None else min(self._ignored, unasked)
        self.bypassed = unasked > self._ignored
