"""Finds out whether the API server's certificate is trusted.

The daemon's metrics count that failure like any other of the network. doctor has the daemon's credentials in
its pod, so it repeats the handshake.
"""

from collections.abc import Mapping
from contextlib import closing, suppress

from numaplace import __version__
from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.credentials import find_credentials
from numaplace.adapters.apiserver.responses import CertificateError, Limits
from numaplace.util.errors import InputError, PeerError


async def certificate_problem(env: Mapping[str, str], *, timeout_seconds: float) -> str:
    """Return why the certificate is not trusted. The result is empty for any other outcome."""
    limits = Limits(request_seconds=timeout_seconds)
    with (
        suppress(InputError, PeerError),
        closing(
            ApiClient(find_credentials(env), user_agent=f"numaplace/{__version__}", limits=limits)
        ) as api,
    ):
        try:
            await api.request("GET", "/version")
        except CertificateError as error:
            return str(error)
    return ""
