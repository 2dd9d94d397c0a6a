"""``/rejections``: the pods that the kubelet has recently rejected, for ``explain``."""

from typing import ClassVar

from numaplace.api.codec import Endpoint, Record


class RejectedPod(Record, frozen=True):
    """A pod that the kubelet has rejected.

    ``changed`` is true if the node's allocations have changed since the rejection, and ``None`` if that is
    unknown. ``cause`` is the text of the Event in which numaplace explained the rejection. It is empty if the
    pod got no such Event.
    """

    uid: str
    changed: bool | None = None
    cause: str = ""


class Rejections(Endpoint, frozen=True):
    """The response of ``/rejections``. The oldest rejection comes first."""

    PATH: ClassVar[str] = "/rejections"

    pods: tuple[RejectedPod, ...] = ()
