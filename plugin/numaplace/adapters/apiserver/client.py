"""Requests to the API server: ``request`` for get, list, create, update and patch, ``lines`` for a watch.

The asyncio client of the ``kubernetes`` package sends the requests (``adapters.apiserver.library``). That
package is imported in a thread at the first request, so this module is cheap to import. If the server closes
a connection without a response, a request that is safe to repeat is sent once more; a POST or PATCH is not.

After a response with ``Retry-After``, the same method and path are not sent until that time has passed. Such
a request fails at once with the same error, because some callers are in a pod's admission and cannot wait.
Loops sleep through that time instead (``util.pacing.Retries``). Other paths are not affected: the server also
sends the header for one resource whose cache is starting, or for one namespace that has too many Events.
"""

import asyncio
import importlib
import sys
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from typing import Final

lazy from aiohttp import ClientResponse

from numaplace.adapters.apiserver.credentials import CREDENTIALS, Credentials
from numaplace.adapters.apiserver.responses import Limits, StatusError
from numaplace.util.errors import PeerError
from numaplace.util.recent import Recent
from numaplace.util.threads import in_thread
lazy from numaplace.adapters.apiserver.connection import Lines, failures, read_body
lazy from numaplace.adapters.apiserver.library import Session

JSON: Final = "application/json"
MERGE_PATCH: Final = "application/merge-patch+json"

CONFLICT: Final = "409"
"""An object of this name exists already (POST), or it has changed since it was read (PUT)."""

_LIBRARY = "numaplace.adapters.apiserver.library"


class ApiClient:
    """Calls one API server. Every failure raises a ``PeerError`` with one of the codes in ``responses``.

    ``importing`` returns a context manager, which is held while the ``kubernetes`` package is imported.
    Requests wait until ``is_imported``, which can take 20 seconds on a node whose cores are all busy.
    """

    def __init__(
        self,
        credentials: Credentials,
        *,
        user_agent: str,
        limits: Limits | None = None,
        importing: Callable[[], AbstractAsyncContextManager[None]] = nullcontext,
    ) -> None:
        self._credentials = credentials
        self._user_agent = user_agent
        self._limits = limits or Limits()
        self._importing = importing
        self.is_imported = False
        self._opening = asyncio.Lock()
        self._session: Session | None = None
        self._renew_at = 0.0
        self._closed = False
        self._postponed = Recent[tuple[str, str], tuple[float, str, str]]()

    async def request(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, str] | None = None,
        body: object = None,
        content_type: str = JSON,
        limit_bytes: int | None = None,
    ) -> bytearray:
        """Return the body of the response. ``body`` is sent as JSON with the given ``content_type``.

        ``path`` must already be percent-encoded. ``limit_bytes`` replaces ``Limits.body_bytes`` for this
        response.
        """
        await self.load()
        with failures():
            async with asyncio.timeout(self._limits.request_seconds):
                session, response = await self._send(
                    method, path, query or {}, body=body, content_type=content_type
                )
                try:
                    return await read_body(response, limit_bytes=limit_bytes or self._limits.body_bytes)
                finally:
                    session.release(response)

    @asynccontextmanager
    async def lines(
        self, path: str, query: Mapping[str, str], *, silence_seconds: float
    ) -> AsyncIterator[AsyncIterator[bytes]]:
        """Provide the lines of a streamed response, until it ends or is silent for ``silence_seconds``."""
        await self.load()
        with failures():
            async with asyncio.timeout(self._limits.request_seconds):
                session, response = await self._send("GET", path, query)
        try:
            yield Lines(response, silence_seconds, limit_bytes=self._limits.line_bytes)
        finally:
            session.release(response)

    def close(self) -> None:
        """Close the connections, once the requests in flight have ended."""
        self._closed = True
        self._retire()

    def _retire(self) -> None:
        if self._session is not None:
            self._session.retire()
            self._session = None

    async def load(self) -> None:
        """Import the package, as the first request would. Call this before a time limit of your own."""
        if self.is_imported:
            return
        async with self._opening:
            if not self.is_imported:
                # Call ``import_module`` even if the module is in ``sys.modules``. A module is listed there
                # while another thread is still importing it, and the call waits for that import.
                async with nullcontext() if _LIBRARY in sys.modules else self._importing():
                    await in_thread(lambda: importlib.import_module(_LIBRARY), name="imports")
                self.is_imported = True

    async def _send(
        self,
        method: str,
        path: str,
        query: Mapping[str, str],
        *,
        body: object = None,
        content_type: str = JSON,
    ) -> tuple[Session, ClientResponse]:
        clock = asyncio.get_running_loop().time
        until, message, code = self._postponed.get((method, path), (0.0, "", ""))
        if (seconds := until - clock()) > 0:
            raise PeerError(message, code=code, retry_after_seconds=seconds)
        session = await self._current_session()
        try:
            return session, await session.send(method, path, query, body=body, content_type=content_type)
        except StatusError as error:
            if seconds := error.retry_after_seconds:
                self._postponed.put((method, path), (clock() + seconds, str(error), error.code))
            if error.code == "401" and session is self._session:
                self._credentials.rejected()
                self._retire()
            raise
        finally:
            if self._closed:
                self._retire()

    async def _current_session(self) -> Session:
        clock, seconds = asyncio.get_running_loop().time, self._limits.credentials_seconds
        async with self._opening:
            if self._session is None or clock() >= self._renew_at:
                self._retire()
                try:
                    async with asyncio.timeout(seconds):
                        self._session = await in_thread(self._new_session, name="API credentials")
                except TimeoutError as exc:
                    problem = f"not read within {seconds:.0f} s: a credential plugin may be hanging"
                    raise PeerError(f"{self._credentials.source}: {problem}", code=CREDENTIALS) from exc
                self._renew_at = clock() + self._limits.renew_seconds
            return self._session

    def _new_session(self) -> Session:
        configuration = self._credentials.configuration()
        with self._credentials.failures():
            return Session(configuration, user_agent=self._user_agent, limits=self._limits)
