"""An aiohttp client with size limits, for calls to the API server and to numaplace's daemons.

A broken server or proxy must not exhaust the memory or occupy the event loop. This module enforces the limits
in bytes, and the caller sets the timeouts. Importing aiohttp takes 8 MiB, so import this module only in the
function that needs it.
"""

import asyncio
import select
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

import aiohttp
from aiohttp.client_proto import ResponseHandler
from aiohttp.http_exceptions import HttpProcessingError
from yarl import URL

from numaplace.adapters.apiserver.responses import TOO_LARGE, UNAVAILABLE, CertificateError
from numaplace.util.errors import PeerError

TIMEOUT = aiohttp.ClientTimeout(total=None, sock_connect=10.0)

MAX_FRAMING_BYTES = 32 * 1024
"""The limit on how many bytes may arrive in a row without any byte of the response's body.

Such bytes are headers, interim responses, chunk extensions or trailers.
"""

MIN_CHUNK_BYTES = 256
"""Each chunk of a body counts as at least this many bytes against the size limit.

The reason is that many tiny chunks need little memory, but take a long time to read.
"""

_KEEPALIVE = {"TCP_KEEPIDLE": 30, "TCP_KEEPINTVL": 10, "TCP_KEEPCNT": 3}
"""TCP keep-alive settings, which detect a lost server after a minute, even during a silent watch."""

_CUT_OFF = "the server closed the connection in mid-response"


class _Handler(ResponseHandler):
    """The protocol of one connection, which enforces ``MAX_FRAMING_BYTES``.

    aiohttp itself would read interim responses and chunk extensions without any limit.
    """

    _framing_bytes = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        connection = transport.get_extra_info("socket")
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in _KEEPALIVE.items():
            if hasattr(socket, name):
                connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)

    def set_response_params(self, **params: Any) -> None:
        self._framing_bytes, self._payload = 0, None
        super().set_response_params(**params)

    def data_received(self, data: bytes) -> None:
        before = self._body_bytes()
        super().data_received(data)
        self._framing_bytes = 0 if self._body_bytes() > before else self._framing_bytes + len(data)
        if isinstance(error := self.exception(), HttpProcessingError):
            self._fail(error.message)
        elif self._framing_bytes > MAX_FRAMING_BYTES and not self._reading_paused:
            self._fail(f"more than {MAX_FRAMING_BYTES} bytes of headers")

    def _body_bytes(self) -> int:
        return getattr(self._payload, "total_bytes", 0)

    def _fail(self, reason: str) -> None:
        error = _unreadable(reason)
        if self._payload is not None and not self._payload.is_eof():
            self._payload.set_exception(error)
        self.abort()
        self.set_exception(error)

    def is_connected(self) -> bool:
        """Return whether the connection can be reused. It cannot if unrequested data has arrived.

        That data would be mistaken for the next response. For example, proxies send 408 before they close.
        """
        if self.transport is None or not super().is_connected() or self.should_close:
            return False
        unread = select.poll()
        unread.register(self.transport.get_extra_info("socket"), select.POLLIN)
        return not unread.poll(0)

    def close(self) -> None:
        """Close without the TLS shutdown, which would wait for a server that may be dead."""
        self.abort()


class Connector(aiohttp.TCPConnector):
    """A pool of at most ``most`` connections, which are closed after ``idle_seconds`` without a request."""

    def __init__(self, *, idle_seconds: float = 5.0, most: int = 100) -> None:
        super().__init__(keepalive_timeout=idle_seconds, limit=most)
        handler: type[ResponseHandler] = _Handler
        self._factory = partial(handler, loop=asyncio.get_running_loop())

    def abort(self) -> None:
        """Close all connections now. This also closes the sessions that use the connector."""
        self._close(abort_ssl=True)


def session_options(connector: Connector) -> dict[str, Any]:
    """Return the arguments of a ``ClientSession`` without compression, cookies or proxy variables."""
    return {
        "connector": connector,
        "timeout": TIMEOUT,
        # aiohttp does not match the CIDRs of NO_PROXY, so it would send a pod's token to HTTPS_PROXY.
        "trust_env": False,
        "auto_decompress": False,
        "skip_auto_headers": ("Accept-Encoding",),
        "cookie_jar": aiohttp.DummyCookieJar(),
        "read_bufsize": 64 * 1024,
    }


