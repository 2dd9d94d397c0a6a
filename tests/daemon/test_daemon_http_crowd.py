"""Clients of the pages that come in numbers, never finish, or never read: they cost next to nothing."""

import asyncio
import os
import socket
import sys
import time
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path

from daemon_site import fetch, serve_http, until
from numaplace.daemon.server.http import Pages
from numaplace.util.errors import PeerError
from numaplace.util.listener import MAX_CONNECTIONS, MAX_OF_ONE_ADDRESS, share_of

HERE = ("127.0.0.1", 0)
LISTENING = "0A"
"""A state in ``/proc/net/tcp``."""


def pages(metrics: bytes = b"m 1\n") -> Pages:
    return Pages(lambda: None, lambda: (metrics, "text/plain"), lambda: (True, "ready"), _unexpected)


def _unexpected(exc: Exception) -> None:
    raise exc


@asynccontextmanager
async def clients(
    port: int, number: int, text: bytes = b"", addresses: int = 1
) -> AsyncIterator[list[socket.socket]]:
    """Connections from this many loopback addresses, each of which has sent the text."""
    with ExitStack() as stack:

        def connect(count: int) -> socket.socket:
            source = (f"127.0.1.{1 + count % addresses}", 0)
            client = socket.create_connection(("127.0.0.1", port), timeout=20, source_address=source)
            with suppress(ConnectionError):
                stack.enter_context(client).sendall(text)
            return client

        yield await asyncio.to_thread(lambda: [connect(count) for count in range(number)])


def _connections(port: int) -> int:
    """Return how many connections this process has open at the server's side.

    By address and port: a client with another source address may have the server's port as its own.
    """
    own = set()
    for name in os.listdir("/proc/self/fd"):
        with suppress(FileNotFoundError):
            own.add(os.readlink(f"/proc/self/fd/{name}"))
    address = int.from_bytes(socket.inet_aton(HERE[0]), sys.byteorder)
    server = f"{address:08X}:{port:04X}"
    lines = Path("/proc/self/net/tcp").read_text().splitlines()[1:]
    sockets = [(at, state, inode) for _, at, _, state, *_, inode in (line.split()[:10] for line in lines)]
    return sum(
        at == server and state != LISTENING and f"socket:[{inode}]" in own for at, state, inode in sockets
    )


async def test_idle_connections_take_neither_descriptors_nor_the_page() -> None:
    async with serve_http(HERE, pages()) as port:
        for addresses, most in ((1, MAX_OF_ONE_ADDRESS), (100, MAX_CONNECTIONS)):
            async with clients(port, 300, b"GET /", addresses):
                await until(lambda most=most: _connections(port) == most)
                assert await fetch(port, "/healthz") == (200, "ok\n")
                assert await fetch(port, "/metrics") == (200, "m 1\n")
            await until(lambda: _connections(port) == 0)


async def test_a_request_has_a_limit_in_time_and_in_size() -> None:
    async with serve_http(HERE, pages(), exchange_seconds=0.2) as port:
        async with clients(port, 1, b"GET /healthz HT") as (slow,):
            assert await asyncio.to_thread(slow.recv, 100) == b""
        async with clients(port, 1, b"GET / HTTP/1.1\r\nX: " + b"a" * 9000) as (large,):
            assert (await asyncio.to_thread(large.recv, 12)) == b"HTTP/1.1 431"


async def test_clients_that_do_not_read_share_one_page_and_are_dropped() -> None:
    async with (
        serve_http(HERE, pages(b"x" * 50_000_000), exchange_seconds=1.0) as port,
        clients(port, 10, b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n"),
    ):
        assert await fetch(port, "/healthz") == (200, "ok\n")
        await until(lambda: _connections(port) == 0)


async def test_many_scrapes_at_once_are_few_renderings() -> None:
    rendered: list[float] = []

    def render() -> tuple[bytes, str]:
        rendered.append(time.monotonic())
        time.sleep(0.01)
        return str(len(rendered)).encode(), "text/plain"

    crowd = Pages(lambda: None, render, lambda: (True, ""), _unexpected)
    async with serve_http(HERE, crowd) as port:

        async def scrape() -> tuple[float, int]:
            began = time.monotonic()
            _, text = await fetch(port, "/metrics")
            return began, int(text)

        found = await asyncio.gather(*(scrape() for _ in range(15)))
    assert len(rendered) < 10
    assert all(rendered[page - 1] > began for began, page in found), "nobody gets what is older than the call"


async def test_other_methods_are_refused() -> None:
    post = b"POST /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc"
    async with serve_http(HERE, pages()) as port, clients(port, 1, post) as (client,):
        assert (await asyncio.to_thread(client.recv, 12)) == b"HTTP/1.1 405"


def test_a_machine_with_a_network_of_addresses_has_one_share() -> None:
    assert share_of("2001:db8::1") == share_of("2001:db8::ffff:2%eth0") != share_of("2001:db8:0:1::1")
    assert share_of("::ffff:10.0.0.1") != share_of("::ffff:10.0.0.2")
    assert share_of("10.0.0.1") != share_of("10.0.0.2")


async def test_a_client_that_cannot_be_identified_is_told_to_retry(monkeypatch):
    async def is_peer(address):
        raise PeerError("the API server is unavailable")

    monkeypatch.setattr("numaplace.daemon.server.http.from_here", lambda *_: False)
    served = replace(pages(), documents={"/state": lambda: dict}, for_peers=("/state",), is_peer=is_peer)
    async with serve_http(HERE, served) as port:
        assert (await fetch(port, "/state"))[0] == 503


class OnlyTheGate:
    """An endpoint for the first address of ``clients``."""

    enabled = True

    async def allows(self, address, token):
        return address == "127.0.1.1" and token == "t"

    async def begin(self, body, *, waited_seconds):
        return {}


async def test_the_gate_may_open_a_burst_of_connections_before_its_requests() -> None:
    post = b"POST /turn HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer t\r\nContent-Length: 2\r\n\r\n{}"

    def statuses(connections):
        for one in connections:
            one.sendall(post)
        return [one.recv(12)[-3:] for one in connections]

    async with serve_http(HERE, replace(pages(), posts={"/turn": OnlyTheGate()})) as port:
        async with clients(port, 2, addresses=2) as first:
            assert await asyncio.to_thread(statuses, first) == [b"200", b"403"]
        await until(lambda: _connections(port) == 0)
        async with clients(port, 110) as burst:
            await until(lambda: _connections(port) == len(burst))
            assert await asyncio.to_thread(statuses, burst) == [b"200"] * len(burst)
