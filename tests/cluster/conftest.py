from __future__ import annotations

import os
from collections.abc import AsyncIterator, Iterator

import pytest
from cluster_tools import client_of
from numaplace.cluster.client import ApiClient
from numaplace.cluster.fake import FakeApiServer


@pytest.fixture(autouse=True)
def no_system_authorities(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each client would take 30 ms to load them."""
    monkeypatch.setenv("SSL_CERT_FILE", os.devnull)


@pytest.fixture
def api() -> Iterator[FakeApiServer]:
    server = FakeApiServer()
    with server.serving():
        yield server


@pytest.fixture
async def client(api: FakeApiServer) -> AsyncIterator[ApiClient]:
    with client_of(api.url) as client:
        yield client
