"""The client trusts the servers that kubectl trusts with the same ``ca.crt``."""

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path

import pytest
import yaml
from doubles.pki import Issued, issue, write_certificates
from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.credentials import find_credentials
from numaplace.adapters.apiserver.responses import CertificateError
from numaplace.doctor.certificate import certificate_problem


def server_of(issuer: Issued | None, **options) -> Issued:
    return issue("server", issuer, **{"hosts": ["127.0.0.1"], **options})


ROOT = issue("company")
DIVISION = issue("division", ROOT)
CA = issue("kubernetes", DIVISION)
SERVER = server_of(CA)
OLD, NEW = (issue("kubernetes", key_ids=False) for _ in range(2))
SMALL = issue("kubernetes", rsa_bits=1024)
OLD_ROOT = issue("company", expired=True)
ORPHAN = issue("kubernetes", OLD_ROOT)
EXPIRED = issue("kubernetes", ROOT, expired=True)

# The content of ca.crt, and the certificates that the server sends.
TRUSTED = {
    "a self-signed CA": ([ROOT], [server_of(ROOT)]),
    "an intermediate CA alone": ([CA], [SERVER]),
    "an intermediate CA that the server sends too": ([CA], [SERVER, CA, DIVISION, ROOT]),
    "a chain without its root": ([CA, DIVISION], [SERVER]),
    "the CA above the server's": ([DIVISION], [SERVER, CA]),
    "the root, and a chain out of order": ([ROOT], [SERVER, DIVISION, CA]),
    "an intermediate CA beside its expired root": ([OLD_ROOT, ORPHAN], [server_of(ORPHAN)]),
    "the server's own certificate": ([SERVER], [SERVER]),
    "the first of two CAs of one name": ([OLD, NEW], [server_of(OLD, key_ids=False)]),
    "the second of two CAs of one name": ([OLD, NEW], [server_of(NEW, key_ids=False)]),
    "a CA with key ids after one without": ([OLD, CA], [SERVER]),
    "an RSA key of 1024 bits": ([SMALL], [server_of(SMALL)]),
}
REJECTED = {
    "another CA": ([ROOT], [server_of(NEW)], "unable to get local issuer"),
    "a sibling CA": ([issue("other", DIVISION)], [SERVER, CA, DIVISION], "unable to get local issuer"),
    "a third CA of the same name": ([OLD, NEW], [server_of(SMALL, key_ids=False)], ""),
    "a self-signed server": ([CA], [server_of(None)], "self.signed"),
    "a server as an issuer": ([CA], [issue("next", SERVER, hosts=["127.0.0.1"]), SERVER], "invalid CA"),
    "an expired server": ([CA], [server_of(CA, expired=True)], "expired"),
    "an expired CA": ([EXPIRED], [server_of(EXPIRED)], "expired"),
    "another address": ([CA], [server_of(CA, hosts=["127.0.0.2"])], "mismatch"),
    "another address, and two CAs of one name": ([OLD, NEW], [server_of(NEW, hosts=["other"])], ""),
}


@asynccontextmanager
async def serving(
    directory: Path, trusted: list[Issued], sent: list[Issued], *, client: Issued | None = None
) -> AsyncIterator[tuple[int, list[bytes]]]:
    """Write a service account's files; yield the server's port, and the heads of its requests."""
    heads: list[bytes] = []

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(asyncio.IncompleteReadError, ConnectionError):
            heads.append(await reader.readuntil(b"\r\n\r\n"))
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}")
            await reader.read()
        writer.transport.abort()

    (directory / "token").write_text("secret")
    write_certificates(directory / "ca.crt", *trusted)
    write_certificates(directory / "tls.crt", *sent)
    sent[0].write_key(directory / "tls.key")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.set_ciphers("DEFAULT:@SECLEVEL=1")
    tls.load_cert_chain(directory / "tls.crt", directory / "tls.key")
    if client:
        write_certificates(directory / "client.crt", client)
        client.write_key(directory / "client.key")
        tls.load_verify_locations(directory / "client.crt")
        tls.verify_mode = ssl.CERT_REQUIRED
    async with await asyncio.start_server(respond, "127.0.0.1", 0, ssl=tls) as server:
        yield server.sockets[0].getsockname()[1], heads


def in_pod(directory: Path, port: int) -> dict[str, str]:
    return {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(port)}


def with_kubeconfig(directory: Path, port: int, **user: str) -> dict[str, str]:
    cluster = {"server": f"https://127.0.0.1:{port}", "certificate-authority": "ca.crt"}
    document = {
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
        "clusters": [{"name": "k", "cluster": cluster}],
        "users": [{"name": "u", "user": user or {"token": "secret"}}],
    }
    (directory / "config").write_text(yaml.safe_dump(document))
    return {"KUBECONFIG": str(directory / "config")}


async def post_twice(env: dict[str, str], directory: Path) -> None:
    with closing(ApiClient(find_credentials(env, service_account=directory), user_agent="t")) as client:
        for _ in range(2):
            assert await client.request("POST", "/x", body={}) == b"{}"


@pytest.mark.parametrize("env", [in_pod, with_kubeconfig])
@pytest.mark.parametrize("case", TRUSTED)
async def test_a_trusted_server_gets_each_request_once(tmp_path, case, env):
    async with serving(tmp_path, *TRUSTED[case]) as (port, heads):
        await post_twice(env(tmp_path, port), tmp_path)
    assert len(heads) == 2


@pytest.mark.parametrize("case", REJECTED)
async def test_another_server_gets_no_token(tmp_path, case):
    trusted, sent, cause = REJECTED[case]
    async with serving(tmp_path, trusted, sent) as (port, heads):
        with pytest.raises(CertificateError, match=f"^certificate verify failed for 127.0.0.1: .*{cause}"):
            await post_twice(in_pod(tmp_path, port), tmp_path)
    assert heads == []


@pytest.mark.parametrize("issuer", [OLD, NEW], ids=["old", "new"])
async def test_a_client_certificate_is_sent_with_each_ca(tmp_path, issuer):
    user = {"client-certificate": "client.crt", "client-key": "client.key"}
    async with serving(tmp_path, [OLD, NEW], [server_of(issuer)], client=issue("admin")) as (port, _):
        await post_twice(with_kubeconfig(tmp_path, port, **user), tmp_path)


@pytest.mark.parametrize("content", [None, "", "\n"])
async def test_only_a_pod_without_a_ca_trusts_those_of_the_system(tmp_path, monkeypatch, content):
    write_certificates(tmp_path / "system.crt", ROOT)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.crt"))
    async with serving(tmp_path, [OLD, NEW], [server_of(ROOT)]) as (port, _):
        with pytest.raises(CertificateError):
            await post_twice(in_pod(tmp_path, port), tmp_path)
        (tmp_path / "ca.crt").unlink()
        if content is not None:
            (tmp_path / "ca.crt").write_text(content)
        await post_twice(in_pod(tmp_path, port), tmp_path)


async def test_doctor_finds_only_the_failures_of_a_certificate(tmp_path):
    async def problem(env: dict[str, str]) -> str:
        return await certificate_problem(env, timeout_seconds=30)

    async with serving(tmp_path, [CA], [server_of(CA, expired=True)]) as (port, _):
        assert (await problem(with_kubeconfig(tmp_path, port))).endswith("certificate has expired")
    async with serving(tmp_path, [CA], [SERVER]) as (port, _):
        assert await problem(with_kubeconfig(tmp_path, port)) == ""
    assert await problem(with_kubeconfig(tmp_path, port)) == ""
    assert await problem({}) == ""
