"""Serves ``/metrics``, ``/healthz``, ``/readyz``, the JSON endpoints and ``POST /turn``, on the event loop.

numaplace's admission webhook, the *binding gate*, calls ``POST /turn`` to announce a pod before the pod is
bound to this node (``api.turn``).

Any client that reaches the port can send requests. So there are limits on the number of connections
(``listener``), on the size and duration of a request, and on the share of time spent rendering responses
(``rendering``).
"""

import asyncio
import socket
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import nullcontext, suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, NamedTuple, Protocol

import h11

from numaplace.api.codec import encode
from numaplace.api.turn import MAX_REQUEST_BYTES
from numaplace.daemon.server.rendering import Rendering
from numaplace.util.errors import InputError, PeerError
from numaplace.util.listener import Listener
from numaplace.util.threads import in_thread

MAX_HEAD_BYTES: Final = 8 * 1024
EXCHANGE_SECONDS: Final = 10.0
"""The timeout for a request and its response together."""

_LOCAL = (IPv4Address("127.0.0.1"), IPv6Address("::1"))
_READ_BYTES = 4096
_LINGER_SECONDS = 0.1
_SMALL_BODY_BYTES = 64 * 1024
"""Larger bodies are read one at a time."""


class Post(Protocol):
    """An endpoint that takes a body of at most ``MAX_REQUEST_BYTES``."""

    @property
    def enabled(self) -> bool: ...

    async def allows(self, address: str, token: str) -> bool:
        """Return whether a client that is not on this machine may call. Its ``token`` may be empty."""

    def begin(self, body: bytes, *, waited_seconds: float) -> Awaitable[object]:
        """Start handling a request, and return its pending response. Raises ``InputError``.

        The response is cancelled if the client disconnects. The connection was accepted ``waited_seconds``
        ago.
        """


@dataclass(frozen=True, slots=True)
class Pages:
    """The callbacks behind the server's endpoints.

    - ``metrics`` renders ``/metrics`` in a thread. Before that, ``refresh`` updates the gauges on the event
      loop.
    - ``ready`` runs on the event loop, and returns whether the daemon is ready, with an explanation.
    - ``documents`` are the JSON endpoints by path. Each callback reads the daemon's state on the event loop,
      and returns a function that builds the response in a thread. The responses can name pods and devices, so
      only clients on this machine or in this pod may read them.
    - ``for_peers`` are the documents that remote clients may also read, if ``is_peer`` accepts their address.
    - ``preparations`` maps a document's path to a function that is awaited before the document's callback
      runs.
    - ``failed`` is called on the event loop with any exception of these callbacks.
    """

    refresh: Callable[[], None]
    metrics: Callable[[], tuple[bytes, str]]
    ready: Callable[[], tuple[bool, str]]
    failed: Callable[[Exception], None]
    documents: Mapping[str, Callable[[], Callable[[], object]]] = frozendict()
    for_peers: Collection[str] = ()
    is_peer: Callable[[str], Awaitable[bool]] | None = None
    posts: Mapping[str, Post] = frozendict()
    preparations: Mapping[str, Callable[[], Awaitable[None]]] = frozendict()


class _Page(NamedTuple):
    status: int
    body: bytes
    content_type: str = "text/plain; charset=utf-8"


_TOO_LARGE = _Page(413, f"the limit is {MAX_REQUEST_BYTES} bytes\n".encode())


