"""What callers of the API server's client can rely on: which requests are made, and how often."""

import asyncio
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
from cluster_tools import client_of, raw_server, read_request
from doubles.apiserver import FakeApiServer
from numaplace.adapters.apiserver.client import CONFLICT, MERGE_PATCH, ApiClient
from numaplace.adapters.apiserver.responses import Limits
from numaplace.util.errors import PeerError
from virtual_time import skip
from waiting import until

THINGS = "/apis/example.com/v1/things"
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"


def thing(name: str, **fields: Any) -> dict[str, Any]:
    return {"metadata": {"name": name}, **fields}


async def test_short_requests_share_a_connection(api: FakeApiServer, client: ApiClient) -> None:
    await client.request("POST", THINGS, body=thing("a"))
    connections = set(api.connections)
    for _ in range(3):
        assert b'"a"' in await client.request("GET", f"{THINGS}/a")
    with pytest.raises(PeerError) as caught:
        await client.request("GET", f"{THINGS}/b")
    assert caught.value.code == "404"
    await client.request("GET", f"{THINGS}/a")
    assert api.connections == connections
    assert len(connections) == 1


async def test_an_object_that_has_changed_is_a_conflict(api: FakeApiServer, client: ApiClient) -> None:
    path = f"{THINGS}/a"
    await client.request("POST", THINGS, body=thing("a"))
    first = api.objects.by_path[path]
    await client.request("PUT", path, body={**first, "zones": 1})
    with pytest.raises(PeerError) as caught:
        await client.request("PUT", path, body={**first, "zones": 2})
    assert caught.value.code == CONFLICT
    with pytest.raises(PeerError) as caught:
        await client.request("POST", THINGS, body=thing("a"))
    assert caught.value.code == CONFLICT
    assert api.objects.by_path[path]["zones"] == 1


async def test_requests_at_once_each_get_their_own_answer(client: ApiClient) -> None:
    names = [f"thing-{number}" for number in range(10)]
    await asyncio.gather(*(client.request("POST", THINGS, body=thing(name)) for name in names))
    found = await asyncio.gather(*(client.request("GET", f"{THINGS}/{name}") for name in names))
    assert [name.encode() in text for name, text in zip(names, found, strict=True)] == [True] * 10


@pytest.mark.parametrize("method", ["GET", "POST"])
async def test_a_connection_closed_between_two_requests_loses_none(
    api: FakeApiServer, client: ApiClient, method: str
) -> None:
    await client.request("POST", THINGS, body=thing("a"))
    api.close_connections()
    await until(lambda: not api.connections)
    if method == "GET":
        await client.request("GET", f"{THINGS}/a")
    else:
        await client.request("POST", THINGS, body=thing("b"))
    assert [one for one, _, _ in api.requests] == ["POST", method]


