"""A listening TCP socket whose clients, however many there are, cost the daemon little."""

from __future__ import annotations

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
"""Of one network by IPv6: a machine may have all the addresses of a /64."""

PAUSE_SECONDS: Final = 0.01
"""Follows ``Limits.at_once`` connections: thousands a second must leave the loop time for its work."""

WAIT_SECONDS: Final = 0.05
"""Pause while connections must wait in the backlog. Each check takes CPU time from the open ones."""

TRUSTED_SECONDS: Final = 900.0
"""The gate calls each daemon every five minutes."""

MAX_TRUSTED: Final = 32

EXHAUSTED_SECONDS: Final = 0.5
"""Pause after a connection that could not be taken, for lack of descriptors or memory."""

ENOUGH_ACTIVE: Final = 32
ACTIVE_SECONDS: Final = 0.5
"""While so many connections have been used within this time, only one more is taken in that time.

An API server dials for each review that finds no free connection, but sends the review on the first one that
becomes free. A TLS handshake costs the gate as much as three reviews. So a gate that falls behind catches up
sooner on its open connections. Kept connections do not count, because they do not become free soon.
"""

_BACKLOG = 512

Serve = Callable[[socket.socket, str], Awaitable[None]]
"""Gets a connection, which it need not close, and the client's address."""


class Limits(NamedTuple):
    """``kept``: further connections, which wait for a turn and must not make room for others.

    With ``grace_seconds``, a connection makes room only after it has been idle for that long, because its
    client may be sending the next request. New connections wait in the backlog meanwhile, and also while
    ``ENOUGH_ACTIVE`` connections are in use.
    """

    most: int = MAX_CONNECTIONS
    of_one_address: int = MAX_OF_ONE_ADDRESS
    kept: int = 128
    at_once: int = 4
    grace_seconds: float = 0.0


@dataclass(slots=True)
class _Activity:
    """``used_at`` is the time of the connection's start, or of its last use."""

    client: socket.socket
    used_at: float
    in_request: bool = False

    def carries_request(self) -> bool:
        """Return whether a request is being served, or is unread, as when CPU time is short."""
        unread = select.poll()
        unread.register(self.client, select.POLLIN)
        return self.in_request or bool(unread.poll(0))


def listen_on(host: str, port: int, *, setting: str = "http.address") -> socket.socket:
    """Return a listening socket. An empty host is every address, IPv6 included where the machine has it."""
    everywhere = not host and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if everywhere or ":" in host else socket.AF_INET
    try:
        return socket.create_server((host, port), family=family, backlog=_BACKLOG, dualstack_ipv6=everywhere)
    except OSError as exc:
        raise InputError(f"{setting}: cannot listen on {host}:{port}: {exc.strerror or exc}") from exc


def share_of(address: str) -> str:
    """Return to whose share of the connections a client's address counts."""
    found = ip_address(address.partition("%")[0])
    if isinstance(found, IPv4Address) or found.ipv4_mapped:
        return address
    return str(IPv6Network((int(found), 64), strict=False))


class Listener:
    """Takes connections until ``close``; made on the event loop. Owns the socket.

    When an address has its share, or all connections are taken, the oldest one of the address with the most
    ends. The newest goes first, since a probe of the kubelet sends its request at once, and is answered at
    once. A trusted address may send a burst: its connections are kept from the start, in a pool of their own.
    While ``awaits_bursts``, so may an address that has not proved itself yet: only the total is limited.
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
        # Most descriptors are for the kubelet's sockets and for scans of the host.
        most = max(1, min(limits.most, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 8))
        self._limits = limits._replace(most=most, kept=limits.kept * most // limits.most)
        self._activity: dict[asyncio.Task[None], _Activity] = {}
        self._kept: set[asyncio.Task[None]] = set()
        self._of_trusted: set[asyncio.Task[None]] = set()
        self._trusted_until: dict[str, float] = {}
        self._taken_at = 0.0
        self._pause: asyncio.TimerHandle | None = None
        listening.settimeout(0)
        self._listen()

    def duplicate(self) -> socket.socket:
        """Return the listening socket for a successor: no connection is refused meanwhile."""
        return self._socket.dup()

    @property
    def port(self) -> int:
        return int(self._socket.getsockname()[1])

    @contextmanager
    def kept(self, task: asyncio.Task[None] | None) -> Iterator[bool]:
        """Exempt the task's connection from making room; yield False if too many are exempt."""
        if task not in self._clients:
            yield task in self._of_trusted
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
        """Restart the grace period of the task's connection, and make it the last to make room."""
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
        clients = (*self._clients, *self._kept, *self._of_trusted)
        for task in clients:
            task.cancel()
        await asyncio.gather(*clients, return_exceptions=True)

    def _listen(self) -> None:
        self._loop.add_reader(self._socket, self._take)

    def _take(self) -> None:
        pause_seconds, left = PAUSE_SECONDS, self._limits.at_once
        while left:
            is_full = self._limits.grace_seconds and len(self._clients) >= self._limits.most
            idle = self._longest_idle() if is_full else None
            if (is_full and idle is None) or self._has_enough_active():
                pause_seconds = WAIT_SECONDS
                break
            try:
                client, (address, *_) = self._socket.accept()
            except (BlockingIOError, InterruptedError, ConnectionAbortedError):
                return
            except OSError:
                pause_seconds = EXHAUSTED_SECONDS
                break
            trusted = self._trusted_until.get(address, 0.0) > self._loop.time()
            if trusted and len(self._of_trusted) < self._limits.kept:
                self._of_trusted.add(self._start(client, address))
                continue
            share, left = share_of(address), left - 1
            if displaced := idle or self._displaced_by(share):
                del self._clients[displaced]
                displaced.cancel()
            self._clients[self._start(client, address)] = share
        self._loop.remove_reader(self._socket)
        self._pause = self._loop.call_later(pause_seconds, self._listen)

    def _has_enough_active(self) -> bool:
        since = self._loop.time() - ACTIVE_SECONDS
        if not self._limits.grace_seconds or self._taken_at <= since:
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

    def _displaced_by(self, share: str) -> asyncio.Task[None] | None:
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
            # Here and not in the task: one that is cancelled before it begins would leave it open.
            client.close()
            self._clients.pop(task, None)
            del self._activity[task]
            self._kept.discard(task)
            self._of_trusted.discard(task)

        task = asyncio.create_task(serve(), name="http")
        task.add_done_callback(ended)
        self._taken_at = self._loop.time()
        self._activity[task] = _Activity(client, self._taken_at)
        return task
