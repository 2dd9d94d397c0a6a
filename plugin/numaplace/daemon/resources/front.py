"""The parts that the attached relay shares with a resource's registration and with the node."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from numaplace.adapters.kubelet.hand_back import HandBack
from numaplace.adapters.kubelet.podresources.poller import Poller
from numaplace.adapters.kubelet.signals import Signal
from numaplace.adapters.kubelet.sockets import SocketIdentity


@dataclass(frozen=True, slots=True)
class KubeletFacts:
    """``version`` is that of the running kubelet, or empty. ``aligns``: it has an aligning policy."""

    poller: Poller
    version: Callable[[], str]
    aligns: Callable[[], bool]


class Front:
    """One registration in front of a plugin that serves this ``kubelet``. It is never renewed.

    ``ended`` says why it must leave; ``at_once``: without waiting for a pause, because all calls fail.
    ``refusal`` says why the registration has failed. Without ``hand_back``, the kubelet has to return
    to the plugin by itself.
    """

    def __init__(self, kubelet: SocketIdentity) -> None:
        self.kubelet = kubelet
        self.hand_back: HandBack | None = None
        self.changed = Signal()
        self.ended = self.refusal = ""
        self.at_once = self.in_use = self.bypassed = False
        self._ignored: int | None = None

    def end(self, reason: str, *, at_once: bool = False) -> None:
        self.ended = self.ended or reason
        self.at_once = self.at_once or at_once
        self.changed.notify()

    def end_without_handing_back(self, reason: str) -> None:
        """Leave a plugin that no longer serves the kubelet, although its socket may still respond."""
        if self.hand_back is not None and not self.ended:
            self.hand_back.due = False
        self.end(reason)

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
