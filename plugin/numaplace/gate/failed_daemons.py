"""Keeps a daemon's replacement from its node while the kubelet's last refusal there still stands.

Under disk pressure, a kubelet evicts the daemon, and refuses each replacement. The DaemonSet controller
(``podsShouldBeOnNode``) backs off by waiting before it deletes the failed pod. With ``maxSurge``, however, it
creates the next pod without that wait, so two pods a second would fail and stay. Denying the next pod's
binding until the failed pod is deleted restores the backoff, and leaves one failed pod on the node.
"""

from __future__ import annotations

from dataclasses import dataclass

from numaplace.adapters.apiserver.objects import KnownPod
from numaplace.gate.pod import DENIAL_PREFIX
from numaplace.gate.review import Binding
from numaplace.util.errors import cut


@dataclass(frozen=True, slots=True)
class _Failure:
    daemon_set: str
    node: str
    cause: str


class FailedDaemons:
    """The daemons' pods that their kubelets have evicted or refused, and that still exist."""

    def __init__(self) -> None:
        self._by_uid: dict[str, _Failure] = {}

    def note(self, pod: KnownPod, *, node: str, deleted: bool = False) -> None:
        # The controller is done with a pod that is being deleted, even if a finalizer keeps it for ever.
        if pod.terminal and pod.reason and not (deleted or pod.termination):
            cause = cut(pod.message.strip() or pod.reason, 300)
            self._by_uid[pod.uid] = _Failure(_daemon_set(pod.name), node, cause)
        else:
            self._by_uid.pop(pod.uid, None)

    def denial(self, binding: Binding) -> str:
        """Return why a pod of the daemons' namespace has to wait, or an empty string."""
        for one in self._by_uid.values():
            if (one.node, one.daemon_set) == (binding.node, _daemon_set(binding.name)):
                return f"{DENIAL_PREFIX}the daemon waits until its failed pod there is deleted: {one.cause}"
        return ""


def _daemon_set(pod_name: str) -> str:
    """Drop the five random characters from the name, which is all that a binding says of its pod."""
    return pod_name[:-5]
