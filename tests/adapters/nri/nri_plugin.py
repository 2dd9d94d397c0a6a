"""An NRI plugin and an observer that record their calls. The plugin returns preset responses."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from unittest.mock import AsyncMock

from numaplace.adapters.nri.connection import serve
from numaplace.adapters.nri.plugin import Identity, Plugin
from numaplace.adapters.nri.values import Container, Created, Pod, Resources, Runtime, Update
from numaplace.util.pacing import Backoff

IDENTITY = Identity("numaplace", "95")


class NotingPlugin(Plugin):
    """Records each call in ``calls``, and responds with ``created`` or ``updates``.

    Calls named in ``hangs`` never return, and those in ``breaks`` raise an exception.
    """

    def __init__(self) -> None:
        self.calls: list[tuple[str, str]] = []
        self.listed: tuple[Sequence[Pod], Sequence[Container]] = ((), ())
        self.created = Created()
        self.updates: Sequence[Update] = ()
        self.hangs: set[str] = set()
        self.breaks: set[str] = set()

    async def synchronize(
        self, runtime: Runtime, pods: Sequence[Pod], containers: Sequence[Container]
    ) -> Sequence[Update]:
        self.listed = (pods, containers)
        await self._note("synchronize", str(len(containers)))
        return self.updates

    async def create_container(self, pod: Pod, container: Container) -> Created:
        await self._note("create", f"{pod.name}/{container.name}")
        return self.created

    async def update_container(
        self, pod: Pod, container: Container, requested: Resources
    ) -> Sequence[Update]:
        await self._note("update", f"{container.name} {requested.cpu_shares}")
        return self.updates

    async def stop_container(self, pod: Pod, container: Container) -> Sequence[Update]:
        await self._note("stop", container.name)
        return self.updates

    async def remove_container(self, pod: Pod, container: Container) -> None:
        await self._note("remove", container.name)

    async def remove_pod(self, pod: Pod) -> None:
        await self._note("remove pod", pod.name)

    async def _note(self, call: str, subject: str) -> None:
        self.calls.append((call, subject))
        if call in self.breaks:
            raise RuntimeError(call)
        if call in self.hangs:
            await asyncio.Event().wait()


class NotingObserver:
    def __init__(self) -> None:
        self.runtimes: list[Runtime] = []
        self.reasons: list[str] = []
        self.outcomes: list[tuple[str, str]] = []
        self.errors: list[str] = []

    def connecting(self) -> None:
        pass

    def listing(self) -> None:
        pass

    def connected(self, runtime: Runtime) -> None:
        self.runtimes.append(runtime)

    def connecting_again(self, containers: int) -> None:
        pass

    def disconnected(self, reason: str) -> None:
        self.reasons.append(reason)

    def answered(self, method: str, outcome: str, seconds: float) -> None:
        self.outcomes.append((method, outcome))

    def failed(self, method: str, error: Exception) -> None:
        self.errors.append(f"{method}: {error}")


@asynccontextmanager
async def connected(
    socket: Path, plugin: NotingPlugin, *, pauses: Backoff | None = None
) -> AsyncIterator[NotingObserver]:
    """Keep the plugin connected to the runtime, by default with short pauses between attempts."""
    observer = NotingObserver()
    pauses = pauses or Backoff(first_seconds=0.01, longest_seconds=0.05)
    task = asyncio.create_task(
        serve(socket, plugin, IDENTITY, observer=observer, pauses=pauses, until_harmless=AsyncMock())
    )
    try:
        yield observer
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
