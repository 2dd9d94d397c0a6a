"""Names the running pods that lack the marker, or have it in vain (``core.steering.unmarked``).

The *marker* is the placeholder device that makes a pod without real devices steerable (``core.steering``).
This module remembers nothing.
"""

from collections import defaultdict
from collections.abc import Iterator

from numaplace.api.steering import UnsteeredPods
from numaplace.core.model.names import MARKER, ResourceName
from numaplace.core.model.pod import Pod
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.steering.decision import Reason
from numaplace.core.steering.remedies import marker_remedy
from numaplace.core.steering.unmarked import MarkerNeeds, is_injected, lacks_it_for_its_data
from numaplace.daemon.features.steering.context import SteeringContext


class Unmarked:
    """Judges the node's pods in one snapshot."""

    def __init__(self, context: SteeringContext, snapshot: Snapshot) -> None:
        self._context, self._snapshot, model = context, snapshot, context.model
        self._is_served = MARKER in model.steerable
        self._needs = MarkerNeeds(model, snapshot, context.settings.choice)

    def needs_of(self, pod: Pod) -> frozenset[ResourceName]:
        """Return the resources for which the pod needs the marker; empty if the gate skips the pod."""
        if pod.namespace == self._context.settings.gate_namespace:
            return frozenset()
        return self._needs.of(pod)

    def running(self) -> tuple[UnsteeredPods, ...]:
        """Return the running pods that lack the marker, grouped by their remedy."""
        groups: defaultdict[tuple[bool, bool], list[str]] = defaultdict(list)
        for pod in self._pods():
            if needs := self.needs_of(pod):
                groups[is_injected(needs), lacks_it_for_its_data(pod, needs)].append("/".join(pod.key))
        return tuple(
            UnsteeredPods(
                Reason.NOTHING_STEERABLE.value,
                f"{MARKER} is missing" if injected else f"pinned memory needs {MARKER} too",
                tuple(sorted(names)),
                marker_remedy(is_served=self._is_served, is_injected=injected, is_spared=spared),
            )
            for (injected, spared), names in sorted(groups.items(), reverse=True)
        )

    def marked_in_vain(self) -> tuple[str, ...]:
        return tuple(sorted("/".join(pod.key) for pod in self._pods() if self._needs.is_in_vain(pod)))

    def _pods(self) -> Iterator[Pod]:
        # Only the API server's copy of a pod has its current labels, and shows its owner.
        specs = self._context.announced.pods
        return (specs[listed.key] for listed in self._snapshot.pods if listed.key in specs)
