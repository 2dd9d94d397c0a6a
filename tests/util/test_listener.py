"""When a new connection is taken, and which connection makes room for it."""

import asyncio
import socket

import pytest
from numaplace.util.listener import Limits, Listener, listen_on
from waiting import until

HOUR = 3600.0


@pytest.mark.parametrize("host", ["", "::", "0::0"])
@pytest.mark.parametrize("has_ipv6", [True, False])
def test_all_addresses_include_ipv4(monkeypatch, host, has_ipv6):
    if not has_ipv6:
        monkeypatch.setattr(socket, "has_dualstack_ipv6", lambda: False)
    with listen_on(host, 0) as listening:
        socket.create_connection(("127.0.0.1", listening.getsockname()[1])).close()
        assert (listening.family == socket.AF_INET6) == socket.has_dualstack_ipv6()


def observe_loop(monkeypatch):
    """Return the seconds to add to the loop's clock, and an event that each pause of the listener sets."""
    loop, skipped, paused = asyncio.get_running_loop(), [0.0], asyncio.Event()
    clock, call_later = loop.time, loop.call_later
    monkeypatch.setattr(loop, "time", lambda: clock() + skipped[0])
    monkeypatch.setattr(loop, "call_later", lambda *given: paused.set() or call_later(*given))
    return skipped, paused


async def test_a_connection_in_use_makes_room_only_after_its_grace_period(monkeypatch):
    loop = asyncio.get_running_loop()
    skipped, paused = observe_loop(monkeypatch)

    async def echo(client, _address):
        while request := await loop.sock_recv(client, 1):
            with listener.kept(asyncio.current_task()):
                await loop.sock_sendall(client, request)

    async def echoed(reader, writer):
        writer.write(b"x")
        return await reader.read(1) == b"x"

    listener = Listener(listen_on("127.0.0.1", 0), echo, Limits(most=1, grace_seconds=HOUR))
    old = await asyncio.open_connection("127.0.0.1", listener.port)
    assert await echoed(*old)
    skipped[0] += HOUR
    assert await echoed(*old)

    new = await asyncio.open_connection("127.0.0.1", listener.port)
    paused.clear()
    await paused.wait()
    assert await echoed(*old)

    skipped[0] += HOUR
    assert await echoed(*new)
    assert await old[0].read() == b""
    for _, writer in (old, new):
        writer.close()
    await listener.close()


@pytest.mark.parametrize("is_read", [False, True], ids=["unread", "beyond-the-kept-ones"])
async def test_an_idle_connection_makes_room_instead_of_an_older_one_with_a_request(is_read):
    loop, served = asyncio.get_running_loop(), []

    async def stall(client, _address):
        served.append(asyncio.current_task())
        if not is_read:
            await asyncio.Future()
        await loop.sock_recv(client, 1)
        with listener.kept(asyncio.current_task()):
            await asyncio.Future()

    listener = Listener(listen_on("127.0.0.1", 0), stall, Limits(most=2, kept=0, grace_seconds=0.001))
    writers = []
    for request in (b"x", b"", b""):
        writers.append((await asyncio.open_connection("127.0.0.1", listener.port))[1])
        writers[-1].write(request)
        await until(lambda: len(served) == len(writers))
    assert [task.cancelled() for task in served] == [False, True, False]
    for writer in writers:
        writer.close()
    await listener.close()


async def test_connections_are_taken_slowly_while_enough_are_in_use(monkeypatch):
    skipped, paused = observe_loop(monkeypatch)
    served = []
    monkeypatch.setattr("numaplace.util.listener.ENOUGH_ACTIVE", 2)
    monkeypatch.setattr("numaplace.util.listener.ACTIVE_SECONDS", HOUR)

    async def stall(_client, _address):
        served.append(asyncio.current_task())
        await asyncio.Future()

    async def taken():
        """Return the number of connections once the listener has twice left others in the backlog."""
        for _ in range(2):
            paused.clear()
            await paused.wait()
        return len(served)

    listener = Listener(listen_on("127.0.0.1", 0), stall, Limits(most=7, grace_seconds=24 * HOUR))
    streams = [await asyncio.open_connection("127.0.0.1", listener.port) for _ in range(8)]
    assert await taken() == 2
    with listener.kept(served[0]):
        assert await taken() == 3

    skipped[0] += HOUR
    for task in served:
        listener.used(task)
    assert await taken() == 4

    skipped[0] += HOUR
    assert await taken() == 6
    for _, writer in streams:
        writer.close()
    await listener.close()
