"""Detects containers that fail to start with their cpuset.

After two failures, such a container is started without a cpuset.
"""

from collections.abc import Iterable, Sequence

from numaplace.adapters.nri.values import Container, ContainerState, Pod

Key = tuple[str, str]
"""A pod's UID and a container's name. They stay the same when the kubelet recreates the container."""

TRIES = 2
"""One failure proves nothing: a start also fails if the kubelet or the runtime exits during it."""

_NEVER_RAN = (ContainerState.UNKNOWN, ContainerState.CREATED)


class FailedStarts:
    """Counts each container's failed starts.

    The runtime does not report a rejected cpuset, so a failed start must be inferred:

    - containerd keeps the failed container. A start has failed if the container is recreated without having
      ended.
    - CRI-O undoes the creation. A start has failed if the container ends without having run.
    """

    def __init__(self) -> None:
        self._failed: dict[Key, int] = {}

    def is_given_up(self, key: Key) -> bool:
        return self._failed.get(key, 0) >= TRIES

    def recreated(self, key: Key) -> None:
        """Count a failed start: a pinned container is being replaced, although it has not ended."""
        self._failed[key] = self._failed.get(key, 0) + 1

    def ended(self, key: Key, container: Container) -> None:
        """Record that a pinned container has ended. That is a failed start if it never ran."""
        if container.state in _NEVER_RAN:
            self.recreated(key)

    def started(self, key: Key) -> None:
        self._failed.pop(key, None)

    def forget(self, pod: Pod) -> None:
        self._failed = {key: count for key, count in self._failed.items() if key[0] != pod.uid}


def with_their_pods(pods: Iterable[Pod], containers: Iterable[Container]) -> Sequence[tuple[Pod, Container]]:
    """Pair each container with its pod. Omit a container that never started and has been replaced."""
    by_id = {pod.id: pod for pod in pods}
    found = [(by_id[one.pod_id], one) for one in containers if one.pod_id in by_id]
    started = {(pod.uid, one.name) for pod, one in found if one.state not in _NEVER_RAN}
    return [
        (pod, one) for pod, one in found if one.state not in _NEVER_RAN or (pod.uid, one.name) not in started
    ]
