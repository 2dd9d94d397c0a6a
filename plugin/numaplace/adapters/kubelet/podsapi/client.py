"""The kubelet's Pods API (pods/v1alpha1, KEP-4188; kubelet ``apis/pods``): on by default from 1.37.

ListPods shows a pod while it is being admitted, with all that its containers request, static pods included.
WatchPods follows the pods' status and comes too late for that; there is no field mask. The kubelet allows all
clients together 100 calls per second in bursts of 10, and logs each one: ask only when something is missing.
"""

from __future__ import annotations

from pathlib import Path

from numaplace.adapters.kubelet.api import pods_pb2 as pb
from numaplace.adapters.kubelet.calls import CallObserver, SocketCalls
from numaplace.adapters.kubelet.podsapi.convert import PodsDecoder
from numaplace.adapters.kubelet.sockets import socket_identity
from numaplace.core.model.pod import Pod
from numaplace.util.errors import PeerError

NO_SOCKET = "NO_SOCKET"
NOT_SERVED = frozenset({NO_SOCKET, "UNIMPLEMENTED"})
"""Codes of a kubelet that has no such API, or another version of it."""

STARTING = frozenset({"FAILED_PRECONDITION", "UNAVAILABLE"})
"""Codes of a kubelet that does not know its pods yet, or is away."""


class PodsApi:
    """A client of one socket; nothing is contacted before the first call.

    ``InputError`` for a path that is too long for a socket. ``observe`` gets only calls that are sent.
    """

    def __init__(self, path: Path, *, observe: CallObserver) -> None:
        self._path = path
        self._calls = SocketCalls(
            str(path), api="Pods API", service="v1alpha1.Pods", methods=("ListPods",), observe=observe
        )
        self._decoder = PodsDecoder()

    @property
    def exists(self) -> bool:
        return socket_identity(self._path) is not None

    async def list(self, *, timeout_seconds: float) -> tuple[Pod, ...]:
        """Return the pods that have not ended; an unchanged pod is the same object as before.

        Every failure is a ``PeerError``: ``NO_SOCKET`` or gRPC's code, ``UNIMPLEMENTED`` for another version.
        """
        if not self.exists:
            raise PeerError(f"{self._path} is not a socket", code=NO_SOCKET)
        request = pb.ListPodsRequest()
        return await self._calls.call(
            "ListPods", request, self._decoder.decoding, timeout_seconds=timeout_seconds
        )

    async def close(self) -> None:
        await self._calls.close()
