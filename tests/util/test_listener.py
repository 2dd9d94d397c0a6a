"""Which connection makes room for a new one."""

import asyncio

import pytest
from numaplace.util.listener import Limits, Listener, listen_on
from waiting import until

HOUR = 3600.0


async def test_a_connection_in_use_makes_room_only_after_its_grace_period(monkeypatch):
    loop, skipped, paused = asyncio.get_running_loop(), [0.0], asyncio.Event()
    clock, call_later = loop.time, loop.call_later
    monkeypatch.setattr(loop, "time", lambda: clock() + skipped[0])
    monkeypatch.setattr(loop, "call_later", lambda *given: paused.set() or call_later(*given))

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
