"""The certificate that replicas keep in a Secret and in the webhook's caBundle."""

import asyncio
import base64
from datetime import UTC, datetime, timedelta

import pytest
from adapters.apiserver.cluster_tools import client_of
from doubles.apiserver import FakeApiServer
from gate_site import gate_site
from numaplace.gate.certificates import DirectoryCertificate, KeyPair, SecretCertificate, self_signed
from numaplace.util.errors import PeerError
from virtual_time import monotonic, skip
from waiting import until

SECRETS = "/api/v1/namespaces/ns/secrets"
CONFIGURATIONS = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
MUTATING = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations"


class Cluster:
    def __init__(self, api, client):
        self.objects, self.client, self.now = api.objects, client, datetime.now(UTC)
        self.objects.create(SECRETS, {"metadata": {"name": "tls"}})
        webhooks = [{"clientConfig": {"service": {"name": "gate"}}, "timeoutSeconds": 3}]
        self.objects.create(CONFIGURATIONS, {"metadata": {"name": "hook"}, "webhooks": webhooks})

    def replica(self, service="gate", ahead=timedelta(0), **more):
        names = {"namespace": "ns", "secret": "tls", "service": service, "configuration": "hook"}
        return SecretCertificate(self.client, **names, **more, now=lambda: self.now + ahead)

    @property
    def client_config(self):
        return self.objects.by_path[f"{CONFIGURATIONS}/hook"]["webhooks"][0]["clientConfig"]

    def trusts(self, pair):
        return pair.pem in base64.b64decode(self.client_config["caBundle"])


@pytest.fixture
async def cluster():
    api = FakeApiServer()
    with api.serving() as url, client_of(url) as client:
        yield Cluster(api, client)


async def test_racing_replicas_agree_and_then_write_nothing(cluster):
    replicas = [cluster.replica() for _ in range(3)]
    for outcome in await asyncio.gather(*(one.refresh() for one in replicas), return_exceptions=True):
        assert outcome is None or (isinstance(outcome, PeerError) and outcome.code == "409")
    stored = dict(cluster.objects.by_path)
    for one in replicas:
        await one.refresh()
    assert len({one.current.pem for one in replicas}) == 1
    assert cluster.trusts(replicas[0].current)
    assert cluster.client_config["service"] == {"name": "gate"}
    assert cluster.objects.by_path == stored


async def test_each_replica_stays_trusted_through_renewals(cluster):
    first, second = replicas = [cluster.replica(), cluster.replica()]
    for one in replicas:
        await one.refresh()
    for _ in range(2):
        old = first.current
        cluster.now += timedelta(days=250)
        await first.refresh()
        assert first.current.pem == old.pem
        for one in (second, first):
            assert all(cluster.trusts(each.current) for each in replicas)
            await one.refresh()
        assert first.current.pem == second.current.pem != old.pem
    assert base64.b64decode(cluster.client_config["caBundle"]).count(b"BEGIN CERTIFICATE") == 2


@pytest.mark.parametrize("damage", ["bundle", "secret", "key", "expiry"])
async def test_damage_is_repaired_in_one_round(cluster, damage):
    replica = cluster.replica()
    await replica.refresh()
    data = cluster.objects.by_path[f"{SECRETS}/tls"]["data"]
    if damage == "bundle":
        del cluster.client_config["caBundle"]
    elif damage == "secret":
        data.clear()
    elif damage == "key":
        data["tls.key"] = base64.b64encode(self_signed("other", cluster.now).key).decode()
    else:
        cluster.now += timedelta(days=400)
    await replica.refresh()
    assert cluster.trusts(replica.current)
    assert replica.current.expires > cluster.now
    stored = cluster.objects.by_path[f"{SECRETS}/tls"]["data"]
    assert (
        KeyPair(*(base64.b64decode(stored[one]) for one in ("tls.crt", "tls.key"))).pem == replica.current.pem
    )


def test_a_key_is_loaded_without_a_temporary_directory_or_pythons_memfd_create(tmp_path, monkeypatch):
    """The gate's root is read-only, and conda's builds of Python lack that function."""
    monkeypatch.delattr("os.memfd_create", raising=False)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "missing"))
    assert self_signed("gate.svc", datetime.now(UTC)).serves("gate.svc")


def is_valid(pair, now):
    return pair.certificate.not_valid_before_utc <= now < pair.certificate.not_valid_after_utc


async def test_a_clock_in_local_time_issues_a_valid_certificate(cluster):
    replica = cluster.replica(ahead=timedelta(hours=14))
    await replica.refresh()
    assert is_valid(replica.current, cluster.now)


async def test_a_certificate_from_the_future_is_replaced_once_the_clock_is_right(cluster):
    replica = cluster.replica()
    for days in (30, -30, 0):
        cluster.now += timedelta(days=days)
        await replica.refresh()
        assert cluster.trusts(replica.current)
    assert is_valid(replica.current, cluster.now)


@pytest.mark.parametrize("days_ahead", [(2, 0), (0, 300), (3650, 0), (0, -20000), (-400, 0, 400)], ids=str)
async def test_replicas_with_different_clocks_agree_on_a_certificate_that_is_valid_by_each(
    cluster, days_ahead
):
    replicas = [cluster.replica(ahead=timedelta(days=days)) for days in days_ahead]
    for one in replicas * 2:
        await one.refresh()
    stored = dict(cluster.objects.by_path)
    for one in replicas:
        await one.refresh()
        assert cluster.trusts(one.current)
        assert all(is_valid(one.current, cluster.now + timedelta(days=days)) for days in days_ahead)
    assert cluster.objects.by_path == stored


async def test_a_renamed_service_gets_a_new_certificate(cluster):
    await cluster.replica().refresh()
    renamed = cluster.replica("other")
    await renamed.refresh()
    assert renamed.current.serves("other.ns.svc")


async def test_the_mutating_webhooks_trust_the_replica_through_a_renewal(cluster):
    webhooks = [{"clientConfig": {}}, {"clientConfig": {}}]
    cluster.objects.create(MUTATING, {"metadata": {"name": "last"}, "webhooks": webhooks})
    replica, served = cluster.replica(mutating_configuration="last"), set()
    for days in (0, 250, 0):
        cluster.now += timedelta(days=days)
        await replica.refresh()
        served.add(replica.current.pem)
        for webhook in cluster.objects.by_path[f"{MUTATING}/last"]["webhooks"]:
            assert replica.current.pem in base64.b64decode(webhook["clientConfig"]["caBundle"])
    assert len(served) == 2


async def test_a_missing_mutating_configuration_is_reported_and_bindings_are_served(cluster):
    replica = cluster.replica(mutating_configuration="last")
    with pytest.raises(PeerError, match="404"):
        await replica.refresh()
    assert cluster.trusts(replica.current)


async def test_a_refresh_is_not_repeated_before_its_retry_after(tmp_path, monkeypatch):
    times = []

    async def refuse(_):
        times.append(monotonic())
        raise PeerError("too many requests", code="429", retry_after_seconds=30)

    async with gate_site(tmp_path) as site:
        monkeypatch.setattr(DirectoryCertificate, "refresh", refuse)
        await site.wait_metric("problem", {"certificate": 1})
        await until(lambda: skip(1) or len(times) > 1, limit_seconds=60)
    assert times[1] - times[0] >= 30
