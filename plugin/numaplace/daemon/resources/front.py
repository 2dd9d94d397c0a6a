"""The state of a registration *in front of* a vendor plugin.

The kubelet calls the endpoint that registered last for a resource. So when numaplace registers a resource
that a vendor plugin already serves, it gets the kubelet's calls, and forwards them to the plugin. The plugin
keeps its ListAndWatch stream, and numaplace sends no device list. This is called *attaching*, and one such
registration is a *front*. The front *leaves* when numaplace disconnects, so that the kubelet calls the plugin
again.

``daemon.features.relay.attach`` creates and ends each ``Front``, and ``running`` registers it.
"""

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
    """The facts about the running kubelet that attaching depends on.

    ``version`` returns an empty string while the version is unknown. ``aligns`` returns whether the kubelet
    has a Topology Manager policy that aligns resources.
    """

    poller: Poller
    version: Callable[[], str]
    aligns: Callable[[], bool]
    pod_resources_socket: Path

    @property
    def falls_back(self) -> bool:
        """Whether the kubelet is known to call the vendor plugin again after numaplace disconnects."""
        return minor_number(self.version()) >= FALLS_BACK_FROM_MINOR


class Front:
    """One registration in front of a vendor plugin. ``kubelet`` identifies the kubelet process that gets it.

    A front is registered only once: attaching again creates a new one.

    - ``ended`` is the reason why the front must leave, or empty.
    - ``at_once`` is set if all calls to the plugin fail. The front then leaves without waiting for a pause
      between admissions.
    - ``expects_calls`` is set if the kubelet may have just returned to the front from another endpoint.
    - ``refusal`` is the reason why the registration failed, or empty.
    - ``bypassed`` is true if a pod got devices without an Allocate call to numaplace.
    - ``record`` is set only for a kubelet before 1.37, which does not switch back to the plugin by itself.
      The record describes the node just before numaplace attached. It is needed to hand the resource back to
      the plugin (``core.attaching``).
    """

    def __init__(self, kubelet: SocketIdentity) -> None:
        self.kubelet = kubelet
        self.record: AttachRecord | None = None
        self.changed = Signal()
        self.ended = self.refusal = ""
        self.at_once = self.expects_calls = self.in_use = self.bypassed = False
        self._ignored: int | None = None
        self._causes: asyncio.Queue[Cause] = asyncio.Queue()

    def end(self, reason: str, *, cause: Cause = Cause.LEAVE, at_once: bool = False) -> None:
        """Request that the front leaves. Only the first reason and cause are kept."""
        if not self.ended:
            self.ended = reason
            self._causes.put_nowait(cause)
        self.at_once = self.at_once or at_once
        self.changed.notify()

    def yield_to_second_plugin(self) -> None:
        """Report that another plugin may have registered the resource. The front stays registered."""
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

    def listed(self, bypass_count: int) -> None:
        """Update ``bypassed`` after a PodResources List.

        ``bypass_count`` counts the List responses in which pods gained devices without a call to numaplace
        (``NodeState.bypass_counts``). The count at the first List is ignored, because it covers pods from
        before the registration.
        """
        self._ignored = bypass_count if self._ignored is None else min(self._ignored, bypass_count)
        self.bypassed = bypass_count > self._ignored
