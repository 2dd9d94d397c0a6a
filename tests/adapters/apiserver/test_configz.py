"""configz is read at the kubelet's own port, and the daemon's token goes only to a verified one."""

import asyncio
import base64
import ssl
import subprocess
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path

import pytest
import yaml
from doubles.apiserver import FakeApiServer
from numaplace.adapters.apiserver import configz
from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.credentials import find_credentials
from numaplace.util.errors import PeerError

BODY = b'{"kubeletconfig": {"from": "port"}}'
OK = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(BODY), BODY)
OWN_TOKEN = b"a.%b.c" % base64.urlsafe_b64encode(b'{"sub": "system:serviceaccount:numa:np"}').rstrip(b"=")
READER = "/api/v1/namespaces/numa/serviceaccounts/np-configz"


@pytest.fixture(scope="module")
def pki(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A service account's directory, with the certificates of the API server (``ca``) and of kubelets."""
    directory = tmp_path_factory.mktemp("pki")
    signed = "-CA ca.crt -CAkey ca.key"
    for name, names, issuer in (
        ("ca", "IP:127.0.0.1", ""),
        ("signed", "IP:127.0.0.1", signed),
        ("other-node", "DNS:n2", signed),
        ("self-signed", "DNS:n1", ""),
    ):
        arguments = (
            f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN={name} "
            f"-addext subjectAltName={names} -keyout {name}.key -out {name}.crt {issuer}"
        )
        subprocess.run(arguments.split(), check=True, capture_output=True, cwd=directory)
    (directory / "token").write_bytes(OWN_TOKEN)
    return directory


def tls(pki: Path, name: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pki / f"{name}.crt", pki / f"{name}.key")
    return context


@pytest.fixture
def api(pki: Path) -> Iterator[FakeApiServer]:
    """An API server that forbids nodes/proxy, as with the chart's permissions."""
    server = FakeApiServer()
    server.kubelets["n1"], server.refuse["configz"] = {"from": "proxy"}, 403
    server.objects.by_path[READER] = {"token": "reader"}
    with server.serving(tls=tls(pki, "ca")):
        yield server


@asynccontextmanager
async def kubelet(
    api: FakeApiServer, context: ssl.SSLContext, response: bytes = OK, **status: object
) -> AsyncIterator[list[bytes]]:
    """Serve the port of node n1, and yield the heads of its requests."""
    heads: list[bytes] = []

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(asyncio.IncompleteReadError, ConnectionError):
            heads.append(await reader.readuntil(b"\r\n\r\n"))
            writer.write(response)
            await reader.read()
        writer.transport.abort()

    async with await asyncio.start_server(respond, "127.0.0.1", 0, ssl=context) as server:
        usual = {
            "nodeInfo": {"kubeletVersion": "v1.33.0-eks"},
            "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": server.sockets[0].getsockname()[1]}},
        }
        api.objects.by_path["/api/v1/nodes/n1"] = {"status": usual | status}
        yield heads


async def fetch(api: FakeApiServer, pki: Path, *, verified: bool = False, kubeconfig: Path | None = None):
    env = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": api.url.rpartition(":")[2]}
    credentials = find_credentials(
        {"KUBECONFIG": str(kubeconfig)} if kubeconfig else env, service_account=pki
    )
    with closing(ApiClient(credentials, user_agent="t")) as client:
        return await configz.fetch_configz(client, "n1", credentials=credentials, verified=verified)


@pytest.mark.parametrize(
    ("certificate", "verified", "token"),
    [("signed", True, OWN_TOKEN), ("signed", False, OWN_TOKEN), ("self-signed", False, b"reader")],
)
async def test_only_a_verified_port_gets_the_daemons_own_token(api, pki, certificate, verified, token):
    async with kubelet(api, tls(pki, certificate)) as heads:
        assert await fetch(api, pki, verified=verified) == {"from": "port"}
    (head,) = heads
    assert head.startswith(b"GET /configz ")
    assert b"Bearer %b\r\n" % token in head
    assert (OWN_TOKEN in head) == (token == OWN_TOKEN)


