"""The HTTP client for a daemon's endpoints. It sends no credentials and uses no proxy."""

import re
from urllib.parse import quote, urlsplit

from numaplace.api.codec import Endpoint, decode
from numaplace.util.errors import InputError, PeerError
lazy from numaplace.adapters.apiserver.connection import fetch

MAX_BYTES = 8 << 20
TIMEOUT_SECONDS = 3.0
_HOST = re.compile(r"[\w.:%\[\]-]+", re.ASCII)


class DaemonClient:
    """Reads the endpoints of one daemon.

    ``timeout_seconds`` limits each request as a whole. The constructor raises ``InputError`` for an invalid
    URL.
    """

    def __init__(self, url: str, *, timeout_seconds: float = TIMEOUT_SECONDS) -> None:
        self.url = url.rstrip("/")
        self._timeout_seconds = timeout_seconds
        try:
            parts = urlsplit(self.url)
            _ = parts.port  # raises ValueError
            valid = parts.scheme in ("http", "https") and parts.hostname and _HOST.fullmatch(parts.netloc)
        except ValueError:
            valid = False
        if not valid:
            raise InputError(f'invalid URL "{url}": expected http://HOST:PORT')
        self._base = f"{parts.scheme}://{parts.netloc}{quote(parts.path, safe='/:%')}"

    @classmethod
    def local(cls, listen: tuple[str, int], *, timeout_seconds: float = TIMEOUT_SECONDS) -> DaemonClient:
        """Return the client for the daemon on this machine that listens on (host, port)."""
        host, port = listen
        host = "127.0.0.1" if host in ("", "0.0.0.0", "::") else host
        return cls(f"http://{f'[{host}]' if ':' in host else host}:{port}", timeout_seconds=timeout_seconds)

    async def request(self, path: str) -> tuple[int, bytes]:
        """Return the status and the body. Raises ``PeerError`` if no complete response arrives."""
        return await fetch(self._base + path, limit_bytes=MAX_BYTES, timeout_seconds=self._timeout_seconds)

    async def get(self, path: str) -> bytes:
        """Return the body. For a status other than 200, raises ``PeerError`` with the status as its code."""
        status, body = await self.request(path)
        if status != 200:
            raise PeerError(f"{status} {body[:200].decode(errors='replace').strip()}", code=str(status))
        return body

    async def read[E: Endpoint](self, endpoint: type[E]) -> E | None:
        """Return the response, or ``None`` if the endpoint is unavailable or the response is invalid."""
        try:
            return decode(await self.get(endpoint.PATH), endpoint)
        except PeerError:
            return None
