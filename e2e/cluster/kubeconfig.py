"""Reads a kubeconfig file: the server, its CA, and the user's token or client certificate."""

import base64
import ssl
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml


@dataclass(frozen=True, slots=True)
class Credentials:
    """How to reach an API server."""

    server: str
    context: ssl.SSLContext
    headers: Mapping[str, str]


def read_credentials(path: Path) -> Credentials:
    """Read the current context. A certificate may be a file, or base64 data in the kubeconfig."""
    document = yaml.safe_load(path.read_text())
    context = _named(document["contexts"], document["current-context"])["context"]
    cluster = _named(document["clusters"], context["cluster"])["cluster"]
    user = _named(document["users"], context["user"])["user"]
    trusted = ssl.create_default_context(cadata=_text(cluster, "certificate-authority"))
    # As Go does, accept a CA without the extensions that this flag requires.
    trusted.verify_flags &= ~ssl.VERIFY_X509_STRICT
    # As Go does, accept an intermediate CA without its root.
    trusted.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if "client-certificate" in user or "client-certificate-data" in user:
        # Python's ssl module loads a client certificate only from a file.
        with tempfile.NamedTemporaryFile("w") as both:
            both.write(_text(user, "client-certificate") + _text(user, "client-key"))
            both.flush()
            trusted.load_cert_chain(both.name)
    headers = {"Authorization": f"Bearer {user['token']}"} if "token" in user else {}
    return Credentials(cluster["server"], trusted, headers)


def _named(entries: list[dict[str, Any]], name: str) -> dict[str, Any]:
    return next(one for one in entries if one["name"] == name)


def _text(section: Mapping[str, str], key: str) -> str:
    if f"{key}-data" in section:
        return base64.b64decode(section[f"{key}-data"]).decode()
    return Path(section[key]).read_text()
