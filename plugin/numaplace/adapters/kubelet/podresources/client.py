"""The kubelet's PodResources API (podresources/v1; kubelet ``apis/podresources``) behind one address.

``unix:/path/to/kubelet.sock`` is a kubelet's socket, ``fake:DIR`` a folder with recorded replies.
The kubelet limits all clients of the node together to 100 calls per second, in bursts of 10: this module
does not pace, ``numaplace.adapters.kubelet.podresources.poller`` does.
"""

from __future__ import annotations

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
    """What the kubelet has given to pods. Every failure is a ``PeerError`` whose ``code`` names it."""

    async def list(self, *, timeout_seconds: float) -> tuple[PodUse, ...]:
        """Return all pods that the kubelet lists; an unchanged pod is the same object as last time."""

    async def get(self, namespace: str, name: str, *, timeout_seconds: float) -> PodUse | None:
        """Return one pod, ``None`` when the kubelet does not have it.

        The kubelet answers a plain error (gRPC ``UNKNOWN``) for a pod that it does not have, and before 1.36
        also where Get is switched off. Kubelets without Get raise ``UNIMPLEMENTED``. Fall back to ``list``.
        """

    async def allocatable(self, *, timeout_seconds: float) -> Allocatable:
        """Return the node's capacity (not what is free)."""

    async def close(self) -> None: ...


def connect(address: str, *, observe: CallObserver) -> PodResources:
    """Return the client for ``unix:/path`` or ``fake:DIR``; nothing is contacted before the first call.

    ``InputError`` for another scheme, an empty path, or a path too long for a socket.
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
