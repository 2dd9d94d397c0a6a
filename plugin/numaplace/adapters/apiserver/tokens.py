"""Tells whose service account token one is: the daemon's own, or that of a gate on the host network.

The gate is numaplace's admission webhook, which announces each pod to the daemon before the pod is bound. The
daemon normally recognizes the gate by its IP address (``adapters.apiserver.peers``). On the host network that
does not work, because an overlay network can hide the address of the gate's node.
"""

import asyncio
import base64
import math
from collections.abc import Callable

import msgspec

from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.decode import decode
from numaplace.util.errors import PeerError

AUDIENCE = "numaplace.io/turn"
"""The audience of the gate's token.

The API server does not accept this audience as a credential. A token that is captured on the network can
therefore only announce pods to a daemon, as the gate does.
"""

ACCOUNT_PREFIX = "system:serviceaccount:"
KNOWN_SECONDS, REFUSED_SECONDS, RETRY_SECONDS, REVIEW_SECONDS = 30.0, 5.0, 0.5, 2.0


class _Claims(msgspec.Struct):
    sub: str = ""


class _User(msgspec.Struct):
    username: str = ""


class _Status(msgspec.Struct):
    audiences: tuple[str, ...] = ()
    user: _User = msgspec.field(default_factory=_User)


class _Review(msgspec.Struct):
    status: _Status


class Tokens:
    """Checks tokens with one TokenReview at a time, and caches the valid ones.

    After an invalid token, the client's address gets no further review for ``REFUSED_SECONDS``. If the API
    server has not reviewed the token, the pause is only ``RETRY_SECONDS``.
    """

    def __init__(self, client: ApiClient, clock: Callable[[], float]) -> None:
        self._client = client
        self._clock = clock
        self._known: dict[tuple[str, str], float] = {}
        self._paused_until: dict[str, float] = {}
        self._reviewing = asyncio.Lock()

    async def belongs_to(self, user: str, token: str, address: str) -> bool:
        if not self._is_known(user, token):
            async with self._reviewing:
                now = self._clock()
                self._paused_until = {one: until for one, until in self._paused_until.items() if now < until}
                if self._is_known(user, token) or address in self._paused_until:
                    return self._is_known(user, token)
                if (owner := await self._review(token)) != user:
                    pause_seconds = RETRY_SECONDS if owner is None else REFUSED_SECONDS
                    self._paused_until[address] = self._clock() + pause_seconds
                    return False
                self._known = {one: at for one, at in self._known.items() if now - at < KNOWN_SECONDS}
                self._known[user, token] = now
        return True

    def _is_known(self, user: str, token: str) -> bool:
        return self._clock() - self._known.get((user, token), -math.inf) < KNOWN_SECONDS

    async def _review(self, token: str) -> str | None:
        """Return the token's user, an empty string for an invalid token, or ``None`` without a review."""
        path, spec = "/apis/authentication.k8s.io/v1/tokenreviews", {"token": token, "audiences": [AUDIENCE]}
        try:
            async with asyncio.timeout(REVIEW_SECONDS):
                text = await self._client.request("POST", path, body={"spec": spec}, limit_bytes=1 << 16)
            status = decode(text, _Review).status
        except PeerError, TimeoutError, ValueError:
            return None
        return status.user.username if AUDIENCE in status.audiences else ""


def account_of(authorization: str) -> tuple[str, str] | None:
    """Return the namespace and name of a token's service account; ``None`` for any other kind of token.

    The token is numaplace's own, so its signature is not checked.
    """
    parts = authorization.removeprefix("Bearer ").split(".")
    if len(parts) != 3:
        return None
    try:
        claims = decode(base64.urlsafe_b64decode(parts[1] + "=" * (-len(parts[1]) % 4)), _Claims)
    except ValueError:
        return None
    namespace, colon, name = claims.sub.removeprefix(ACCOUNT_PREFIX).partition(":")
    return (namespace, name) if claims.sub.startswith(ACCOUNT_PREFIX) and colon else None
