"""``/rejections``: the pods that the kubelet has recently rejected, for ``explain``."""

from __future__ import annotations

from typing import ClassVar

from numaplace.api.codec import Endpoint, Record


class RejectedPod(Record, frozen=True):
    """``changed``: the node's allocations differ from those at the rejection; ``None`` if unknown.

    ``cause`` is the text of the pod's Event, empty if it got none.
    """

    uid: str
    changed: bool | None = None
    cause: str = ""


class Rejections(Endpoint, frozen=True):
    """The response, oldest first."""

    PATH: ClassVar[str] = "/rejections"

    pods: tuple[RejectedPod, ...] = ()
