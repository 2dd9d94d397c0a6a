import asyncio
import json
import re
import shutil
import ssl
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, nullcontext, suppress
from pathlib import Path
from typing import Any

import pytest
import yaml
from cluster_tools import raw_server
from doubles.apiserver import FakeApiServer
from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.credentials import find_credentials
from numaplace.adapters.apiserver.responses import Limits
from numaplace.util.errors import InputError, PeerError

IN_POD = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": "6443"}


def test_outside_a_cluster_there_are_none(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Not even those of ~/.kube/config: a daemon on a laptop must not write Events to a real cluster."""
    (tmp_path / ".kube").mkdir()
    (tmp_path / ".kube/config").write_text(kubeconfig("http://prod:1"))
    monkeypatch.setenv("HOME", str(tmp_path))
    with pytest.raises(InputError, match="not in a pod"):
        find_credentials({}, service_account=tmp_path)


def test_a_pod_without_a_token(tmp_path: Path) -> None:
    with pytest.raises(InputError, match="no service account token"):
        find_credentials(IN_POD, service_account=tmp_path)


def kubeconfig(server: str, **user: Any) -> str:
    return yaml.safe_dump(
        {
            "kind": "Config",
            "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
            "clusters": [{"name": "k", "cluster": {"server": server}}],
            "users": [{"name": "u", "user": user}],
        }
    )


async def request_with(file: Path, limits: Limits | None = None) -> bytearray:
    found = find_credentials({"KUBECONFIG": str(file)}, service_account=file.parent)
    with closing(ApiClient(found, user_agent="t", limits=limits)) as client:
        return await client.request("GET", "/x")


async def echo_head(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    head = await reader.readuntil(b"\r\n\r\n")
    writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(head), head))
    await reader.read()


async def test_kubeconfig(tmp_path: Path) -> None:
    file = tmp_path / "config"
    async with raw_server(echo_head) as url:
        file.write_text(kubeconfig(f"{url}/base/", token="abc"))
        head = await request_with(file)
    assert head.startswith(b"GET /base/x ")
    assert b"authorization: Bearer abc\r\n" in head


async def test_a_kubeconfigs_proxy_is_used(tmp_path: Path) -> None:
    file = tmp_path / "config"
    async with raw_server(echo_head) as proxy, raw_server(echo_head) as server:
        document = yaml.safe_load(kubeconfig(server, token="abc"))
        document["clusters"][0]["cluster"]["proxy-url"] = proxy
        file.write_text(yaml.safe_dump(document))
        assert (await request_with(file)).startswith(f"GET {server}/x ".encode())


async def test_a_program_that_hangs_holds_up_a_request_for_a_limited_time(tmp_path: Path) -> None:
    program = {"apiVersion": "client.authentication.k8s.io/v1", "command": "sleep", "args": ["20"]}
    file = tmp_path / "config"
    file.write_text(kubeconfig("http://127.0.0.1:1", exec=program))
    with pytest.raises(PeerError, match="not read within") as caught:
        await request_with(file, Limits(credentials_seconds=0.1))
    assert caught.value.code == "CREDENTIALS"


def renewing_client(file: Path) -> closing[ApiClient]:
    found = find_credentials({"KUBECONFIG": str(file)}, service_account=file.parent)
    return closing(ApiClient(found, user_agent="t", limits=Limits(renew_seconds=0.0)))


async def token_sent(client: ApiClient, api: FakeApiServer, *, status: int = 200) -> str:
    if status != 200:
        api.refuse_once["list"] = status
    with pytest.raises(PeerError, match=str(status)) if status != 200 else nullcontext():
        await client.request("GET", "/api/v1/pods")
    return api.authorizations[-1].removeprefix("Bearer ")


async def test_a_kubeconfig_and_its_token_file_are_read_again(tmp_path: Path, api: FakeApiServer) -> None:
    file, token = tmp_path / "config", tmp_path / "rotated"
    file.write_text(kubeconfig(api.url, token="one"))
    with renewing_client(file) as client:
        assert await token_sent(client, api) == "one"
        file.write_text(kubeconfig(api.url, token="one", tokenFile="rotated"))
        for text in ("two", "three"):
            token.write_text(f"{text}\n")
            assert await token_sent(client, api) == text
        token.unlink()
        assert await token_sent(client, api, status=401) == "three"
        with pytest.raises(PeerError, match=r"No such file.*rotated"):
            await token_sent(client, api)


@pytest.mark.parametrize(
    ("expiry", "before_401"),
    [(None, "one"), ("2999-01-01T00:00:00Z", "one"), ("2001-01-01T00:00:00Z", "two")],
)
async def test_a_plugin_runs_again_after_a_failure_its_expiry_or_401(tmp_path, api, expiry, before_401):
    file, output = tmp_path / "config", tmp_path / "output"
    version = {"apiVersion": "client.authentication.k8s.io/v1"}
    file.write_text(kubeconfig(api.url, exec={**version, "command": "cat", "args": [str(output)]}))

    def issue(token: str) -> None:
        status = {"token": token} | ({"expirationTimestamp": expiry} if expiry else {})
        output.write_text(json.dumps({**version, "kind": "ExecCredential", "status": status}))

    with renewing_client(file) as client:
        with pytest.raises(PeerError, match="neither a token nor a certificate"):
            await token_sent(client, api)
        issue("one")
        assert await token_sent(client, api) == "one"
        issue("two")
        assert await token_sent(client, api, status=401) == before_401
        assert await token_sent(client, api) == "two"


def test_a_kubeconfig_that_does_not_exist(tmp_path: Path) -> None:
    with pytest.raises(InputError, match=r"KUBECONFIG: .*nowhere: no such file"):
        find_credentials({"KUBECONFIG": str(tmp_path / "nowhere")}, service_account=tmp_path)


@pytest.mark.parametrize("text", ["", "a: [", "kind: Config"])
async def test_a_bad_kubeconfig_is_named(tmp_path: Path, text: str) -> None:
    file = tmp_path / "config"
    file.write_text(text)
    with pytest.raises(PeerError, match=f"^KUBECONFIG: {file}: ") as caught:
        await request_with(file)
    assert caught.value.code == "CREDENTIALS"


@pytest.fixture
def account(tmp_path: Path) -> Path:
    """A service account whose authority has signed the server's own certificate."""
    openssl = shutil.which("openssl")
    if openssl is None:
        pytest.skip("needs openssl for a certificate")
    arguments = (
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=kubernetes "
        "-addext subjectAltName=IP:127.0.0.1 -keyout key -out ca.crt"
    )
    subprocess.run([openssl, *arguments.split()], check=True, capture_output=True, cwd=tmp_path)
    (tmp_path / "token").write_text("one\n")
    return tmp_path


@asynccontextmanager
async def tls_server(account: Path, seen: list[str]) -> AsyncIterator[dict[str, str]]:
    """Yield a pod's variables for a server that notes tokens, and accepts only the present one."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                head = (await reader.readuntil(b"\r\n\r\n")).decode()
                seen.extend(re.findall(r"(?i:authorization): Bearer (.*)\r\n", head))
                status = 200 if seen[-1] == (account / "token").read_text().strip() else 401
                writer.write(b"HTTP/1.1 %d X\r\nContent-Length: 2\r\n\r\n{}" % status)
        writer.transport.abort()

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(account / "ca.crt", account / "key")
    async with await asyncio.start_server(answer, "127.0.0.1", 0, ssl=tls) as server:
        yield {**IN_POD, "KUBERNETES_SERVICE_PORT": str(server.sockets[0].getsockname()[1])}


def pod_client(env: dict[str, str], account: Path, **limits: float) -> closing[ApiClient]:
    found = find_credentials(env, service_account=account)
    return closing(ApiClient(found, user_agent="t", limits=Limits(**limits)))


async def test_in_a_pod_the_token_is_read_again_after_a_while(account: Path) -> None:
    seen: list[str] = []
    async with tls_server(account, seen) as env:
        with pod_client(env, account, renew_seconds=0.0) as client:
            assert await client.request("GET", "/x") == b"{}"
            (account / "token").write_text("two\n")
            assert await client.request("GET", "/x") == b"{}"
    assert seen == ["one", "two"]


async def test_in_a_pod_the_token_is_read_again_after_401(account: Path) -> None:
    seen: list[str] = []
    async with tls_server(account, seen) as env:
        with pod_client(env, account) as client:
            await client.request("GET", "/x")
            (account / "token").write_text("two\n")
            with pytest.raises(PeerError, match="401"):
                await client.request("GET", "/x")
            await client.request("GET", "/x")
    assert seen == ["one", "one", "two"]


@pytest.mark.parametrize("text", [None, ""], ids=["missing", "empty"])
async def test_in_a_pod_the_last_token_outlasts_its_file(account: Path, text: str | None) -> None:
    found = find_credentials(IN_POD, service_account=account)
    assert found.authorization() == "Bearer one"
    (account / "token").unlink()
    if text is not None:
        (account / "token").write_text(text)
    assert found.authorization() == "Bearer one"
    found.rejected()
    with pytest.raises(PeerError, match="service account"):
        found.authorization()


def test_an_ipv6_service_address_gets_brackets(account: Path) -> None:
    found = find_credentials({**IN_POD, "KUBERNETES_SERVICE_HOST": "fd00::1"}, service_account=account)
    assert found.configuration().host == "https://[fd00::1]:6443"


async def test_a_certificate_for_another_name_is_rejected(account: Path) -> None:
    seen: list[str] = []
    async with tls_server(account, seen) as env:
        with (
            pod_client({**env, "KUBERNETES_SERVICE_HOST": "localhost"}, account) as client,
            pytest.raises(PeerError, match=r"(?i)certificate|hostname"),
        ):
            await client.request("GET", "/x")
    assert seen == []


async def test_a_token_that_cannot_be_read_is_survived(account: Path) -> None:
    found = find_credentials(IN_POD, service_account=account)
    (account / "token").unlink()
    with pytest.raises(PeerError, match="service account"):
        await ApiClient(found, user_agent="t").request("GET", "/x")


@pytest.mark.parametrize(
    "token", [b"one\r\nX-Other: two", b"one\ntwo\n", b"\n", b"\xff", b"one\0", b"x" * 100_000]
)
async def test_a_token_that_cannot_be_a_header_is_not_sent(account: Path, token: bytes) -> None:
    (account / "token").write_bytes(token)
    found = find_credentials(IN_POD, service_account=account)
    with pytest.raises(PeerError, match=r"^service account: (the token is|.* can't decode) ") as caught:
        await ApiClient(found, user_agent="t").request("GET", "/x")
    assert caught.value.code == "CREDENTIALS"
    assert "two" not in str(caught.value)


async def test_a_kubeconfigs_token_that_cannot_be_a_header_is_not_sent(tmp_path: Path) -> None:
    file = tmp_path / "config"
    file.write_text(kubeconfig("http://127.0.0.1:1", token="one\r\nX-Other: two"))
    found = find_credentials({"KUBECONFIG": str(file)}, service_account=tmp_path)
    with pytest.raises(PeerError, match="the token is") as caught:
        await ApiClient(found, user_agent="t").request("GET", "/x")
    assert caught.value.code == "CREDENTIALS"


def test_finding_credentials_does_not_import_the_client(tmp_path: Path) -> None:
    """The daemon does this before it registers with the kubelet."""
    (tmp_path / "token").write_text("t")
    code = (
        "import sys; from pathlib import Path;"
        "import numaplace.daemon.apiserver.cluster, numaplace.adapters.apiserver.credentials as c;"
        f"c.find_credentials({IN_POD!r}, service_account=Path({str(tmp_path)!r}));"
        "print({'kubernetes', 'aiohttp'} & sys.modules.keys())"
    )
    done = subprocess.run([sys.executable, "-c", code], check=True, capture_output=True, text=True)
    assert done.stdout == "set()\n"
