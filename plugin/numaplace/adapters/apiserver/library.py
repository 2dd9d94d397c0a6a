"""Wraps the configuration loaders and the asyncio client of the ``kubernetes`` package.

No other module imports that package, and its model classes are not used. Importing the package takes 26 MiB
and 0.4 s, so ``adapters.apiserver.client`` imports this module in a thread, at the first request.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import aiohttp
import msgspec
from kubernetes.aio.client import ApiClient, Configuration
from kubernetes.config.kube_config import KubeConfigLoader, KubeConfigMerger
from yarl import URL

from numaplace.adapters.apiserver.connection import TIMEOUT, Connector, failures, read_body, session_options
from numaplace.adapters.apiserver.decode import decode
from numaplace.adapters.apiserver.responses import MAX_REASON_LENGTH, Limits, StatusError
from numaplace.adapters.apiserver.trust import contexts_like_go
from numaplace.util.errors import PeerError

TOKEN = "BearerToken"  # noqa: S105 - a key of ``Configuration.api_key``


_Send = Callable[[aiohttp.ClientRequest], Awaitable[aiohttp.ClientResponse]]


def in_cluster(server: str, service_account: Path) -> Any:
    """Return a pod's ``Configuration`` for HOST:PORT, as client-go's ``rest.InClusterConfig`` does. Blocks.

    If ``ca.crt`` is missing or has no certificate, the system's CAs are trusted instead.
    """
    configuration = Configuration(host=f"https://{server}")
    configuration.api_key[TOKEN] = f"Bearer {(service_account / 'token').read_text().strip()}"
    authority = service_account / "ca.crt"
    with suppress(FileNotFoundError):
        if b"-----BEGIN CERTIFICATE-----" in authority.read_bytes():
            configuration.ssl_ca_cert = str(authority)
    return configuration


def from_kubeconfig(files: str) -> tuple[Any, float]:
    """Return a kubeconfig's ``Configuration``, and the Unix time until which it may be reused. Blocks.

    As in client-go, only a credential plugin's result is reused, and ``tokenFile`` overrides ``token``. This
    uses the package's blocking loader, because its asyncio loader would read files on the event loop.
    """
    document = KubeConfigMerger(files).config
    loader = KubeConfigLoader(document, config_base_path=None)
    name = loader.current_context["context"].get("user")
    entry = document.safe_get("users") and document["users"].get_with_name(name, safe=True)
    user = (entry and entry.safe_get("user")) or {}
    if user.get("tokenFile"):
        user.pop("token", None)
    configuration = Configuration()
    loader.load_and_set(configuration)
    configuration.refresh_api_key_hook = None
    configuration.api_key = {key: value.strip() for key, value in configuration.api_key.items()}
    if not (user.get("exec") or user.get("auth-provider")):
        return configuration, 0.0
    # If a credential plugin fails, the package only logs that, so check the result here.
    if not (configuration.api_key or configuration.cert_file):
        raise ValueError("the credential plugin returned neither a token nor a certificate")
    return configuration, loader.expiry.timestamp() if hasattr(loader, "expiry") else math.inf


class Session:
    """The package's client for one ``Configuration``. Construct it in a thread: it reads certificates."""

    def __init__(self, configuration: Any, *, user_agent: str, limits: Limits) -> None:
        self._api = ApiClient(configuration)
        self._contexts = contexts_like_go(
            self._api.rest_client.ssl_context,
            cert_file=configuration.cert_file,
            key_file=configuration.key_file,
        )
        self._accepting = self._contexts[0]
        self._api.user_agent = user_agent
        self._limits = limits
        self._connector: Connector | None = None
        self._responses = 0
        self._retired = False

    async def send(
        self, method: str, path: str, query: Mapping[str, str], *, body: object, content_type: str
    ) -> aiohttp.ClientResponse:
        """Return a successful response with its body unread; pass it to ``release`` afterwards."""
        if self._connector is None:
            self._connector = Connector(idle_seconds=self._limits.idle_seconds)
            middlewares = (self._check_status, self._try_contexts)
            options = {**session_options(self._connector), "middlewares": middlewares}
            self._api.configuration.client_session_kwargs = options
        self._responses += 1
        try:
            _, url, headers, _, _ = await self._api.param_serialize(
                method,
                path,
                query_params=list(query.items()),
                header_params={"Accept": "application/json", "Content-Type": content_type},
                auth_settings=[TOKEN],
            )
            plain = msgspec.json.decode(msgspec.json.encode(body))
            # Without ``encoded``, a name such as ".." would change the path.
            sent = await self._api.call_api(
                method, URL(url, encoded=True), headers, plain, _request_timeout=TIMEOUT
            )
        except BaseException:
            self.release(None)
            raise
        response: aiohttp.ClientResponse = sent.response
        return response

    def release(self, response: aiohttp.ClientResponse | None) -> None:
        if response is not None:
            response.close()
        self._responses -= 1
        if self._retired:
            self.retire()

    def retire(self) -> None:
        """Close the connections as soon as no response is being read."""
        self._retired = True
        if self._connector is not None and not self._responses:
            self._connector.abort()

    async def _try_contexts(self, request: aiohttp.ClientRequest, send: _Send) -> aiohttp.ClientResponse:
        """Send the request with a TLS context that accepts the server, beginning with the last that did.

        A failed handshake has sent nothing, so this is safe for any method.
        """
        errors = {}
        for context in dict.fromkeys((self._accepting, *self._contexts)):
            request._ssl = context  # noqa: SLF001
            try:
                response = await send(request)
            except aiohttp.ClientConnectorCertificateError as error:
                errors[context] = error
            else:
                self._accepting = context
                return response
        # Only the first context has all CAs, so only its error can say that the issuer is unknown.
        raise errors[self._contexts[0]]

    async def _check_status(self, request: aiohttp.ClientRequest, send: _Send) -> aiohttp.ClientResponse:
        """Raise ``StatusError`` for a status of 300 or more.

        This is a middleware, so that it runs before aiohttp would follow a redirect.
        """
        response = await send(request)
        if response.status < 300:
            return response
        body = bytearray()
        try:
            # Report the status even if the body cannot be read.
            with suppress(PeerError), failures():
                async with asyncio.timeout(self._limits.refusal_seconds):
                    body = await read_body(response, limit_bytes=self._limits.refusal_bytes)
        finally:
            response.close()
        raise StatusError(
            f"{request.method} {request.url.raw_path}: {response.status} {_reason(body)}",
            status=response.status,
            retry_after=response.headers.get("Retry-After", ""),
        )


class _Status(msgspec.Struct):
    message: str = ""


def _reason(body: bytearray) -> str:
    try:
        reason = decode(body, _Status).message
    except ValueError:
        reason = body[:MAX_REASON_LENGTH].decode(errors="replace")
    return reason[:MAX_REASON_LENGTH]
