"""A fake PodResources API for tests, demonstrations and replaying a node's recorded state.

It reads ``list.json`` and ``allocatable.json`` from a directory at every call. They hold the responses in
protobuf's JSON form.
"""

from collections.abc import Callable
from pathlib import Path

from google.protobuf import json_format
from google.protobuf.message import Message

from numaplace.adapters.kubelet.api import podresources_pb2 as pb
from numaplace.adapters.kubelet.podresources.convert import AllocatableDecoder, ListDecoder
from numaplace.core.model.podresources import Allocatable, PodUse
from numaplace.util.errors import PeerError


class FakePodResources:
    """Responds from files. A missing file fails with ``UNAVAILABLE``, and an invalid one with ``DECODE``."""

    def __init__(self, directory: str, observe: Callable[[str, str], None]) -> None:
        self._directory = Path(directory)
        self._observe = observe
        self._decoder = ListDecoder()

    async def list(self, *, timeout_seconds: float) -> tuple[PodUse, ...]:
        return self._list("List")

    async def get(self, namespace: str, name: str, *, timeout_seconds: float) -> PodUse | None:
        return next((pod for pod in self._list("Get") if pod.key == (namespace, name)), None)

    async def allocatable(self, *, timeout_seconds: float) -> Allocatable:
        message = self._read("GetAllocatableResources", "allocatable.json", pb.AllocatableResourcesResponse())
        return AllocatableDecoder().decode(message.SerializeToString())

    async def close(self) -> None:
        """Do nothing, because no file stays open between calls."""

    def _list(self, method: str) -> tuple[PodUse, ...]:
        message = self._read(method, "list.json", pb.ListPodResourcesResponse())
        return self._decoder.decode(message.SerializeToString(deterministic=True))

    def _read[M: Message](self, method: str, name: str, message: M) -> M:
        path = self._directory / name
        try:
            json_format.Parse(path.read_bytes(), message)
        except OSError as error:
            raise self._failed(method, f"{path}: {error.strerror}", code="UNAVAILABLE") from error
        except (json_format.ParseError, UnicodeDecodeError) as error:
            raise self._failed(method, f"{path}: {error}", code="DECODE") from error
        self._observe(method, "OK")
        return message

    def _failed(self, method: str, text: str, *, code: str) -> PeerError:
        self._observe(method, code)
        return PeerError(f"PodResources {method}: {text}", code=code)
