"""Knows the extended resources in the Node's status, so that explanations do not call them missing.

A controller can write such a resource there at any time, without a device plugin. For example, KubeVirt's
bridge-marker adds ``bridge.network.kubevirt.io/br1``, which PodResources never shows. The daemon may not
watch Nodes, and polling would load the API server for nothing, so it reads its Node before an explanation.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable
from contextlib import suppress

from numaplace.core.model.names import Amounts, ResourceName
from numaplace.core.model.podresources import Allocatable
from numaplace.util.errors import PeerError

FRESH_SECONDS = 2.0
"""A burst of explanations shares one request."""
WAIT_SECONDS = 1.0
"""After this time, callers go on with the previous amounts."""
REQUEST_SECONDS = 10.0


class NodeResources:
    """``fetch`` returns the allocatable amounts, or raises ``PeerError``. ``clock`` is monotonic."""

    def __init__(self, fetch: Callable[[], Awaitable[Amounts]], clock: Callable[[], float]) -> None:
        self._fetch = fetch
        self._clock = clock
        self._request: asyncio.Task[None] | None = None
        self._requested_at = -math.inf
        self._amounts: Amounts = {}
        self._allocatable = Allocatable()
        self._of_plugins: set[ResourceName] = set()

    @property
    def amounts(self) -> Amounts:
        return {name: amount for name, amount in self._amounts.items() if name not in self._of_plugins}

    def listed(self, allocatable: Allocatable) -> None:
        """Exclude the resources of device plugins for good.

        After a plugin's exit, the Node keeps its amount for up to 10 seconds. The kubelet rejects the pods
        that are scheduled meanwhile, and their cause is the missing device.
        """
        if allocatable is not self._allocatable:
            self._allocatable = allocatable
            self._of_plugins.update(block.resource for block in allocatable.devices)

    async def refresh(self, within_seconds: float = math.inf) -> None:
        """Update ``amounts`` unless they are fresh. A slow request goes on, for the next caller."""
        now = self._clock()
        if self._request is None or (self._request.done() and now >= self._requested_at + FRESH_SECONDS):
            self._request, self._requested_at = asyncio.create_task(self._read()), now
        if not self._request.done():
            seconds = min(within_seconds, self._requested_at + WAIT_SECONDS - now)
            await asyncio.wait([self._request], timeout=seconds)

    async def _read(self) -> None:
        # The watch of the pods already reports an API server that fails.
        with suppress(PeerError, TimeoutError):
            async with asyncio.timeout(REQUEST_SECONDS):
                self._amounts = await self._fetch()

    def close(self) -> None:
        if self._request is not None:
            self._request.cancel()
