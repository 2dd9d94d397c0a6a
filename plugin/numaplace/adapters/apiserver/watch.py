"""Lists and then watches a selection of objects, as client-go's Reflector does.

- The first list may come from the server's cache (``resourceVersion=0``), so that 5,000 nodes that start at
  once do not all reach etcd. After 410 Gone, the next list bypasses the cache, because the cache itself may
  be out of date.
- The cache may ignore the requested limit, and respond with all objects at once. If that response is too
  large, the list is requested again from etcd, page by page.
- A watch resumes from its last event or bookmark. 410 Gone causes a new list. Several consecutive watches
  that deliver nothing also cause a new list. The reason is that a server does not always respond with 410
  when it cannot serve a resource version, for example after etcd was restored.
- The pause between attempts grows after each failure, and has jitter, so that the nodes of a cluster do not
  all reconnect at once. The pauses are longest if a permission is missing or the API is not served. A single
  401 or 403 does not count as a missing permission, because a server that has just started rejects all
  clients until it has loaded its roles.
- A watch that has lasted resumes within a second, even if its connection was cut. Load balancers cut idle
  connections, often after 50 or 60 seconds. If the server is really gone, the next attempt reports that.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Protocol

from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.objects import Change, Kind, Listing
from numaplace.adapters.apiserver.responses import MAX_REASON_LENGTH, TOO_LARGE, UNAVAILABLE
from numaplace.util.errors import PeerError
from numaplace.util.pacing import Retries
from numaplace.util.slices import in_slices

PODS = "/api/v1/pods"
NOT_FOUND = "404"
GONE = "410"
OK = "OK"
DECODE = "DECODE"
NOT_PERMITTED = frozenset({"401", "403"})

MAX_EMPTY_WATCHES = 6
"""After this many consecutive watches without an event, list again.

With the pauses between them, these watches take about half a minute. A restart of the API server therefore
does not make all nodes list again.
"""

_NOT_ABOUT_THE_VERSION = NOT_PERMITTED | {UNAVAILABLE, "429", "CREDENTIALS"}
"""The errors in opening a watch that a new list would not fix."""

LASTED_SECONDS = 3.0
"""A watch that was open for this long has worked."""

RESUME_SECONDS = 0.8
"""The longest of the random pauses after a watch that has worked."""

REST = 4.0
"""After each event, the watch sleeps for this multiple of the CPU time that the event took.

That leaves the event loop free for other work. CPU time is measured instead of elapsed time, because elapsed
time would make the watch sleep too long on a busy node.
"""

MAX_PAGE_BYTES = 16 << 20
"""The size limit of a page. A page is held in memory as a whole, and is split into objects in one step."""

PAGES = (500, 50, 5, 1)
"""The page sizes, in objects. If a response is too large, the next smaller size is used from then on."""

MAX_PAGES = 5000


@dataclass(frozen=True, slots=True)
class WatchTimes:
    """The durations of a watch, in seconds.

    A watch lasts for a random time between ``watch`` and twice that. It also ends after ``silence`` without
    an event. Silence is not an error, because the server sends bookmarks only while the cluster's objects
    change.

    The pause between attempts grows from ``first_pause`` to ``longest_pause``, or to ``not_permitted_pause``
    if a permission or the API is missing. With ``rests``, the watch sleeps after each event (see ``REST``).
    """

    watch: float = 300.0
    silence: float = 150.0
    first_pause: float = 1.0
    longest_pause: float = 60.0
    not_permitted_pause: float = 300.0
    rests: bool = True


@dataclass(frozen=True, slots=True)
class WatchObserver:
    """The callbacks of a watch, for logs and metrics.

    ``called`` receives the verb (``list`` or ``watch``) and the result of each request, which is ``OK`` or a
    ``PeerError`` code. ``connected`` and ``ended`` are called when a watch begins and ends. ``failed``
    receives errors.
    """

    called: Callable[[str, str], None]
    connected: Callable[[], None]
    ended: Callable[[], None]
    failed: Callable[[PeerError], None]


@dataclass(frozen=True, slots=True)
class Selection:
    """The path and selector of the objects to watch."""

    path: str
    query: Mapping[str, str]

    @classmethod
    def on_node(cls, node_name: str, path: str = PODS) -> Selection:
        return cls(path, {"fieldSelector": f"spec.nodeName={node_name}"})

    @classmethod
    def labelled(cls, namespace: str, selector: str) -> Selection:
        return cls(f"/api/v1/namespaces/{namespace}/pods", {"labelSelector": selector})


class Store[T](Protocol):
    """Receives a watch's lists and events."""

    @property
    def kind(self) -> Kind[T]: ...

    def listing(self) -> Listing[T]: ...

    def apply(self, change: Change[T]) -> None: ...


