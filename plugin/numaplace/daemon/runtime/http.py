"""``/metrics``, ``/healthz``, ``/readyz``, and pages of JSON, on the event loop.

Whoever reaches the port may call. So there are limits for the connections (``listener``), for the size and
time of a request, and for the share of time in which pages are rendered (``rendering``).
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, NamedTuple

import h11

from numaplace.api.codec import encode
from numaplace.daemon.runtime.listener import Listener, listen_on
from numaplace.daemon.runtime.rendering import Rendering
from numaplace.threads import in_thread

MAX_HEAD_BYTES: Final = 8 * 1024
EXCHANGE_SECONDS: Final = 10.0
"""For a request and its response together."""

_READ_BYTES = 4096


@dataclass(frozen=True, slots=True)
class Pages:
    """What is served.

    ``refresh`` (before each rendering of ``metrics``) and ``ready`` run on the event loop, whose state they
    read; ``metrics`` runs in a thread. ``ready`` returns whether the daemon is ready, and what is missing.
    ``documents`` are pages by path, for clients on this machine or in this pod, for they may name pods and
    devices: each takes what it needs on the event loop, and returns what makes JSON values of it in a
    thread. ``for_peers`` are those that clients elsewhere may have as well, if ``is_peer`` says so of their
    address. ``failed`` gets the exceptions of all these, on the event loop.
    """

    refresh: Callable[[], None]
    metrics: Callable[[], tuple[bytes, str]]
    ready: Callable[[], tuple[bool, str]]
    failed: Callable[[Exception], None]
    documents: Mapping[str, Callable[[], Callable[[], object]]] = field(default_factory=dict)
    for_peers: Collection[str] = ()
    is_peer: Callable[[str], Awaitable[bool]] | None = None


class _Page(NamedTuple):
    status: int
    body: bytes
    content_type: str = "text/plain; charset=utf-8"


@asynccontextmanager
async def serve_http(
    listen: tuple[str, int], pages: Pages, *, exchange_seconds: float = EXCHANGE_SECONDS
) -> AsyncIterator[int]:
    """Serve on (host, port) while the context is open; yield the port.

    An empty host is every address. ``InputError`` if the address cannot be had.
    """
    server = HttpServer(listen_on(*listen), pages, exchange_seconds=exchange_seconds)
    try:
        yield server.port
    finally:
        await server.close()


class HttpServer:
    """Serves on a listening socket, which it owns, until ``close``; made on the event loop."""

    def __init__(
        self, listening: socket.socket, pages: Pages, *, exchange_seconds: float = EXCHANGE_SECONDS
    ) -> None:
        self._site = _Site(pages, exchange_seconds)
        self._listener = Listener(listening, self._site.serve)

    @property
    def port(self) -> int:
        return self._listener.port

    def duplicate(self) -> socket.socket:
        """Return the listening socket for a successor."""
        return self._listener.duplicate()

    async def close(self) -> None:
        """Answer no more; again, it does nothing."""
        await self._listener.close()
        self._site.close()


class _Site:
    """Routes requests to pages."""

    def __init__(self, pages: Pages, exchange_seconds: float) -> None:
        self._pages = pages
        self._exchange_seconds = exchange_seconds
        self._rendered = {"/metrics": Rendering(self._safely(self._metrics))}
        for path, look in pages.documents.items():
            self._rendered[path] = Rendering(self._safely(_document(look)))

    def close(self) -> None:
        for page in self._rendered.values():
            page.close()

    async def serve(self, client: socket.socket, address: str) -> None:
        """Answer one request. A client that goes away, or is too slow, is not logged."""
        with suppress(OSError):
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            own = client.getsockname()[0]
            async with asyncio.timeout(self._exchange_seconds):
                http = h11.Connection(h11.SERVER, max_incomplete_event_size=MAX_HEAD_BYTES)
                try:
                    request = await _request(client, http)
                except h11.RemoteProtocolError as error:
                    page = _Page(error.error_status_hint, b"this is not a valid request\n")
                else:
                    if request is None:
                        return
                    page = await self._page(request, address, own=own)
                await _answer(client, http, page)

    async def _page(self, request: h11.Request, address: str, *, own: str) -> _Page:
        path = request.target.partition(b"?")[0].decode("latin-1")
        if request.method != b"GET":
            return _Page(405, b"GET only\n")
        if path in self._pages.documents and not await may_read(self._pages, path, client=address, own=own):
            return _Page(403, b"for this machine only\n")
        if page := self._rendered.get(path):
            return await page.next()
        match path:
            case "/healthz":
                return _Page(200, b"ok\n")
            case "/readyz":
                return await self._safely(self._ready)()
            case _:
                known = ", ".join(("/healthz", "/readyz", *self._rendered))
                return _Page(404, f"there are {known}\n".encode())

    async def _ready(self) -> _Page:
        ready, text = self._pages.ready()
        return _Page(200 if ready else 503, f"{text}\n".encode())

    async def _metrics(self) -> _Page:
        self._pages.refresh()
        return _Page(200, *await in_thread(self._pages.metrics, name="page"))

    def _safely(self, make: Callable[[], Awaitable[_Page]]) -> Callable[[], Awaitable[_Page]]:
        async def page() -> _Page:
            try:
                return await make()
            except Exception as exc:  # noqa: BLE001 - answered with an error, and logged
                self._pages.failed(exc)
                return _Page(500, b"failed; the log says why\n")

        return page


def _document(look: Callable[[], Callable[[], object]]) -> Callable[[], Awaitable[_Page]]:
    async def page() -> _Page:
        write = look()
        body = await in_thread(lambda: encode(write()), name="page")
        return _Page(200, body + b"\n", "application/json")

    return page


async def _request(client: socket.socket, http: h11.Connection) -> h11.Request | None:
    loop = asyncio.get_running_loop()
    while (event := http.next_event()) is h11.NEED_DATA:
        data = await loop.sock_recv(client, _READ_BYTES)
        if not data:
            return None
        http.receive_data(data)
    return event if isinstance(event, h11.Request) else None


async def _answer(client: socket.socket, http: h11.Connection, page: _Page) -> None:
    loop = asyncio.get_running_loop()
    headers = [
        ("Content-Type", page.content_type),
        ("Content-Length", str(len(page.body))),
        ("Connection", "close"),
    ]
    head = http.send(h11.Response(status_code=page.status, headers=headers))
    await loop.sock_sendall(client, head or b"")
    # By itself, since many clients may be sent the same large page: no copy for each.
    await loop.sock_sendall(client, page.body)
    client.shutdown(socket.SHUT_WR)


async def may_read(pages: Pages, path: str, *, client: str, own: str) -> bool:
    """Return whether a client may have one of the ``documents``; ``own`` is the address it has reached."""
    if from_here(client, own):
        return True
    if pages.is_peer is None or path not in pages.for_peers:
        return False
    return await pages.is_peer(str(_address(client)))


def from_here(client: str, own: str) -> bool:
    """Return whether a client's address is one of this machine: loopback, or the one that it has reached."""
    theirs, ours = _address(client), _address(own)
    return theirs.is_loopback or theirs == ours


def _address(text: str) -> IPv4Address | IPv6Address:
    found = ip_address(text.partition("%")[0])
    return (found.ipv4_mapped or found) if isinstance(found, IPv6Address) else found
