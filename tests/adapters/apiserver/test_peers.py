"""Daemons of other nodes are known by the addresses of their pods."""

import asyncio
import base64
import json
from typing import Any

import pytest
from doubles.apiserver import FakeApiServer
from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.peers import KNOWN_SECONDS, Peers
from numaplace.adapters.apiserver.tokens import AUDIENCE, REFUSED_SECONDS, account_of
from numaplace.util.errors import PeerError

PODS = "/api/v1/namespaces/infra/pods"


def token(subject: str) -> str:
    claims = base64.urlsafe_b64encode(json.dumps({"sub": subject, "iat": 1}).encode()).decode().rstrip("=")
    return f"Bearer e30.{claims}.c2ln"


class Account:
    """Credentials of the service account numaplace in the namespace infra."""

    def authorization(self) -> str:
        return token("system:serviceaccount:infra:numaplace")

    def tls(self) -> None:
        return None


class Clock:
    now = 100.0

    def __call__(self) -> float:
        return self.now


def pod(**changes: Any) -> dict[str, Any]:
    spec = {"serviceAccountName": "numaplace", **changes.pop("spec", {})}
    return {"spec": spec, "status": {"phase": "Running", "podIP": "10.0.0.6", **changes}}


async def test_a_token_of_the_account_and_audience_counts_at_any_address(api, client) -> None:
    gate, clock = "system:serviceaccount:infra:gate", Clock()
    api.objects.tokens = {"good": (gate, AUDIENCE), "api": (gate, "api"), "other": (f"{gate}s", AUDIENCE)}
    peers = Peers(client, Account(), clock)
    for number, bad in enumerate(("api", "other", "guessed")):
        for _ in range(3):
            assert not await peers.account_has("gate", f"10.0.1.{number}", bad)
    assert all(await asyncio.gather(*(peers.account_has("gate", "10.0.0.1", "good") for _ in range(9))))
    assert await peers.account_has("infra/gate", "10.0.1.0", "good")
    assert len(api.requests) == 4, "one review for each address"
    del api.objects.tokens["good"]
    clock.now += KNOWN_SECONDS
    assert not await peers.account_has("gate", "10.0.0.1", "good")


@pytest.mark.parametrize(
    ("pods", "known"),
    [
        ([pod()], True),
        ([], False),
        ([pod(phase="Succeeded")], False),
        ([pod(podIP="10.0.0.7")], False),
        ([pod(spec={"serviceAccountName": "other"})], False),
        ([pod(spec={"hostNetwork": True})], False),
        ([pod(phase="Failed"), pod()], True),
    ],
)
async def test_only_a_running_pod_of_our_account_is_one(
    api: FakeApiServer, client: ApiClient, pods: list[dict[str, Any]], known: bool
) -> None:
    api.objects.by_path[PODS] = {"items": pods}
    assert await Peers(client, Account(), Clock()).has("10.0.0.6") is known
    ((_, _, query),) = api.requests
    assert query == {
        "fieldSelector": "status.podIP=10.0.0.6,spec.serviceAccountName=numaplace",
        "resourceVersion": "0",
    }


@pytest.mark.parametrize("addresses", [("10.0.0.6", "fd00::6"), ("fd00::6", "10.0.0.6")])
@pytest.mark.parametrize("host_network", [False, True])
async def test_a_dual_stack_gate_is_known_by_both_addresses(api, client, addresses, host_network) -> None:
    spec = {"serviceAccountName": "gate", "hostNetwork": host_network}
    gate = pod(spec=spec, podIP=addresses[0], podIPs=[{"ip": one} for one in addresses])
    api.objects.by_path[PODS] = {"items": [gate]}
    peers = Peers(client, Account(), Clock())
    assert [await peers.account_has("gate", one) for one in addresses] == [not host_network] * 2
    assert not await peers.account_has("gate", "fd00::7")


