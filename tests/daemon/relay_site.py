"""A daemon with a relay, and fake vendor plugins (``personas``) that register with the relay."""

import asyncio
import json
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from daemon_site import Served, Site, until
from in_memory import short_folder
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api.deviceplugin_pb2_grpc import RegistrationStub
from numaplace.adapters.kubelet.channel import open_channel
from numaplace.core.model.names import ResourceName
from numaplace.daemon.features.relay.times import RelayTimes
from personas import Persona, Vendor

SPREAD = (0, 0, 0, 0, 1, 1, 1, 1)
QUICK = RelayTimes(grace=0.3, stable=0.3, slow=0.1, empty_first=0.2, longest_retry=0.2)
"""Short timeouts, for tests that wait for one to expire."""
SILENT_SECONDS = 1.0
"""A short ``RelayTimes.silent``, only for tests of a hanging plugin.

On a busy machine, a working plugin can exceed it too.
"""


@dataclass
class RelaySite:
    """A ``Site`` with the relay's directory, which is below ``folder``, and the test's vendor plugins."""

    site: Site
    folder: Path
    stack: AsyncExitStack
    served: Served | None = None
    personas: list[Persona] = field(default_factory=list)

    @property
    def directory(self) -> Path:
        return self.folder / "device-plugins"

    async def vendor(
        self, vendor: Vendor, nodes: Sequence[int] = SPREAD, *, registry: bool = False, **more: Any
    ) -> Persona:
        """Start a fake vendor plugin. The daemon need not be running yet."""
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        watched = self.folder / "plugins_registry" if registry else None
        devices = more.pop("devices", vendor.devices(tuple(nodes)))
        persona = Persona(vendor, self.directory, devices, registry=watched, **more)
        self.personas.append(await self.stack.enter_async_context(persona))
        for device in devices:
            self.site.truth[device.id] = device.nodes[0] if device.nodes else -1
        return persona

    @asynccontextmanager
    async def serving(
        self, *vendors: Vendor, accept: Sequence[str] = (), more: Sequence[Any] = (), **changes: Any
    ) -> AsyncIterator[Served]:
        """Run the daemon with a relayed resource for each of the vendors."""
        resources = [{"name": one.resource, "relay": {}} for one in vendors]
        changes.setdefault("resources", [*resources, *more])
        relay = {"directory": str(self.directory), "accept": list(accept)}
        async with self.site.serving(wait=False, relay=relay, **changes) as self.served:
            yield self.served

    async def at_kubelet(self, resource: str, count: int = len(SPREAD)) -> None:
        await self.site.kubelet.wait_registered(ResourceName(resource), count=count, timeout_seconds=30.0)

    def allocatable(self, resource: str) -> int:
        return len(self.site.kubelet.allocatable(ResourceName(resource)))

    async def page(self) -> dict[str, Any]:
        assert self.served is not None
        status, text = await self.served.page("/relay")
        assert status == 200, text
        return json.loads(text)

    async def register(self, *requests: dict[str, Any], **request: Any) -> None:
        """Call Register without running a device plugin. Several ``requests`` share one connection."""
        channel = open_channel(self.directory / "kubelet.sock")
        try:
            for one in requests or (request,):
                await RegistrationStub(channel).Register(
                    pb.RegisterRequest(**{"version": "v1beta1", "endpoint": "x.sock", **one}), timeout=20
                )
        finally:
            await channel.close()

    async def listening(self) -> None:
        await until(lambda: (self.directory / "kubelet.sock").is_socket())


@asynccontextmanager
async def relay_site(site: Site) -> AsyncIterator[RelaySite]:
    with short_folder() as folder:
        async with AsyncExitStack() as stack:
            yield RelaySite(site, folder, stack)


async def soon(condition: Any, what: str = "the condition") -> Any:
    return await until(condition, what)


async def settled() -> None:
    """Yield to the event loop a few times, so that ready tasks run."""
    for _ in range(5):
        await asyncio.sleep(0)
