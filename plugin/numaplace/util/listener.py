"""A TCP listener that limits the resources that its clients can use, however many they are.

When a limit is reached, the listener *evicts* an old connection to make room for a new one. Connections are
in one of three pools:

- *Ordinary* connections are limited in total and for each client address, and can be evicted.
- A *kept* connection is exempt from eviction while its request waits, for example until a pod may be bound.
- Connections from a *trusted* address, such as the gate's, are never evicted. The *gate* is numaplace's
  admission webhook (``numaplace.gate``).
"""

import asyncio
import resource
import select
import socket
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Network, ip_address
from itertools import islice
from typing import Final, NamedTuple

from numaplace.util.errors import InputError

MAX_CONNECTIONS: Final = 64
MAX_OF_ONE_ADDRESS: Final = 16
"""The limit for one client address. An IPv6 /64 counts as one, because one machine may own all of it."""

PAUSE_SECONDS: Final = 0.01
"""The pause after accepting ``Limits.at_once`` connections.

It leaves the event loop time for its other work, even if thousands of clients connect each second.
"""

WAIT_SECONDS: Final = 0.05
"""The pause while new connections must wait in the backlog.

Checking more often would take CPU time from the open connections.
"""

TRUSTED_SECONDS: Final = 900.0
"""How long an address stays trusted. The gate stays trusted by calling each daemon every five minutes."""

MAX_TRUSTED: Final = 32

EXHAUSTED_SECONDS: Final = 0.5
"""The pause after ``accept`` has failed for lack of file descriptors or memory."""

ENOUGH_ACTIVE: Final = 32
ACTIVE_SECONDS: Final = 0.5
"""The time window in which the listener slows down while it is busy.

If ``ENOUGH_ACTIVE`` connections were used within this window, at most one new connection is accepted per
window.

This protects the gate's webhook. An API server opens a new connection for each admission review that finds no
free connection. But it then sends the review on whichever connection becomes free first. A TLS handshake
costs the gate as much as three reviews. So a gate that falls behind catches up sooner by serving its open
connections. Kept connections do not count, because they do not become free soon.
"""

_BACKLOG = 512

Serve = Callable[[socket.socket, str], Awaitable[None]]
"""Serves one connection, given its socket and the client's address. It need not close the socket."""


class Limits(NamedTuple):
    """The limits of a listener.

    - ``most`` limits the ordinary connections in total.
    - ``of_one_address`` limits the ordinary connections of one client.
    - ``kept`` limits the kept connections. The trusted connections have a separate limit of the same size.
    - ``at_once`` is the number of connections that are accepted between two pauses.

    If ``grace_seconds`` is set, a connection is evicted only after it has been idle for that long, because
    its client may be sending the next request. Until a connection can be evicted, new connections wait in the
    socket's backlog. They also wait while ``ENOUGH_ACTIVE`` connections are in use.
    """

    most: int = MAX_CONNECTIONS
    of_one_address: int = MAX_OF_ONE_ADDRESS
    kept: int = 128
    at_once: int = 4
    grace_seconds: float = 0.0


@dataclass(slots=True)
class _Activity:
    """The state of one connection. ``used_at`` is the time when it was accepted or last used."""

    client: socket.socket
    used_at: float
    in_request: bool = False

    def carries_request(self) -> bool:
        """Return whether a request is being served, or is still unread because CPU time is short."""
        unread = select.poll()
        unread.register(self.client, select.POLLIN)
        return self.in_request or bool(unread.poll(0))


def listen_on(host: str, port: int, *, setting: str = "http.address") -> socket.socket:
    """Return a listening socket. An empty host or ``::`` means all addresses of each available family."""
    # Only the spellings of ``::`` have a colon, and no digit but 0.
    address = "" if ":" in host and not host.strip(":0") else host
    both = not address and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if both or ":" in address else socket.AF_INET
    try:
        return socket.create_server((address, port), family=family, backlog=_BACKLOG, dualstack_ipv6=both)
    except OSError as exc:
        raise InputError(f"{setting}: cannot listen on {host}:{port}: {exc.strerror or exc}") from exc


def share_of(address: str) -> str:
    """Return the key under which a client's connections are counted: its address, or its IPv6 /64."""
    found = ip_address(address.partition("%")[0])
    if isinstance(found, IPv4Address) or found.ipv4_mapped:
        return address
    return str(IPv6Network((int(found), 64), strict=False))


