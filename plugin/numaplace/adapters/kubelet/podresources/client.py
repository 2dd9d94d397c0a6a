"""A client of the kubelet's PodResources API (podresources/v1; kubelet ``apis/podresources``).

The address ``unix:/path/to/kubelet.sock`` selects a kubelet's socket, and ``fake:DIR`` a directory of
recorded responses.

The kubelet limits all clients of the node together to 100 calls per second, in bursts of 10. This client does
not limit its own rate of calls. The module ``poller`` beside it does that.
"""

from collections.abc import Callable
from typing import Protocol

from numaplace.adapters.kubelet.api import podresources_pb2 as pb
from numaplace.adapters.kubelet.calls import CallObserver, SocketCalls
from numaplace.adapters.kubelet.podresources.convert import AllocatableDecoder, ListDecoder, decoding_pod
from numaplace.adapters.kubelet.podresources.fake import FakePodResources
from numaplace.core.model.podresources import Allocatable, PodUse
from numaplace.util.errors import InputError, PeerError

_METHODS = ("List", "Get", "GetAllocatableResources")
_UNKNOWN_POD = frozenset({"NOT_FOUND", "UNKNOWN"})


class PodResources(Protocol):
    """Reports the resources that the kubelet has allocated to pods.

    Every failure raises a ``PeerError``, whose ``code`` gives the cause.
    """

    async def list(self, *, timeout_seconds: float) -> tuple[PodUse, ...]:
        """Return all pods that the kubelet lists; an unchanged pod is the same object as last time."""

    async def get(self, namespace: str, name: str, *, timeout_seconds: float) -> PodUse | None:
        """Return one pod, or ``None`` if the kubelet does not know it.

        The kubelet responds with a plain error (gRPC ``UNKNOWN``) for an unknown pod. Before 1.36, the
        kubelet sends the same error if Get is disabled. So ``None`` does not prove that the pod is missing. A
        kubelet without Get responds with ``UNIMPLEMENTED``. In these cases, fall back to ``list``.
        """

    async def allocatable(self, *, timeout_seconds: float) -> Allocatable:
        """Return the node's allocatable resources, including those that are already allocated."""

    async def close(self) -> None: ...


def connect(address: str, *, observe: CallObserver) -> PodResources:
    """Return the client for ``unix:/path`` or ``fake:DIR``. It connects at its first call.

    Raises ``InputError`` for another scheme, an empty path, or a path that is too long for a socket.
    """
    scheme, _, path = address.partition(":")
    make = _SCHEMES.get(scheme)
    if make is None or not path:
        allowed = ", ".join(f"{name}:PATH" for name in _SCHEMES)
        raise InputError(f"PodResources address {address!r} is not one of {allowed}")
    return make(path, observe)


class SocketPodResources:
    """A client of one kubelet socket."""

    def __init__(self, path: str, observe: CallObserver) -> None:
        self._calls = SocketCalls(
            path, api="PodResources", service="v1.PodResourcesLister", methods=_METHODS, observe=observe
        )
        self._decoder = ListDecoder()
        self._capacity = AllocatableDecoder()

    async def list(self, *, timeout_seconds: float) -> tuple[PodUse, ...]:
        request = pb.ListPodResourcesRequest()
        return await self._calls.call(
            "List", request, self._decoder.decoding, timeout_seconds=timeout_seconds
        )

    async def get(self, namespace: str, name: str, *, timeout_seconds: float) -> PodUse | None:
        request = pb.GetPodResourcesRequest(pod_name=name, pod_namespace=namespace)
        try:
            return await self._calls.call("Get", request, decoding_pod, timeout_seconds=timeout_seconds)
        except PeerError as error:
            if error.code in _UNKNOWN_POD:
                return None
            raise

    async def allocatable(self, *, timeout_seconds: float) -> Allocatable:
        request = pb.AllocatableResourcesRequest()
        return await self._calls.call(
            "GetAllocatableResources", request, self._capacity.decoding, timeout_seconds=timeout_seconds
        )

    async def close(self) -> None:
        await self._calls.close()


_SCHEMES: dict[str, Callable[[str, CallObserver], PodResources]] = {
    "unix": SocketPodResources,
    "fake": FakePodResources,
}
