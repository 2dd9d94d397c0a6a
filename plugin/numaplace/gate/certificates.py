"""The TLS certificate of numaplace's admission webhooks.

``DirectoryCertificate`` reads it from mounted files. ``SecretCertificate`` instead issues the certificate,
and stores it in a Secret. The *bundle* is the list of certificates that the API server should trust, which
the webhook configurations have as ``caBundle``.
"""

import base64
import ctypes
import os
import secrets
import ssl
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, BinaryIO

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.decode import decode
from numaplace.util.threads import in_thread

VALIDITY = timedelta(days=365)
RENEW_BEFORE = timedelta(days=120)
CLOCK_SKEW = timedelta(days=1)
"""A new certificate is backdated by this much, in case a clock was set to local time instead of UTC."""

CERTIFICATE, KEY, BUNDLE = "tls.crt", "tls.key", "ca.crt"
_VALIDATING = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
_MUTATING = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations"
_MFD_CLOEXEC = 1


class KeyPair:
    """A certificate and its key in PEM; ``ValueError`` if they are malformed or do not match."""

    def __init__(self, certificate: bytes, key: bytes) -> None:
        self.pem, self.key = certificate, key
        self.certificate = x509.load_pem_x509_certificates(certificate)[0]
        self.starts = self.certificate.not_valid_before_utc
        self.expires = self.certificate.not_valid_after_utc
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        # The API server opens hundreds of connections in a burst, and never resumes a session.
        self.context.num_tickets = 0
        # OpenSSL wants a file, and the root file system is read-only.
        with _anonymous_file() as file:
            file.write(certificate + b"\n" + key)
            try:
                self.context.load_cert_chain(f"/proc/self/fd/{file.fileno()}", password="")
            except ssl.SSLError as error:
                raise ValueError(f"{KEY} is not the unencrypted key of {CERTIFICATE}") from error

    def serves(self, host: str) -> bool:
        names = (one.value for one in self.certificate.extensions)
        return any(x509.DNSName(host) in one for one in names if isinstance(one, x509.SubjectAlternativeName))


def _anonymous_file() -> BinaryIO:
    # Builds of Python for an old C library, such as conda's, lack os.memfd_create.
    descriptor = ctypes.CDLL(None, use_errno=True).memfd_create(b"tls", _MFD_CLOEXEC)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return os.fdopen(descriptor, "wb", buffering=0)


def self_signed(host: str, now: datetime, *, expires: datetime | None = None) -> KeyPair:
    """Return a new self-signed certificate.

    The API server trusts this certificate directly. There is no CA, so no key exists that could sign another
    trusted certificate.
    """
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, f"numaplace-gate-{secrets.token_hex(4)}")])
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - CLOCK_SKEW)
        .not_valid_after(expires or now + VALIDITY)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(host)]), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .sign(key, hashes.SHA256())
    )
    pem, pkcs8 = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    return KeyPair(certificate.public_bytes(pem), key.private_bytes(pem, pkcs8, serialization.NoEncryption()))


