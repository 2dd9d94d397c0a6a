"""Learns the requests of this node's pods from their specs and from PodResources.

The package ``core.steering.guess`` expects the next pod to have one of these requests.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field

from numaplace.core.model.names import PodKey
from numaplace.core.model.pod import Pod
from numaplace.core.model.podresources import PodUse
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.pod_request import managed_part, request_of
from numaplace.core.prediction.request import Request, seen_requests

REMEMBERED_REQUESTS = 50
"""``LearnedRequests`` keeps this many of the most recent requests, so that old workloads are forgotten."""


@dataclass(frozen=True, slots=True)
class LearnedRequests:
    """The distinct requests of the most recent pods, newest last. They are valid for one ``KubeletModel``."""

    requests: tuple[Request, ...] = ()
    _noted: frozenset[PodKey] = field(default=frozenset(), repr=False)

    def with_pods(
        self,
        pods: Sequence[PodUse],
        *,
        settled: AbstractSet[PodKey],
        specs: Mapping[PodKey, Pod],
        node: KubeletModel,
    ) -> LearnedRequests:
        """Return a copy that has learned the requests of new pods.

        A pod's spec is used if it is known, which can be before the pod is in any PodResources List.
        Otherwise its List entry in ``pods`` is used. During admission, that entry shows only a part of the
        request. So it is used only once the pod is in ``settled``, the set of pods whose entries have stopped
        changing.
        """
        present = specs.keys() | settled
        new = present - self._noted
        if not new:
            return (
                self
                if len(present) == len(self._noted)
                else LearnedRequests(self.requests, frozenset(present))
            )
        without_spec = [pod for pod in pods if pod.key in new and pod.key not in specs]
        found = (
            *seen_requests(sorted(without_spec, key=lambda pod: pod.key)),
            *(request_of(specs[key], node.scope) for key in sorted(new & specs.keys())),
        )
        return LearnedRequests(self._with(found, node), frozenset(present))

    def _with(self, found: Iterable[Request], node: KubeletModel) -> tuple[Request, ...]:
        requests = dict.fromkeys(managed_part(one, node) for one in found)
        requests.pop(Request(()), None)
        kept = [one for one in self.requests if one not in requests]
        return (*kept, *requests)[-REMEMBERED_REQUESTS:]
