"""The gate beside dead nodes, and beside clients that finish no TLS handshake."""

import asyncio
import gc
import ssl
from asyncio.sslproto import SSLProtocol
from contextlib import suppress

import msgspec
import pytest
from gate.gate_site import Site
from numaplace.adapters.apiserver.objects import KnownPod
from numaplace.api.turn import TurnResponse
from numaplace.gate import daemons, server
from numaplace.gate.daemons import Daemons
from numaplace.metrics.gate import GateMetrics
from numaplace.util.errors import PeerError
from numaplace.util.listener import listen_on
from numaplace.util.slices import at_once
from virtual_time import monotonic
from waiting import until


class Fleet(Daemons):
    """Daemons without a network. The probe of a node in ``silent`` times out."""

    def __init__(self, dead):
        metrics = GateMetrics(version="test", denial_reasons=())
        super().__init__("http", token_file=None, metrics=metrics, clock=monotonic)
        self.silent = {f"dead-{number}" for number in range(dead)}
        self.probed, self.in_flight, self.most_in_flight = set(), 0, 0
        for node in (*self.silent, "healthy"):
            self.set_urls(node, {node: node})

    async def _post(self, url, request, seconds):
        node = url.partition("/")[0]
        self.probed.add(node)
        if node not in self.silent:
            return TurnResponse()
        self.in_flight += 1
        self.most_in_flight = max(self.most_in_flight, self.in_flight)
        await asyncio.sleep(seconds)
        self.in_flight -= 1
        raise PeerError("no response", code=daemons.SILENT)


@pytest.mark.parametrize("dead", [0, 100, 1000])
async def test_dead_nodes_do_not_delay_the_probe_of_a_daemon_that_has_missed_one(dead):
    fleet = Fleet(dead)
    healthy = fleet.by_node["healthy"]
    for node in fleet.silent:
        fleet.by_node[node].failing_since = monotonic() - 60
    probing = asyncio.create_task(fleet.probe(lambda: False))
    await until(lambda: healthy.probe_at > monotonic() + 60)

    fleet.silent.add("healthy")
    healthy.probe_at = monotonic()
    await until(lambda: healthy.frozen)
    fleet.silent.remove("healthy")
    recovered_at = monotonic()
    await until(lambda: not healthy.frozen)
    # At worst, the next probe has just begun to time out.
    assert monotonic() - recovered_at < 3
    assert fleet.most_in_flight <= 200
    probing.cancel()
    await fleet.close()


async def test_each_dead_node_is_probed_again(monkeypatch):
    monkeypatch.setattr(daemons, "CHECK_SECONDS", 0.05)
    monkeypatch.setattr(daemons, "DEAD_SECONDS", 0.0)
    fleet = Fleet(40)
    probing = asyncio.create_task(fleet.probe(lambda: False))
    await until(lambda: fleet.probed >= fleet.silent)
    fleet.probed.clear()
    await until(lambda: fleet.probed >= fleet.silent)
    probing.cancel()
    await fleet.close()


def tls_buffers():
    return sum(isinstance(one, SSLProtocol) for one in gc.get_objects())


@pytest.mark.parametrize("ending", ["garbage", "closed", "timeout", "displaced"])
async def test_an_unfinished_handshake_leaves_no_buffer_for_the_garbage_collector(
    ending, tmp_path, monkeypatch
):
    monkeypatch.setattr(server, "HANDSHAKE_SECONDS", 3600 if ending == "displaced" else 0.1)
    monkeypatch.setattr(server, "GRACE_SECONDS", 0.01)
    Site(tmp_path).write_certificate()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "tls.crt", tmp_path / "tls.key")
    listener = server.serve(listen_on("127.0.0.1", 0), None, most=2, tls=lambda: context)
    gc.collect()
    gc.disable()
    try:
        before = tls_buffers()
        clients = [await asyncio.open_connection("127.0.0.1", listener.port) for _ in range(12)]
        for _, writer in clients:
            if ending == "garbage":
                writer.write(b"GET / HTTP/1.1\r\n\r\n")
            elif ending == "closed":
                writer.write_eof()
        for reader, _ in clients[:10]:
            with suppress(ConnectionError):
                await reader.read()
        kept = tls_buffers() - before
    finally:
        gc.enable()
    for _, writer in clients:
        writer.close()
    await listener.close()
    assert kept <= 4, "only the open connections, and those that are just ending, may have one"


async def test_a_node_s_newest_daemon_comes_last_even_if_an_earlier_page_lists_it():
    fleet = Fleet(dead=0)
    spec = msgspec.Raw(b'{"nodeName":"n1","containers":[{"ports":[{"name":"http","containerPort":80}]}]}')
    listing = fleet.listing()
    for uid, created in (("new", "2027-01-02T00:00:00Z"), ("old", "2027-01-01T00:00:00Z")):
        at_once(listing.take([KnownPod(uid, "numaplace", uid, spec, created=created, address="10.0.0.1")]))
    listing.complete()
    await fleet.close()
    assert list(fleet.by_node["n1"].urls) == ["old", "new"]