@pytest.mark.parametrize(("method", "made"), [("GET", 2), ("PUT", 2), ("POST", 1), ("PATCH", 1)])
async def test_a_request_that_meets_a_closing_connection_is_only_repeated_if_that_is_safe(
    method: str, made: int
) -> None:
    """The server has read the request, and perhaps done what it asks for, when it closes the connection."""
    seen: list[str] = []

    async def once_answered(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        seen.append((await read_request(reader))[0])
        writer.write(OK)
        seen.append((await read_request(reader))[0])

    async with raw_server(once_answered) as url:
        with client_of(url) as client:
            await client.request("GET", "/first")
            second = client.request(method, "/second", body=None if method == "GET" else {})
            if made == 2:
                assert await second == b"{}"
            else:
                with pytest.raises(PeerError, match="closed the connection") as caught:
                    await second
                assert caught.value.code == "UNAVAILABLE"
    assert seen == ["GET"] + [method] * made


async def test_a_server_that_closes_every_connection_gets_one_repetition() -> None:
    seen: list[str] = []

    async def closed(reader: asyncio.StreamReader, _: asyncio.StreamWriter) -> None:
        seen.append((await read_request(reader))[0])

    async with raw_server(closed) as url:
        with client_of(url) as client, pytest.raises(PeerError):
            await client.request("GET", "/x")
    assert seen == ["GET", "GET"]


@pytest.mark.parametrize(
    "answer",
    [
        OK + b"HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}",
        b"HTTP/1.0 200 OK\r\n\r\n{}",
    ],
)
async def test_after_such_an_answer_the_connection_is_not_used_again(answer: bytes) -> None:
    connections: list[int] = []

    async def answered(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connections.append(1)
        await read_request(reader)
        writer.write(answer)
        if b"close" in answer or b"HTTP/1.0" in answer:
            await writer.drain()
            writer.close()
            await writer.wait_closed()
        else:
            await read_request(reader)

    async with raw_server(answered) as url:
        with client_of(url) as client:
            assert await client.request("GET", "/x") == b"{}"
            assert await client.request("GET", "/x") == b"{}"
    assert len(connections) == 2


async def test_what_comes_without_a_request_is_no_answer_to_the_next_one() -> None:
    """HAProxy says 408 to an idle client before it hangs up."""
    impatient = asyncio.Event()
    said = asyncio.Event()

    async def answered(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await read_request(reader)
        writer.write(OK)
        await impatient.wait()
        if not said.is_set():
            writer.write(b"HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n")
            await writer.drain()
            said.set()
        await reader.read()

    async with raw_server(answered) as url:
        with client_of(url) as client:
            await client.request("GET", "/x")
            impatient.set()
            await said.wait()
            assert await client.request("GET", "/x") == b"{}"


async def test_the_answer_of_a_request_that_was_cancelled_goes_to_no_other() -> None:
    begun, again = asyncio.Event(), asyncio.Event()

    async def answered(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        first = not begun.is_set()
        await read_request(reader)
        if first:
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nfir")
            await writer.drain()
            begun.set()
            await again.wait()
            writer.write(b"st")
        else:
            writer.write(OK)
        await reader.read()

    async with raw_server(answered) as url:
        with client_of(url) as client:
            cancelled = asyncio.create_task(client.request("GET", "/first"))
            await begun.wait()
            cancelled.cancel()
            await asyncio.wait({cancelled})
            assert await client.request("GET", "/second") == b"{}"
            again.set()


async def test_an_idle_connection_is_closed(api: FakeApiServer) -> None:
    with client_of(api.url, Limits(idle_seconds=0.05)) as client:
        await client.request("POST", THINGS, body=thing("a"))
        await until(lambda: not api.connections)
        await client.request("GET", f"{THINGS}/a")


async def sent_head(method: str, path: str, **request: Any) -> bytes:
    seen: list[bytes] = []

    async def answered(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        seen.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(OK)
        await reader.read()

    async with raw_server(answered) as url:
        with client_of(url) as client:
            await client.request(method, path, **request)
    return seen[0]


@pytest.mark.parametrize(("content_type", "body"), [(MERGE_PATCH, {}), ("application/json-patch+json", [])])
async def test_a_patch_says_its_type(content_type: str, body: object) -> None:
    head = (await sent_head("PATCH", "/x", body=body, content_type=content_type)).decode()
    assert {f"Content-Type: {content_type}", "Content-Length: 2"} <= set(head.splitlines())


async def test_path_and_query_are_sent_as_given() -> None:
    head = await sent_head("GET", "/pods/../a%2Fb", query={"continue": "a+b/c=&d e"})
    target = urlsplit(head.split()[1].decode())
    assert (target.path, parse_qs(target.query)) == ("/pods/../a%2Fb", {"continue": ["a+b/c=&d e"]})
    assert b"accept-encoding" not in head.lower()


async def test_proxy_variables_are_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    async def proxy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await read_request(reader)
        writer.write(b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n")

    async with raw_server(proxy) as url:
        for name in ("http_proxy", "HTTP_PROXY"):
            monkeypatch.setenv(name, url)
        for name in ("no_proxy", "NO_PROXY"):
            monkeypatch.setenv(name, "127.0.0.0/8")
        assert (await sent_head("GET", "/x")).startswith(b"GET /x ")


async def test_a_watch_outlives_the_renewal_of_credentials(api: FakeApiServer) -> None:
    query = {"watch": "1", "resourceVersion": "1"}
    with client_of(api.url, Limits(renew_seconds=0.0)) as client:
        async with client.lines("/api/v1/pods", query, silence_seconds=10.0) as lines:
            await client.request("POST", THINGS, body=thing("a"))
            api.bookmark()
            assert b"BOOKMARK" in await anext(lines)
    # The fake notices that a watch is closed when it writes to it.
    await until(lambda: api.bookmark() or not api.connections)


@pytest.mark.parametrize("ours", [ValueError, TimeoutError, OSError, EOFError])
async def test_an_error_of_whoever_reads_lines_is_not_the_servers(
    api: FakeApiServer, client: ApiClient, ours: type[Exception]
) -> None:
    async def read() -> None:
        query = {"watch": "1", "resourceVersion": "1"}
        async with client.lines("/api/v1/pods", query, silence_seconds=10.0) as lines:
            async for _ in lines:
                raise ours("a bug")

    api.bookmark()
    with pytest.raises(ours, match="a bug"):
        await read()


@pytest.mark.parametrize("status", [429, 503])
async def test_a_request_is_not_repeated_before_its_retry_after(api, client, status):
    for name in "ab":
        await client.request("POST", THINGS, body=thing(name))
    api.refuse_once["objects"], api.retry_after = status, "30"
    for remaining in (30, 20, 10):
        with pytest.raises(PeerError, match="objects is refused") as caught:
            await client.request("GET", f"{THINGS}/a")
        assert caught.value.code == str(status)
        assert caught.value.retry_after_seconds == pytest.approx(remaining, abs=2)
        await client.request("GET", f"{THINGS}/b")
        skip(10)
    await client.request("GET", f"{THINGS}/a")
    assert [path for _, path, _ in api.requests].count(f"{THINGS}/a") == 2
