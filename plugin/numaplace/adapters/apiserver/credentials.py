"""Finds the credentials for the API server: the pod's service account, or the files in ``$KUBECONFIG``.

The ``kubernetes`` package reads the credentials (``adapters.apiserver.library``). That package is imported
only when the credentials are first used. ``~/.kube/config`` is never read, so that a daemon that is tried out
on a laptop does not call the user's cluster.
"""

import copy
import os
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from numaplace.util.errors import InputError, PeerError
lazy from numaplace.adapters.apiserver.library import from_kubeconfig, in_cluster

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
HOST_ENV, PORT_ENV, KUBECONFIG_ENV = "KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT", "KUBECONFIG"
NODE_NAME_ENV = "NODE_NAME"
"""The name of the Kubernetes node; the chart sets it."""

CREDENTIALS = "CREDENTIALS"
"""The ``PeerError.code`` for credentials that cannot be loaded or are invalid."""

MAX_TOKEN_BYTES = 64 * 1024

EXPIRY_MARGIN_SECONDS = 120.0
"""A credential plugin is run again this long before its result expires.

The margin is needed because the API client keeps using the credentials for a minute after it has loaded them.
"""


class Credentials:
    """A source of credentials for the API server.

    ``server`` names the server in log messages. It is the server's address, or else the path of the
    kubeconfig. ``source`` names the origin of the credentials in error messages.

    Tokens and certificates are rotated, so each call returns the current ones. The methods block, because
    they read files and may run a credential plugin. They raise ``PeerError``.
    """

    server: str
    source: str
    in_pod = False
    """Whether the credentials belong to the pod's service account.

    Otherwise they come from a kubeconfig, and may be an administrator's credentials.
    """

    def _load(self) -> Any:
        raise NotImplementedError

    def configuration(self) -> Any:
        """Return a new ``Configuration`` of the ``kubernetes`` package."""
        with self.failures():
            return self._load()

    def rejected(self) -> None:
        """Discard cached credentials: the server has responded with 401."""

    def authorization(self) -> str | None:
        """Return the value of the Authorization header."""
        return next(iter(self.configuration().api_key.values()), None)

    @contextmanager
    def failures(self) -> Iterator[None]:
        """Turn any exception into ``PeerError``: ``kubernetes`` raises many types for a malformed file."""
        try:
            yield
        except Exception as exc:
            raise PeerError(f"{self.source}: {exc}", code=CREDENTIALS) from exc


def find_credentials(env: Mapping[str, str], *, service_account: Path = SERVICE_ACCOUNT) -> Credentials:
    """Return the pod's credentials, or else those of ``$KUBECONFIG``.

    Raises ``InputError`` if neither is available.
    """
    host, port = env.get(HOST_ENV, ""), env.get(PORT_ENV, "")
    token = service_account / "token"
    if host and port.isdecimal() and token.exists():
        return _PodCredentials(f"[{host}]:{port}" if ":" in host else f"{host}:{port}", service_account)
    if files := env.get(KUBECONFIG_ENV):
        if not any(os.path.exists(os.path.expanduser(file)) for file in files.split(os.pathsep)):
            raise InputError(f"{KUBECONFIG_ENV}: {files}: no such file")
        return _KubeconfigCredentials(files)
    if host:
        raise InputError(f"there is no service account token at {token}")
    raise InputError(f"not in a pod ({HOST_ENV} is not set), and {KUBECONFIG_ENV} is not set")


class _FileCredentials(Credentials):
    _loaded: tuple[Any, float] | None = None

    def _read(self) -> tuple[Any, float]:
        """Return the ``Configuration``, and the Unix time until which it may be reused."""
        raise NotImplementedError

    def rejected(self) -> None:
        self._loaded = None

    def _load(self) -> Any:
        loaded = self._loaded
        if loaded is None or time.time() >= loaded[1] - EXPIRY_MARGIN_SECONDS:
            try:
                loaded = self._loaded = self._read()
            except Exception:
                # Like client-go's ``cachingTokenSource``, keep the last credentials until the server rejects
                # them.
                if loaded is None:
                    raise
        return copy.deepcopy(loaded[0])


class _PodCredentials(_FileCredentials):
    source = "service account"
    in_pod = True

    def __init__(self, server: str, directory: Path) -> None:
        self.server = server
        self._directory = directory

    def _read(self) -> tuple[Any, float]:
        return _checked(in_cluster(self.server, self._directory)), 0.0


class _KubeconfigCredentials(_FileCredentials):
    def __init__(self, files: str) -> None:
        self.server = self.source = f"{KUBECONFIG_ENV}: {files}"
        self._files = files

    def _read(self) -> tuple[Any, float]:
        configuration, until = from_kubeconfig(self._files)
        return _checked(configuration), until


def _checked(configuration: Any) -> Any:
    """Raise ``ValueError`` if the token is not a valid header value. The message omits the token."""
    for text in configuration.api_key.values():
        if len(text) > MAX_TOKEN_BYTES or not (text.isascii() and text.isprintable()) or text.endswith(" "):
            raise ValueError("the token is empty, too long, or has control characters")
    return configuration
