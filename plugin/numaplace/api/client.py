"""The HTTP client for a daemon's endpoints. It sends no credentials and uses no proxy."""

import re
from collections.abc import Callable
from urllib.parse import quote, urlsplit

from numaplace.api.codec import Endpoint, decode
from numaplace.util.errors import InputError, PeerError
lazy from numaplace.adapters.apiserver.connection import fetch

MAX_BYTES = 8 << 20
TIMEOUT_SECONDS = 3.0
_HOST = re.compile(r"[\w.:%\[\]-]+", re.ASCII)

type _Warn = Callable[[str], None]


class DaemonClient:
    """Reads the endpoints of one daemon.

    ``timeout_seconds`` limits each request as a whole. ``warn`` gets a message if ``read`` gives up on a slow
    daemon, which its caller cannot tell from an absent one. ``timed_out`` has the paths whose latest request
    took too long. The constructor raises ``InputError`` for an invalid URL.
    """

    def __init__(
        self, url: str, *, timeout_seconds: float = TIMEOUT_SECONDS, warn: _Warn | None = None
    ) -> None:
        self.url = url.rstrip("/")
        self._timeout_seconds = timeout_seconds
        self._warn = warn
        self.timed_out: set[str] = set()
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
    def local(
        cls, listen: tuple[str, int], *, timeout_seconds: float = TIMEOUT_SECONDS, warn: _Warn | None = None
    ) -> DaemonClient:
        """Return the client for the daemon on this machine that listens on (host, port)."""
        host, port = listen
        host = "127.0.0.1" if host in ("", "0.0.0.0", "::") else host
        url = f"http://{f'[{host}]' if ':' in host else host}:{port}"
        return cls(url, timeout_seconds=timeout_seconds, warn=warn)

    async def request(self, path: str) -> tuple[int, bytes]:
        """Return the status and the body. Raises ``PeerError`` if no complete response arrives."""
        self.timed_out.discard(path)
        url = self._base + path
        try:
            return await fetch(url, limit_bytes=MAX_BYTES, timeout_seconds=self._timeout_seconds)
        except PeerError as error:
            if isinstance(error.__cause__, TimeoutError):
                self.timed_out.add(path)
            raise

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
            if self._warn and endpoint.PATH in self.timed_out:
                self._warn(
                    f"numaplace: {self.url}{endpoint.PATH} did not respond within {self._timeout_seconds:g} "
                    "s, so the output lacks what only the daemon knows. Repeat the command."
                )
            return None
