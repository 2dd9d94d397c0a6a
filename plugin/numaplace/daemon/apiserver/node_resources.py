"""Reads the extended resources in the Node's status, for explaining why a pod is rejected.

A controller can write such a resource into the status at any time, without a device plugin. For example,
KubeVirt's bridge-marker adds ``bridge.network.kubevirt.io/br1``, which PodResources never shows. An
explanation must not report such a resource as missing. The daemon has no permission to watch Nodes, and
polling would load the API server for nothing. So the daemon reads its Node just before it explains why a pod
is rejected.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from contextlib import suppress

from numaplace.core.model.names import Amounts, ResourceName
from numaplace.core.model.podresources import Allocatable
from numaplace.util.errors import PeerError

FRESH_SECONDS = 2.0
"""The amounts count as fresh for this long, so that a burst of explanations shares one request."""
WAIT_SECONDS = 1.0
"""A caller waits at most this long for the request, and then continues with the previous amounts."""
REQUEST_SECONDS = 10.0


class NodeResources:
    """Caches the allocatable amounts of the Node's extended resources that no device plugin serves.

    ``fetch`` returns the allocatable amounts, or raises ``PeerError``. ``clock`` is monotonic.
    """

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
        """Record the resources that device plugins serve, and exclude them from ``amounts`` permanently.

        After a plugin exits, the Node's status keeps its amount for up to 10 seconds. The kubelet rejects the
        pods that are scheduled in that time, and their explanation must name the missing device as the cause.
        """
        if allocatable is not self._allocatable:
            self._allocatable = allocatable
            self._of_plugins.update(block.resource for block in allocatable.devices)

    async def refresh(self, within_seconds: float = math.inf) -> None:
        """Update ``amounts`` unless they are fresh.

        If the request is too slow, it continues in the background, and the next caller gets its result.
        """
        now = self._clock()
        if self._request is None or (self._request.done() and now >= self._requested_at + FRESH_SECONDS):
            self._request, self._requested_at = asyncio.create_task(self._read()), now
        if not self._request.done():
            seconds = min(within_seconds, self._requested_at + WAIT_SECONDS - now)
            await asyncio.wait([self._request], timeout=seconds)

    async def _read(self) -> None:
        # Errors are not logged here, because the watch of the pods already logs failures of the API server.
        with suppress(PeerError, TimeoutError):
            async with asyncio.timeout(REQUEST_SECONDS):
                self._amounts = await self._fetch()

    def close(self) -> None:
        if self._request is not None:
            self._request.cancel()