async def test_the_api_server_is_not_asked_again_and_again(api: FakeApiServer, client: ApiClient) -> None:
    api.objects.by_path[PODS] = {"items": [pod()]}
    clock = Clock()
    peers = Peers(client, Account(), clock)
    assert [await peers.has("10.0.0.6") for _ in range(20)] == [True] * 20
    assert len(api.requests) == 1
    strangers = await asyncio.gather(*(peers.has(f"10.0.1.{n}") for n in range(100)), return_exceptions=True)
    assert {type(answer) for answer in strangers if answer is not False} == {PeerError}
    assert len(api.requests) < 10
    api.objects.by_path[PODS] = {"items": []}
    clock.now += KNOWN_SECONDS + 1
    assert not await peers.has("10.0.0.6")


async def test_without_a_response_it_is_unknown(api: FakeApiServer, client: ApiClient) -> None:
    api.objects.by_path[PODS] = {"items": [pod()]}
    api.refuse["objects"] = 403
    with pytest.raises(PeerError):
        await Peers(client, Account(), Clock()).has("10.0.0.6")


async def test_concurrent_requests_of_a_stranger_do_not_shut_out_a_daemon(api, client):
    api.objects.by_path[PODS] = {"items": [pod()]}
    peers = Peers(client, Account(), Clock())
    assert await asyncio.gather(*(peers.has("10.0.1.1") for _ in range(12))) == [False] * 12
    assert len(api.requests) == 1
    assert await peers.has("10.0.0.6")


@pytest.mark.parametrize(
    ("authorization", "account"),
    [
        (token("system:serviceaccount:infra:numaplace"), ("infra", "numaplace")),
        (token("admin"), None),
        ("Bearer opaque", None),
        ("Bearer a.b.c", None),
        ("", None),
    ],
)
def test_whose_token_it_is(authorization: str, account: tuple[str, str] | None) -> None:
    assert account_of(authorization) == account


async def test_a_persistent_stranger_causes_few_lists_and_does_not_delay_a_new_pod(api, client):
    api.objects.by_path[PODS] = {"items": []}
    clock = Clock()
    peers = Peers(client, Account(), clock)
    for _ in range(120):
        assert not await peers.account_has("gate", "10.0.1.1")
        clock.now += 1
    assert len(api.requests) == 9, "at 0, 1, 2, 4, 8, 16, 32, 62 and 92 s"
    api.objects.by_path[PODS] = {"items": [pod(spec={"serviceAccountName": "gate"})]}
    assert await peers.account_has("gate", "10.0.0.6")


async def test_many_strangers_cause_few_lists(api, client):
    api.objects.by_path[PODS] = {"items": []}
    clock = Clock()
    peers = Peers(client, Account(), clock)
    for number in range(1200):
        await peers.account_has("gate", f"10.0.1.{number % 200}")
        clock.now += 0.1
    assert len(api.requests) < 20


async def test_the_gate_is_recognized_as_soon_as_a_slow_import_has_ended(api, client, monkeypatch):
    api.objects.by_path[PODS] = {"items": [pod(spec={"serviceAccountName": "gate"})]}
    clock = Clock()
    peers = Peers(client, Account(), clock)
    with monkeypatch.context() as importing:
        importing.setattr(client, "load", asyncio.Event().wait)
        importing.setattr("numaplace.adapters.apiserver.peers.LIST_SECONDS", 0)
        for _ in range(20):
            assert not await peers.account_has("infra/gate", "10.0.0.6")
            clock.now += 1
    assert await peers.account_has("infra/gate", "10.0.0.6")


@pytest.mark.parametrize("bearer", ["", "good"])
async def test_the_gate_is_recognized_within_a_second_after_an_outage(api, client, bearer):
    api.objects.by_path[PODS] = {"items": [pod(spec={"serviceAccountName": "gate"})]}
    api.objects.tokens = {"good": ("system:serviceaccount:infra:gate", AUDIENCE)}
    api.refuse["objects"], clock = 503, Clock()
    peers = Peers(client, Account(), clock)
    for _ in range(37):
        assert not await peers.account_has("gate", "10.0.0.6", bearer)
        clock.now += 1
    api.refuse.clear()
    assert await peers.account_has("gate", "10.0.0.6", bearer)


async def test_a_client_with_an_invalid_token_causes_one_review_in_five_seconds(api, client):
    clock = Clock()
    peers = Peers(client, Account(), clock)
    for _ in range(2 * int(REFUSED_SECONDS)):
        assert not await peers.account_has("gate", "10.0.0.6", "expired")
        clock.now += 1
    assert len(api.requests) == 2