class Listener:
    """Accepts connections until ``close``, and owns the socket. Create it on the event loop.

    If a client has reached its limit, its own oldest connection is evicted. If the total has been reached,
    the client with the most connections loses its oldest connection. The listener evicts an old connection
    instead of refusing the new connection, so that the kubelet's probes get through. A probe needs its
    connection only for a moment, so it finishes before it can be evicted.

    A trusted address may open a *burst* of many connections at once, because its connections have their own
    pool. While ``awaits_bursts`` returns true, an address that is not trusted yet may also send a burst: the
    limit for one address does not apply then, and the total limit is raised by ``Limits.kept``.
    """

    def __init__(
        self,
        listening: socket.socket,
        serve: Serve,
        limits: Limits = Limits(),  # noqa: B008
        *,
        awaits_bursts: Callable[[], bool] = lambda: False,
    ) -> None:
        self._awaits_bursts = awaits_bursts
        self._loop = asyncio.get_running_loop()
        self._socket = listening
        self._serve = serve
        self._clients: dict[asyncio.Task[None], str] = {}
        # Leave most file descriptors for the kubelet's sockets and for scans of the host.
        most = max(1, min(limits.most, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 8))
        self._limits = limits._replace(most=most, kept=limits.kept * most // limits.most)
        self._activity: dict[asyncio.Task[None], _Activity] = {}
        self._kept: set[asyncio.Task[None]] = set()
        self._trusted_connections: set[asyncio.Task[None]] = set()
        self._trusted_until: dict[str, float] = {}
        self._accepted_at = 0.0
        self._pause: asyncio.TimerHandle | None = None
        listening.settimeout(0)
        self._listen()

    def duplicate(self) -> socket.socket:
        """Duplicate the socket for the next listener, so that no connection is refused during the change."""
        return self._socket.dup()

    @property
    def port(self) -> int:
        return int(self._socket.getsockname()[1])

    @contextmanager
    def kept(self, task: asyncio.Task[None] | None) -> Iterator[bool]:
        """Exempt the task's connection from eviction during the block; yield False if too many are exempt."""
        if task not in self._clients:
            yield task in self._trusted_connections
            return
        share, activity = self._clients[task], self._activity[task]
        if len(self._kept) < self._limits.kept:
            del self._clients[task]
            self._kept.add(task)
        activity.in_request = True
        try:
            yield task in self._kept
        finally:
            activity.in_request = False
            if task in self._kept:
                self._kept.remove(task)
                self._clients[task] = share
            self.used(task)

    def used(self, task: asyncio.Task[None] | None) -> None:
        """Restart the grace period of the task's connection, and make it the last to be evicted."""
        if task in self._clients:
            self._clients[task] = self._clients.pop(task)
            self._activity[task].used_at = self._loop.time()

    def trust(self, address: str) -> None:
        self._trusted_until.pop(address, None)
        self._trusted_until[address] = self._loop.time() + TRUSTED_SECONDS
        if len(self._trusted_until) > MAX_TRUSTED:
            del self._trusted_until[next(iter(self._trusted_until))]

    async def close(self) -> None:
        if self._socket.fileno() < 0:
            return
        if self._pause is not None:
            self._pause.cancel()
        self._loop.remove_reader(self._socket)
        self._socket.close()
        clients = (*self._clients, *self._kept, *self._trusted_connections)
        for task in clients:
            task.cancel()
        await asyncio.gather(*clients, return_exceptions=True)

    def _listen(self) -> None:
        self._loop.add_reader(self._socket, self._accept)

    def _accept(self) -> None:
        pause_seconds, left = PAUSE_SECONDS, self._limits.at_once
        while left:
            is_full = self._limits.grace_seconds and len(self._clients) >= self._limits.most
            idle = self._longest_idle() if is_full else None
            if (is_full and idle is None) or self._has_enough_active():
                pause_seconds = WAIT_SECONDS
                break
            try:
                client, (address, *_) = self._socket.accept()
            except BlockingIOError, InterruptedError, ConnectionAbortedError:
                return
            except OSError:
                pause_seconds = EXHAUSTED_SECONDS
                break
            trusted = self._trusted_until.get(address, 0.0) > self._loop.time()
            if trusted and len(self._trusted_connections) < self._limits.kept:
                self._trusted_connections.add(self._start(client, address))
                continue
            share, left = share_of(address), left - 1
            if evicted := idle or self._to_evict_for(share):
                del self._clients[evicted]
                evicted.cancel()
            self._clients[self._start(client, address)] = share
        self._loop.remove_reader(self._socket)
        self._pause = self._loop.call_later(pause_seconds, self._listen)

    def _has_enough_active(self) -> bool:
        since = self._loop.time() - ACTIVE_SECONDS
        if not self._limits.grace_seconds or self._accepted_at <= since:
            return False
        last_used = islice(reversed(self._clients), ENOUGH_ACTIVE)
        return sum(self._activity[task].used_at > since for task in last_used) == ENOUGH_ACTIVE

    def _longest_idle(self) -> asyncio.Task[None] | None:
        """Return the connection that has been idle the longest, if its grace period is over."""
        latest = self._loop.time() - self._limits.grace_seconds
        for task in self._clients:
            activity = self._activity[task]
            if activity.used_at > latest:
                break
            if not activity.carries_request():
                return task
        return None

    def _to_evict_for(self, share: str) -> asyncio.Task[None] | None:
        shares = Counter(self._clients.values())
        limits, bursts = self._limits, self._awaits_bursts()
        if bursts or shares[share] < limits.of_one_address:
            if len(self._clients) < limits.most + (limits.kept if bursts else 0):
                return None
            share = max(shares, key=shares.__getitem__)
        return next(task for task, theirs in self._clients.items() if theirs == share)

    def _start(self, client: socket.socket, address: str) -> asyncio.Task[None]:
        client.settimeout(0)

        async def serve() -> None:
            await self._serve(client, address)

        def ended(task: asyncio.Task[None]) -> None:
            # Close the socket here and not in the task, which never runs if it is cancelled before it starts.
            client.close()
            self._clients.pop(task, None)
            del self._activity[task]
            self._kept.discard(task)
            self._trusted_connections.discard(task)

        task = asyncio.create_task(serve(), name="http")
        task.add_done_callback(ended)
        self._accepted_at = self._loop.time()
        self._activity[task] = _Activity(client, self._accepted_at)
        return task