async def fetch(url: str, *, limit_bytes: int, timeout_seconds: float) -> tuple[int, bytes]:
    """Send a GET on a new connection, and return status and body. ``url`` must be percent-encoded."""
    with failures():
        async with (
            asyncio.timeout(timeout_seconds),
            aiohttp.ClientSession(**session_options(Connector())) as session,
            session.get(URL(url, encoded=True), allow_redirects=False) as response,
        ):
            return response.status, bytes(await read_body(response, limit_bytes=limit_bytes))


async def _next_chunk(response: aiohttp.ClientResponse) -> bytes:
    """Return the next piece of the body, empty at its end."""
    while not response.content.at_eof():
        # ``readchunk`` returns buffered chunks without yielding to the event loop, so yield here.
        await asyncio.sleep(0)
        chunk, _ = await response.content.readchunk()
        if chunk:
            return chunk
    return b""


async def read_body(response: aiohttp.ClientResponse, *, limit_bytes: int) -> bytearray:
    body, cost = bytearray(), 0
    while chunk := await _next_chunk(response):
        body += chunk
        cost += max(len(chunk), MIN_CHUNK_BYTES)
        if cost > limit_bytes:
            raise PeerError(
                f"the response is too large: a body of more than {limit_bytes} bytes", code=TOO_LARGE
            )
    return body


class Lines:
    """Iterates over the non-empty lines of a response, until the response ends or goes silent.

    The iteration stops if no line arrives for ``silence_seconds``. That is not an error. A dead server is
    detected by TCP keep-alive instead.
    """

    def __init__(self, response: aiohttp.ClientResponse, silence_seconds: float, *, limit_bytes: int) -> None:
        self._response = response
        self._limit_bytes = limit_bytes
        self._silence_seconds = silence_seconds
        self._text = bytearray()

    def __aiter__(self) -> AsyncIterator[bytes]:
        return self

    async def __anext__(self) -> bytes:
        with failures():
            try:
                async with asyncio.timeout(self._silence_seconds) as silence:
                    while (line := await self._line()) is not None:
                        if line.strip():
                            return line
                        await asyncio.sleep(0)
            except TimeoutError:
                if self._text.strip() or not silence.expired():
                    raise
        raise StopAsyncIteration

    async def _line(self) -> bytes | None:
        """Return a line, or ``None`` at the end. No byte is searched twice, however slowly a line arrives."""
        searched = cost = 0
        while (end := self._text.find(b"\n", searched)) < 0:
            searched = len(self._text)
            chunk = await _next_chunk(self._response)
            if not chunk:
                return None
            self._text += chunk
            cost += max(len(chunk), MIN_CHUNK_BYTES)
            if cost > self._limit_bytes:
                raise _unreadable(f"a line of more than {self._limit_bytes} bytes")
        line = bytes(self._text[:end])
        del self._text[: end + 1]
        return line


def _unreadable(reason: object) -> PeerError:
    return PeerError(f"the response cannot be read: {' '.join(str(reason).split())[:100]}", code=UNAVAILABLE)


@contextmanager
def failures() -> Iterator[None]:
    """Turn network and HTTP errors into ``PeerError``.

    Never run the caller's own code in this context, or its errors would be blamed on the server.
    """
    try:
        yield
    except TimeoutError as exc:
        raise PeerError("the server did not respond in time", code=UNAVAILABLE) from exc
    except (aiohttp.ServerDisconnectedError, aiohttp.ClientPayloadError) as exc:
        raise PeerError(_CUT_OFF, code=UNAVAILABLE) from exc
    except aiohttp.ClientConnectorCertificateError as exc:
        cause = exc.certificate_error
        raise CertificateError(
            f"certificate verify failed for {exc.host}: {getattr(cause, 'verify_message', cause)}",
            verify_code=getattr(cause, "verify_code", 0),
        ) from exc
    except aiohttp.ClientConnectorError as exc:
        # aiohttp's own message contains the SSLContext's memory address, so equal errors would look different
        # in the log.
        raise PeerError(str(exc.__cause__ or exc), code=UNAVAILABLE) from exc
    except (aiohttp.ClientResponseError, HttpProcessingError) as exc:
        raise _unreadable(exc.message) from exc
    except UnicodeError as exc:
        raise PeerError("invalid host name", code=UNAVAILABLE) from exc
    except (aiohttp.ClientError, OSError) as exc:
        raise PeerError(str(exc)[:200] or type(exc).__name__, code=UNAVAILABLE) from exc