@pytest.mark.parametrize("missing", ["account", "permission"])
async def test_without_the_reader_no_token_is_sent_and_the_permission_is_named(api, pki, missing):
    if missing == "account":
        del api.objects.by_path[READER]
    else:
        api.verbs["serviceaccounts"] = []
    async with kubelet(api, tls(pki, "self-signed")) as heads:
        with pytest.raises(PeerError, match=r"create on serviceaccounts/token .* numa/np-configz") as caught:
            await fetch(api, pki)
    assert (heads, caught.value.is_lasting) == ([], True)
    assert caught.value.code != "403", "the daemon would report a lack of get on nodes/configz instead"


@pytest.mark.parametrize("token", ["", None, "a\r\nb: c"])
async def test_an_unusable_token_of_the_reader_is_not_replaced_by_the_daemons(api, pki, token):
    api.objects.by_path[READER] = {"token": token}
    async with kubelet(api, tls(pki, "self-signed")) as heads:
        with pytest.raises(PeerError, match="has no token") as caught:
            await fetch(api, pki)
    assert (heads, caught.value.is_lasting) == ([], False)


@pytest.mark.parametrize(("certificate", "verified"), [("other-node", False), ("self-signed", True)])
async def test_a_wrong_certificate_gets_no_token(api, pki, certificate, verified):
    async with kubelet(api, tls(pki, certificate)) as heads:
        with pytest.raises(PeerError, match="certificate verify failed"):
            await fetch(api, pki, verified=verified)
    assert heads == []


async def test_the_port_is_also_tried_in_the_other_address_family(api, pki):
    addresses = [{"type": "InternalIP", "address": one} for one in ("::1", "127.0.0.1")]
    async with kubelet(api, tls(pki, "signed"), addresses=addresses):
        assert await fetch(api, pki) == {"from": "port"}


async def test_the_token_of_a_kubeconfig_needs_a_verified_certificate(api, pki, tmp_path):
    document = {
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
        "clusters": [{"name": "k", "cluster": {"server": api.url, "insecure-skip-tls-verify": True}}],
        "users": [{"name": "u", "user": {"token": "admin"}}],
    }
    (tmp_path / "config").write_text(yaml.safe_dump(document))
    del api.refuse["configz"]
    async with kubelet(api, tls(pki, "self-signed")) as heads:
        assert await fetch(api, pki, kubeconfig=tmp_path / "config") == {"from": "proxy"}
    assert heads == []


@pytest.mark.parametrize(
    "status",
    [
        {"nodeInfo": {"kubeletVersion": "v1.32.9"}},
        {"addresses": [{"type": "ExternalIP", "address": "127.0.0.1"}]},
        {"addresses": [{"type": "InternalIP", "address": "localhost"}]},
        {"daemonEndpoints": {}},
    ],
    ids=str,
)
async def test_an_old_kubelet_or_another_address_is_not_called(api, pki, status):
    async with kubelet(api, tls(pki, "signed"), **status) as heads:
        with pytest.raises(PeerError, match="proxy/configz: 403"):
            await fetch(api, pki)
    assert heads == []


@pytest.mark.parametrize(
    ("response", "code"),
    [
        (b"HTTP/1.1 307 X\r\nLocation: /elsewhere\r\nContent-Length: 0\r\n\r\n", "307"),
        (b"HTTP/1.1 500 X\r\nContent-Length: 0\r\n\r\n", "500"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]", "UNKNOWN"),
    ],
)
async def test_the_failure_of_the_port_is_reported_and_no_redirect_followed(api, pki, response, code):
    async with kubelet(api, tls(pki, "signed"), response) as heads:
        with pytest.raises(PeerError, match=r"^https://127\.0\.0\.1:") as caught:
            await fetch(api, pki)
    assert (caught.value.code, len(heads)) == (code, 1)


async def test_a_silent_port_leaves_the_proxy(api, pki, monkeypatch):
    monkeypatch.setattr(configz, "PORT_SECONDS", 0.05)
    del api.refuse["configz"]
    async with kubelet(api, tls(pki, "signed"), b""):
        assert await fetch(api, pki) == {"from": "proxy"}