class DirectoryCertificate:
    """The files of a mounted Secret. If they cannot be used, ``current`` keeps the previous key pair."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.current: KeyPair | None = None

    async def refresh(self) -> None:
        """Raise ``OSError`` or ``ValueError`` if the files cannot be used."""
        files = (self._directory / CERTIFICATE, self._directory / KEY)
        pem, key = await in_thread(lambda: [file.read_bytes() for file in files], name="certificate")
        if self.current is None or self.current.pem != pem:
            self.current = KeyPair(pem, key)


class SecretCertificate:
    """Maintains the certificate in the Secret, and the ``caBundle`` of the webhook configurations.

    Several replicas can do so at once, because each write has a ``resourceVersion`` as its precondition.
    """

    def __init__(
        self,
        client: ApiClient,
        *,
        namespace: str,
        secret: str,
        service: str,
        configuration: str,
        mutating_configuration: str | None = None,
        now: Callable[[], datetime] = lambda: datetime.now(UTC),
    ) -> None:
        self._client = client
        self._secret = f"/api/v1/namespaces/{namespace}/secrets/{secret}"
        self._validating = f"{_VALIDATING}/{configuration}"
        self._mutating = f"{_MUTATING}/{mutating_configuration}" if mutating_configuration else None
        self._host = f"{service}.{namespace}.svc"
        self._now = now
        self.current: KeyPair | None = None

    async def refresh(self) -> None:
        """Renew the certificate if necessary, and publish its bundle in the webhook configurations.

        Raises ``ValueError`` or ``PeerError``. The latter has the code 409 if another replica wrote first.
        """
        # Update the validating configuration first. Its webhook, which reviews the bindings of pods to nodes,
        # then works even if numaplace is not permitted to update the mutating configuration.
        configuration, pair, bundle = await self._read(self._validating)
        # API servers learn of a new bundle a moment later, so serve the previous certificate until the next
        # refresh.
        if _has_bundle(configuration, bundle) or self.current is None or self.current.pem not in bundle:
            self.current = pair
        await self._publish(self._validating, configuration, bundle=bundle)
        if self._mutating:
            configuration, _, bundle = await self._read(self._mutating)
            await self._publish(self._mutating, configuration, bundle=bundle)

    async def _read(self, path: str) -> tuple[dict[str, Any], KeyPair, bytes]:
        """Return a webhook configuration, and the Secret's key pair and bundle."""
        # Read the configuration before the Secret. If another replica publishes a newer bundle afterwards,
        # the configuration's resourceVersion changes, and a write of the older bundle fails.
        configuration = await self._get(path)
        return configuration, *await self._renewed(await self._get(self._secret))

    async def _publish(self, path: str, configuration: dict[str, Any], *, bundle: bytes) -> None:
        if not _has_bundle(configuration, bundle):
            for webhook in configuration["webhooks"]:
                webhook["clientConfig"]["caBundle"] = base64.b64encode(bundle).decode()
            await self._client.request("PUT", path, body=configuration)

    async def _renewed(self, secret: dict[str, Any]) -> tuple[KeyPair, bytes]:
        """Return the Secret's key pair and bundle, after replacing them if necessary.

        If the Secret's certificate is not valid yet, then the clock of the replica that issued it was ahead,
        or this replica's clock is behind. The replacement then expires no earlier than the Secret's
        certificate, so that it is valid by both clocks. Otherwise a replica whose clock is a year ahead would
        find the replacement expired, and the two replicas would replace each other's certificates for ever.
        """
        data = {name: base64.b64decode(text) for name, text in (secret.get("data") or {}).items()}
        now, previous = self._now(), b""
        expires = now + VALIDITY
        with suppress(KeyError, ValueError):
            pair = KeyPair(data[CERTIFICATE], data[KEY])
            if now < pair.starts:
                expires = max(expires, pair.expires)
            elif pair.serves(self._host) and pair.expires - now > RENEW_BEFORE and pair.pem in data[BUNDLE]:
                return pair, data[BUNDLE]
            previous = pair.pem if pair.expires > now else b""
        pair = self_signed(self._host, now, expires=expires)
        data = {CERTIFICATE: pair.pem, KEY: pair.key, BUNDLE: pair.pem + previous}
        encoded = {name: base64.b64encode(value).decode() for name, value in data.items()}
        await self._client.request("PUT", self._secret, body={**secret, "data": encoded})
        return pair, data[BUNDLE]

    async def _get(self, path: str) -> dict[str, Any]:
        return decode(await self._client.request("GET", path), dict[str, Any])


def _has_bundle(configuration: dict[str, Any], bundle: bytes) -> bool:
    encoded = base64.b64encode(bundle).decode()
    return all(one["clientConfig"].get("caBundle") == encoded for one in configuration.get("webhooks") or ())
