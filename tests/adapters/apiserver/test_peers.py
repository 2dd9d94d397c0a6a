"""Daemons of other nodes are known by the addresses of their pods."""

import asyncio
import base64
import json
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any

import pytest
from doubles.apiserver import FakeApiServer
from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.peers import FOLLOW_SECONDS, KNOWN_SECONDS, Peers
from numaplace.adapters.apiserver.tokens import AUDIENCE, REFUSED_SECONDS, account_of
from numaplace.adapters.apiserver.unchanged import WATCH_SECONDS
from numaplace.util.errors import PeerError
from waiting import until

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


@dataclass
class Followed:
    """A daemon to which the gate at 10.0.0.6 has just announced a pod."""

    api: FakeApiServer
    clock: Clock
    peers: Peers

    def lists(self) -> int:
        return sum("watch" not in query for _, _, query in self.api.requests)

    async def allows(self, address: str = "10.0.0.6") -> bool:
        return await self.peers.account_has("gate", address)

    async def watching(self) -> None:
        await until(lambda: self.peers._watched.at_seconds == self.clock.now, "a new watch")

    async def given_up(self) -> None:
        await until(lambda: not self.peers._announced.is_set(), "the end of the watches")

    async def wait(self, watches: int) -> None:
        for _ in range(watches):
            self.clock.now += WATCH_SECONDS
            self.api.bookmark()
            self.api.hang_up()
            await self.watching()


def gate_pod(name: str = "gate", **status: Any) -> dict[str, Any]:
    metadata = {"namespace": "infra", "name": name}
    return {"metadata": metadata, **pod(spec={"serviceAccountName": "gate"}, **status)}


@pytest.fixture
async def followed(api, client, monkeypatch) -> AsyncIterator[Followed]:
    monkeypatch.setattr("numaplace.adapters.apiserver.peers.ADMISSION_SECONDS", 0)
    api.put(gate_pod())
    clock = Clock()
    made = Followed(api, clock, Peers(client, Account(), clock))
    async with asyncio.TaskGroup() as tasks:
        following = tasks.create_task(made.peers.follow())
        assert await made.allows()
        made.peers.announced()
        await made.watching()
        yield made
        following.cancel()


async def test_after_a_quiet_minute_the_gate_waits_for_no_request(followed):
    await followed.wait(3)
    before = len(followed.api.requests)
    assert await followed.allows()
    assert (len(followed.api.requests), followed.lists()) == (before, 1)
    assert not await followed.allows("10.0.0.7")
    versions = [int(query["resourceVersion"]) for _, _, query in followed.api.requests if "watch" in query]
    assert versions == [2, 3, 4, 5], "from the list, and then from each bookmark"


@pytest.mark.parametrize(
    "change",
    [
        lambda api: api.delete("infra", "gate"),
        lambda api: api.put(gate_pod(phase="Failed")),
        lambda api: api.put(gate_pod(podIP="10.0.0.7")),
    ],
)
async def test_a_watched_gate_is_refused_as_soon_as_it_has_lost_its_address(followed, change):
    await followed.wait(2)
    change(followed.api)
    await followed.given_up()
    assert not await followed.allows()


async def test_a_silent_watch_counts_no_longer_than_a_list(followed):
    await followed.wait(2)
    followed.api.pods.clear()
    followed.clock.now += KNOWN_SECONDS
    assert not await followed.allows()


@pytest.mark.parametrize("fault", ["refused", "forgotten", "early"])
async def test_a_watch_that_fails_is_repeated_only_after_the_next_pod(followed, fault):
    await followed.wait(2)
    api, before = followed.api, len(followed.api.requests)
    followed.clock.now += 0 if fault == "early" else WATCH_SECONDS
    api.refuse |= {"watch": 503} if fault == "refused" else {}
    api.forget_history() if fault == "forgotten" else api.hang_up()
    await followed.given_up()
    assert len(api.requests) <= before + 1
    api.refuse.clear()
    assert await followed.allows()
    assert followed.lists() == 2
    followed.peers.announced()
    await followed.watching()


async def test_a_new_gate_is_recognized_beside_a_watched_one(followed):
    await followed.wait(2)
    followed.api.put(gate_pod("new", podIP="10.0.0.7"))
    assert await followed.allows("10.0.0.7")
    assert await followed.allows()


async def test_a_node_without_new_pods_stops_watching(followed):
    await followed.wait(int(FOLLOW_SECONDS / WATCH_SECONDS) - 1)
    followed.clock.now += WATCH_SECONDS
    followed.api.hang_up()
    await followed.given_up()
    assert await followed.allows()
    assert followed.lists() == 2