class Lister:
    """Lists a selection in as few responses as their size allows."""

    def __init__(self, client: ApiClient, selection: Selection) -> None:
        self._client = client
        self._selection = selection
        self._size_index = 0

    async def fill[T](self, store: Store[T], *, cached: bool) -> str:
        """Replace the store's content, and return the list's version. Raises ``PeerError``."""
        while True:
            listing = store.listing()
            try:
                version = await self._read(store.kind, listing, cached=cached and not self._size_index)
            except ValueError as error:
                problem = f"the list of {store.kind.plural} cannot be read: {error}"
                raise PeerError(problem, code=DECODE) from error
            except PeerError as error:
                if error.code != TOO_LARGE or self._size_index + 1 == len(PAGES):
                    raise
                self._size_index += 1
            else:
                listing.complete()
                return version

    async def _read[T](self, kind: Kind[T], listing: Listing[T], *, cached: bool) -> str:
        path, query = self._selection.path, {**self._selection.query, "limit": str(PAGES[self._size_index])}
        position = {"resourceVersion": "0"} if cached else {}
        tokens: set[int] = set()
        for _ in range(MAX_PAGES):
            page = kind.read_page(
                await self._client.request("GET", path, query=query | position, limit_bytes=MAX_PAGE_BYTES)
            )
            await in_slices(listing.take(page.items))
            if not page.following:
                return page.version
            if hash(page.following) in tokens:
                raise ValueError("the server repeats a continue token")
            tokens.add(hash(page.following))
            position = {"continue": page.following}
        raise ValueError(f"more than {MAX_PAGES} pages")


class Watch[T]:
    """Keeps ``store`` up to date. ``chance`` returns random numbers from 0 to 1, for jitter."""

    def __init__(
        self,
        client: ApiClient,
        selection: Selection,
        *,
        store: Store[T],
        observer: WatchObserver,
        chance: Callable[[], float],
        times: WatchTimes | None = None,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._client = client
        self._path, self._selector = selection.path, selection.query
        self._store = store
        self._observer = observer
        self._chance = chance
        self._times = times or WatchTimes()
        self._sleep = sleep
        self._version = ""
        self._from_cache = True
        self._lister = Lister(client, selection)
        self._empty_watches = 0
        self._opened_at = math.inf

    async def run(self) -> None:
        clock = asyncio.get_running_loop().time
        times = self._times
        retries = Retries(
            first_seconds=times.first_pause, longest_seconds=times.longest_pause, chance=self._chance
        )
        refused = False
        while True:
            began, refused_before, refused = clock(), refused, False
            delay, code, resumed, self._opened_at = 0.0, OK, bool(self._version), math.inf
            try:
                if not resumed:
                    await self._list()
                await self._watch()
            except PeerError as error:
                code, delay = error.code, error.retry_after_seconds
                refused = code in NOT_PERMITTED
                if code == GONE:
                    # Not an error: a watch that resumes too late has to list again.
                    self._version, self._from_cache = "", False
                elif (not refused or refused_before) and not self._has_worked(code):
                    self._observer.failed(error)
            if self._empty_watches >= MAX_EMPTY_WATCHES:
                self._version, self._from_cache = "", False
            # Only an attempt that has lasted resets the back-off. So the pauses also grow if the server
            # accepts each watch, but ends it at once.
            if clock() - began > times.longest_pause:
                retries.reset()
            if self._has_worked(code):
                retries.reset()
                pause = RESUME_SECONDS * self._chance()
            elif resumed and code == GONE:
                # This is usual after the server has restarted. A short pause is enough, because the pause
                # before this watch has already spread the nodes out.
                pause = times.first_pause * (0.5 + self._chance())
            else:
                lasting = (refused and refused_before) or code == NOT_FOUND
                pause = retries.after(delay, longest_seconds=times.not_permitted_pause if lasting else None)
            await self._sleep(pause)

    def _has_worked(self, code: str) -> bool:
        """Return whether the watch that has just ended with this code has lasted without an error status."""
        lasted_seconds = asyncio.get_running_loop().time() - self._opened_at
        return code in (OK, UNAVAILABLE) and lasted_seconds >= LASTED_SECONDS

    async def _list(self) -> None:
        try:
            version = await self._lister.fill(self._store, cached=self._from_cache)
        except PeerError as error:
            self._observer.called("list", error.code)
            raise
        self._version, self._from_cache, self._empty_watches = version, True, 0
        self._observer.called("list", OK)

    async def _watch(self) -> None:
        seconds = self._times.watch * (1 + self._chance())
        query = {
            **self._selector,
            "watch": "1",
            "allowWatchBookmarks": "true",
            "resourceVersion": self._version,
            "timeoutSeconds": str(max(1, int(seconds))),
        }
        began = False
        try:
            async with self._client.lines(self._path, query, silence_seconds=self._times.silence) as lines:
                began, self._opened_at = True, asyncio.get_running_loop().time()
                self._empty_watches += 1
                self._observer.called("watch", OK)
                self._observer.connected()
                async for line in lines:
                    began_at = time.thread_time()
                    self._apply_event(line)
                    self._empty_watches = 0
                    if self._times.rests:
                        # A pod that changes many times a second must not take the event loop away from
                        # placement decisions.
                        await asyncio.sleep(REST * (time.thread_time() - began_at))
        except PeerError as error:
            if not began and error.code not in _NOT_ABOUT_THE_VERSION:
                self._empty_watches += 1
            if not began or error.code in (GONE, DECODE):
                self._observer.called("watch", error.code)
            raise
        finally:
            if began:
                self._observer.ended()

    def _apply_event(self, line: bytes) -> None:
        try:
            change = self._store.kind.read_change(line)
        except ValueError as error:
            # There is no way to know what the event changed, so list again.
            self._version = ""
            raise PeerError(f"an event of the watch cannot be read: {error}", code=DECODE) from error
        if change.error:
            raise PeerError(f"the watch ended: {change.message[:MAX_REASON_LENGTH]}", code=str(change.error))
        self._store.apply(change)
        self._version = change.version or self._version
