"""Makes Python accept the servers that client-go accepts with the same CA file.

A cluster's certificates are tested only with Go's ``crypto/x509``, whose rules differ from OpenSSL's.
docs/security.md lists the differences that remain.
"""

import ssl
from collections import Counter

_CIPHERS = "@SECLEVEL=1:ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AES:!AESCCM"
"""Go's key exchange and ciphers for TLS 1.2, and its smallest RSA key, of 1024 bits. Python requires 2048."""


def contexts_like_go(
    context: ssl.SSLContext, *, cert_file: str | None, key_file: str | None
) -> list[ssl.SSLContext]:
    """Adjust the context, and return it with the further contexts to try if it rejects a certificate.

    During a rotation, the CA file has an old and a new CA, often with the same name. Go tries each
    (``Certificate.buildChains``). OpenSSL tries only the first, unless the certificates have key ids. So each
    such CA also gets a context of its own. The files have the client's certificate, and reading them blocks.
    """
    contexts = [context]
    if context.verify_mode != ssl.CERT_NONE:
        for authority in _with_repeated_names(context):
            alone = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            alone.load_verify_locations(cadata=authority)
            if cert_file:
                alone.load_cert_chain(cert_file, key_file)
            contexts.append(alone)
    for one in contexts:
        # A company's PKI may have issued the cluster's CA. Go needs no self-signed root above it.
        one.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        # This flag requires extensions that many clusters' CAs lack.
        one.verify_flags &= ~ssl.VERIFY_X509_STRICT
        one.set_ciphers(_CIPHERS)
    return contexts


def _with_repeated_names(context: ssl.SSLContext) -> list[bytes]:
    names = [one["subject"] for one in context.get_ca_certs()]
    counts, authorities = Counter(names), context.get_ca_certs(binary_form=True)
    return [one for name, one in zip(names, authorities, strict=True) if counts[name] > 1]
