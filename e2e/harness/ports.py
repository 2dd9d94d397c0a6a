"""TCP ports for servers that are started, and started again, by the tests."""

import secrets
import socket
from itertools import cycle, islice

_BELOW_CLIENTS = range(20_000, 32_000)
"""Ports below Linux's ephemeral range, in which a client could take a port while its server restarts."""

_CANDIDATES = cycle(secrets.SystemRandom().sample(_BELOW_CLIENTS, len(_BELOW_CLIENTS)))
"""A port looks free until its server has started, so it is offered again only after all others."""


def free_ports(count: int) -> list[int]:
    """Return unused ports that differ from each other and from those of earlier calls."""
    return list(islice(filter(_is_free, _CANDIDATES), count))


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("", port))
        except OSError:
            return False
    return True