class HttpServer:
    """Serves on a listening socket until ``close``, which also closes the socket.

    Create the server on the event loop.
    """

    def __init__(
        self, listening: socket.socket, pages: Pages, *, exchange_seconds: float = EXCHANGE_SECONDS
    ) -> None:
        self._pages = pages
        self._own: str = listening.getsockname()[0]
        self._large_body = asyncio.Lock()
        self._exchange_seconds = exchange_seconds
        self._rendered = {"/metrics": Rendering(self._safely(self._metrics))}
        for path, endpoint in pages.documents.items():
            self._rendered[path] = Rendering(self._safely(_document(endpoint, pages.preparations.get(path))))
        self._listener = Listener(
            listening, self._serve, awaits_bursts=lambda: any(post.enabled for post in pages.posts.values())
        )

    @property
    def port(self) -> int:
        return self._listener.port

    def duplicate(self) -> socket.socket:
        """Return a duplicate of the listening socket, for the server that replaces this one."""
        return self._listener.duplicate()

    async def close(self) -> None:
        """Stop serving. Idempotent."""
        await self._listener.close()
        for page in self._rendered.values():
            page.close()

    async def _serve(self, client: socket.socket, address: str) -> None:
        """Respond to one request. A client that disconnects or is too slow is not logged."""
        accepted_at = asyncio.get_running_loop().time()
        with suppress(OSError):
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            async with asyncio.timeout(self._exchange_seconds):
                http = h11.Connection(h11.SERVER, max_incomplete_event_size=MAX_HEAD_BYTES)
                try:
                    request = await _next_event(client, http)
                    if not isinstance(request, h11.Request):
                        return
                    path = request.target.partition(b"?")[0].decode("latin-1")
                    if request.method == b"POST" and (post := self._pages.posts.get(path)):
                        with self._listener.kept(asyncio.current_task()) as kept:
                            page = await self._refusal(post, request, address, kept=kept) or await self._post(
                                post, client, http, size=_body_size(request), accepted_at=accepted_at
                            )
                    else:
                        page = await self._page(request, path, address)
                except h11.RemoteProtocolError as error:
                    page = _Page(error.error_status_hint, b"this is not a valid request\n")
                await _send_response(client, http, page)
                if page.status != 200 and http.their_state is h11.SEND_BODY:
                    await _discard_body(client)

    async def _refusal(self, post: Post, request: h11.Request, address: str, *, kept: bool) -> _Page | None:
        if not post.enabled:
            return _Page(404, b"this endpoint is off\n")
        if not kept:
            return _Page(503, b"too many requests\n")
        token = dict(request.headers).get(b"authorization", b"").decode("latin-1").removeprefix("Bearer ")
        if not from_here(address, self._own) and not await post.allows(str(_address(address)), token):
            return _Page(403, b"for the binding gate only\n")
        self._listener.trust(address)
        if _body_size(request) > MAX_REQUEST_BYTES:
            return _TOO_LARGE
        return None

    async def _post(
        self, post: Post, client: socket.socket, http: h11.Connection, *, size: int, accepted_at: float
    ) -> _Page:
        loop = asyncio.get_running_loop()
        try:
            async with self._large_body if not 0 < size <= _SMALL_BODY_BYTES else nullcontext():
                body = await _body(client, http)
            if body is None:
                return _TOO_LARGE
            responding = post.begin(body, waited_seconds=loop.time() - accepted_at)
            del body
        except InputError as error:
            return _Page(400, f"{error}\n".encode())

        async def respond() -> _Page:
            return _Page(200, encode(await responding), "application/json")

        # A client sends nothing after its request, so the socket becomes readable only when it disconnects.
        response = asyncio.ensure_future(self._safely(respond)())
        loop.add_reader(client, response.cancel)
        try:
            return await response
        finally:
            loop.remove_reader(client)

    async def _page(self, request: h11.Request, path: str, address: str) -> _Page:
        if request.method != b"GET":
            return _Page(405, b"GET only\n")
        try:
            if path in self._pages.documents and not await may_read(
                self._pages, path, client=address, own=self._own
            ):
                return _Page(403, b"for this machine only\n")
        except PeerError:
            return _Page(503, b"the client cannot be identified now; try again\n")
        if page := self._rendered.get(path):
            return await page.next()
        match path:
            case "/healthz":
                return _Page(200, b"ok\n")
            case "/readyz":
                return await self._safely(self._ready)()
            case _:
                known = ", ".join(("/healthz", "/readyz", *self._rendered))
                return _Page(404, f"not found; available endpoints: {known}\n".encode())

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
            except Exception as exc:  # noqa: BLE001 - logged, and the client gets an error
                self._pages.failed(exc)
                return _Page(500, b"failed; the log says why\n")

        return page


def _document(
    endpoint: Callable[[], Callable[[], object]], prepare: Callable[[], Awaitable[None]] | None
) -> Callable[[], Awaitable[_Page]]:
    async def page() -> _Page:
        if prepare is not None:
            await prepare()
        write = endpoint()
        body = await in_thread(lambda: encode(write()), name="page")
        return _Page(200, body + b"\n", "application/json")

    return page


async def _next_event(client: socket.socket, http: h11.Connection) -> object:
    loop = asyncio.get_running_loop()
    while (event := http.next_event()) is h11.NEED_DATA:
        data = await loop.sock_recv(client, _READ_BYTES)
        if not data:
            return None
        http.receive_data(data)
    return event


def _body_size(request: h11.Request) -> int:
    """Return the announced size; 0 for a chunked body."""
    headers = dict(request.headers)
    return 0 if b"transfer-encoding" in headers else int(headers.get(b"content-length", 0))


async def _body(client: socket.socket, http: h11.Connection) -> bytes | None:
    """Return the request's body, or ``None`` if it is too large."""
    body = bytearray()
    while isinstance(event := await _next_event(client, http), h11.Data):
        body += event.data
        if len(body) > MAX_REQUEST_BYTES:
            return None
    if event is None:
        raise ConnectionResetError
    return bytes(body)


async def _discard_body(client: socket.socket) -> None:
    """Drain the request briefly. Closing a socket with unread data resets it, and can lose the response."""
    loop = asyncio.get_running_loop()
    async with asyncio.timeout(_LINGER_SECONDS):
        while await loop.sock_recv(client, _SMALL_BODY_BYTES):  # noqa: ASYNC110 - lets other tasks run
            await asyncio.sleep(0)


async def _send_response(client: socket.socket, http: h11.Connection, page: _Page) -> None:
    loop = asyncio.get_running_loop()
    headers = [
        ("Content-Type", page.content_type),
        ("Content-Length", str(len(page.body))),
        ("Connection", "close"),
    ]
    head = http.send(h11.Response(status_code=page.status, headers=headers))
    await loop.sock_sendall(client, head or b"")
    # The body is sent separately from the head, so that a large shared body is not copied for each client.
    await loop.sock_sendall(client, page.body)
    client.shutdown(socket.SHUT_WR)


async def may_read(pages: Pages, path: str, *, client: str, own: str) -> bool:
    """Return whether a client may read one of the ``documents``. ``own`` is the listening address.

    Raises ``PeerError`` if the client cannot be identified now.
    """
    if from_here(client, own):
        return True
    if pages.is_peer is None or path not in pages.for_peers:
        return False
    return await pages.is_peer(str(_address(client)))


def from_here(client: str, own: str) -> bool:
    """Return whether a client is local: at 127.0.0.1, at ::1, or at the listening address ``own``.

    A wildcard listening address matches no client. Other addresses of this host do not count as local. A
    sidecar proxy forwards the requests of remote clients, and these then come from the pod's address or from
    another loopback address, such as Istio's 127.0.0.6.
    """
    return _address(client) in (*_LOCAL, _address(own))


def _address(text: str) -> IPv4Address | IPv6Address:
    found = ip_address(text.partition("%")[0])
    return (found.ipv4_mapped or found) if isinstance(found, IPv6Address) else found
