"""The private attributes of aiohttp that the client uses. Assigning a renamed one would not fail."""

import asyncio
import inspect
import socket

import aiohttp
from aiohttp.client_proto import ResponseHandler
from cluster_tools import raw_server, read_request
from numaplace.adapters.apiserver.connection import Connector, session_options
from yarl import URL


async def test_aiohttp_has_the_attributes() -> None:
    handler = ResponseHandler(asyncio.get_running_loop())
    assert (handler._payload, handler._reading_paused) == (None, False)
    assert aiohttp.ClientRequest("GET", URL("https://server"), ssl=False)._ssl is False
    async with aiohttp.TCPConnector() as connector:
        assert isinstance(connector._factory(), ResponseHandler)
        assert "abort_ssl" in inspect.signature(connector._close).parameters


async def test_connections_use_our_handler() -> None:
    async def begin_body(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await read_request(reader)
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nabc")
        await reader.read()

    async with (
        raw_server(begin_body) as url,
        aiohttp.ClientSession(**session_options(Connector())) as session,
        session.get(url) as response,
    ):
        await response.content.readexactly(3)
        handler = response.connection.protocol
        assert handler._body_bytes() == 3
        assert handler.transport.get_extra_info("socket").getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
