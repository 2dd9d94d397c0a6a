"""Helpers for the API client's tests: pods as JSON, fake credentials, and a raw TCP server."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from typing import Any

from numaplace.adapters.apiserver import library
from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.credentials import Credentials
from numaplace.adapters.apiserver.responses import Limits

NODE = "worker-1"


def pod_json(
    name: str,
    limits: Mapping[str, str] | None = None,
    *,
    node: str = NODE,
    uid: str = "",
    phase: str = "Pending",
    **spec: Any,
) -> dict[str, Any]:
    containers = [{"name": "main", "image": "x", "resources": {"limits": dict(limits or {})}}]
    return {
        "kind": "Pod",
        "metadata": {
            "namespace": "default",
            "name": name,
            "uid": uid or f"uid-{name}",
            "managedFields": [{}],
        },
        "spec": {"nodeName": node, "containers": containers, **spec},
        "status": {"phase": phase},
    }


class FakeCredentials(Credentials):
    """Plain HTTP, with a token."""

    source = "test"

    def __init__(self, url: str) -> None:
        self.server = url

    def _load(self) -> Any:
        return library.Configuration(self.server, api_key={library.TOKEN: "Bearer secret"})


Connected = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


@asynccontextmanager
async def raw_server(connected: Connected) -> AsyncIterator[str]:
    """Yield the URL of a server that passes each connection to ``connected``, and then closes it."""

    handlers = set()

    async def served(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        handlers.add(asyncio.current_task())
        try:
            await connected(reader, writer)
        except ConnectionError, asyncio.IncompleteReadError, asyncio.CancelledError:
            pass
        finally:
            writer.transport.abort()

    async with await asyncio.start_server(served, "127.0.0.1", 0) as server:
        try:
            yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        finally:
            # A closing server waits for its connections.
            for handler in handlers:
                handler.cancel()


async def read_request(reader: asyncio.StreamReader) -> tuple[str, bytes]:
    """Return (method, body) of the next request."""
    head = (await reader.readuntil(b"\r\n\r\n")).decode()
    lengths = [line for line in head.splitlines() if line.lower().startswith("content-length:")]
    size = int(lengths[0].partition(":")[2]) if lengths else 0
    return head.partition(" ")[0], await reader.readexactly(size)


@contextmanager
def client_of(url: str, limits: Limits | None = None) -> Iterator[ApiClient]:
    """Yield a client, and close its pooled connections afterwards."""
    client = ApiClient(FakeCredentials(url), user_agent="numaplace/test", limits=limits)
    try:
        yield client
    finally:
        client.close()
