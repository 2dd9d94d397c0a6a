"""A client of the kubelet's Pods API (pods/v1alpha1, KEP-4188), which is on by default from 1.37.

ListPods shows a pod and all its containers' requests while the pod is being admitted, even a static pod.
WatchPods follows the pods' status, so its events arrive only after the admission. The API always returns
whole pods, because it has no field mask (kubelet ``apis/pods``).

The kubelet allows all clients together 100 calls per second, in bursts of 10, and logs each call. So call the
API only when a pod's spec is missing.
"""

from pathlib import Path

from numaplace.adapters.kubelet.api import pods_pb2 as pb
from numaplace.adapters.kubelet.calls import CallObserver, SocketCalls
from numaplace.adapters.kubelet.podsapi.convert import PodsDecoder
from numaplace.adapters.kubelet.sockets import socket_identity
from numaplace.core.model.pod import Pod
from numaplace.util.errors import PeerError

NO_SOCKET = "NO_SOCKET"
NOT_SERVED = frozenset({NO_SOCKET, "UNIMPLEMENTED"})
"""The error codes that mean that the kubelet lacks this API, or serves another version of it."""

STARTING = frozenset({"FAILED_PRECONDITION", "UNAVAILABLE"})
"""The error codes that mean that the kubelet does not know its pods yet, or is unavailable."""


class PodsApi:
    """A client of one socket, which connects at its first call.

    The constructor raises ``InputError`` if the path is too long for a socket. ``observe`` is told the result
    of each request to the kubelet. If the socket is missing, no request is sent, and ``observe`` is not
    called.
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
        """Return the pods that have not terminated. An unchanged pod is the same object as last time.

        Every failure raises a ``PeerError``. Its code is ``NO_SOCKET`` or a gRPC code, such as
        ``UNIMPLEMENTED`` if the kubelet serves another version of the API.
        """
        if not self.exists:
            raise PeerError(f"{self._path} is not a socket", code=NO_SOCKET)
        request = pb.ListPodsRequest()
        return await self._calls.call(
            "ListPods", request, self._decoder.decoding, timeout_seconds=timeout_seconds
        )

    async def close(self) -> None:
        await self._calls.close()
