"""Requests for a turn that reach the daemon long after the gate has begun to wait for the response."""

import asyncio
from contextlib import asynccontextmanager, suppress

import pytest
from daemon_site import GPU, until
from gate.gate_site import gate_site
from gated_site import gated, spec
from numaplace.api.turn import TurnResponse
from numaplace.util.listener import Listener, listen_on
from steering_site import gpu_site
from turn_requests import request


@asynccontextmanager
async def delaying_proxy(port, *, seconds):
    """Yield a TCP proxy that connects to ``port`` at once, and begins to forward after ``seconds``."""

    async def forward(reader, writer):
        with suppress(OSError):
            while data := await reader.read(1 << 16):
                writer.write(data)
        writer.close()

    async def serve(client, _address):
        from_gate, to_gate = await asyncio.open_connection(sock=client.dup())
        from_daemon, to_daemon = await asyncio.open_connection("127.0.0.1", port)
        try:
            await asyncio.sleep(seconds)
            await asyncio.gather(forward(from_gate, to_daemon), forward(from_daemon, to_gate))
        finally:
            to_gate.close()
            to_daemon.close()

    proxy = Listener(listen_on("127.0.0.1", 0), serve)
    proxy.trust("127.0.0.1")
    try:
        yield proxy
    finally:
        await proxy.close()


async def test_every_binding_of_a_delayed_burst_gets_the_response_of_its_daemon(root, tmp_path):
    """Eight pods fit and are never bound, so the other 24 wait for as long as the daemon lets them."""
    async with (
        gated(gpu_site(root)) as served,
        delaying_proxy(served.node.port, seconds=0.7) as proxy,
        gate_site(tmp_path, nodes=()) as gate,
    ):
        gate.daemons["n1"] = proxy
        gate.announce_daemon("n1")
        await until(lambda: served.count("numaplace_turn_requests_total", outcome="checked"))
        names = [f"p{number}" for number in range(32)]
        for name in names:
            gate.pod(name, {GPU: "1"})
        await asyncio.gather(*(gate.bind(name, seconds=8) for name in names))
        results = await gate.metric("bindings_total")
        assert results.keys() <= {"steered", "unsteered", "busy"}, results
        assert sum(results.values()) == 32


@pytest.mark.parametrize(("wait_seconds", "most_seconds"), [(8, 7.95), (0.01, 0.001)])
async def test_the_time_of_a_request_runs_from_its_connection(root, monkeypatch, wait_seconds, most_seconds):
    waits = []

    async def take(_pod, *, wait_seconds, check):
        waits.append(wait_seconds)
        return TurnResponse()

    async with gated(gpu_site(root)) as served:
        monkeypatch.setattr(served.steerer.turns.verdicts, "take", take)
        reader, writer = await asyncio.open_connection("127.0.0.1", served.node.port)
        await served.page("/healthz")  # Connections are accepted in order.
        await asyncio.sleep(0.05)
        body = request(spec("late"), waitSeconds=wait_seconds)
        writer.write(b"POST /turn HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
        await reader.read()
        writer.close()
    assert 0 < waits[0] <= most_seconds
