"""A dry run of steering: predicts a pod's admission in a real or hypothetical state of the node.

*Steering* publishes some free devices without topology, so that the kubelet picks the NUMA node that the
strategy prefers (``core.steering``).
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import partial

from numaplace.core.model.pod import Pod
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.state import ManagersState, StateUnknown, Unseen
from numaplace.core.prediction.unseen import with_unseen
from numaplace.core.prediction.whole_pod import PodPrediction
from numaplace.core.state.attribution import NO_SPECS
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.steering.known_state import known_state
from numaplace.core.steering.turn import plan_turn


@dataclass(frozen=True, slots=True)
class Rehearsal:
    """The arguments with which ``core.steering.turn.plan_turn`` would plan the next pod's admission.

    ``off`` is a reason not to steer. If it is set, the admission is predicted without steering.
    """

    node: KubeletModel
    state: ManagersState
    settings: PlacementSettings
    off: Refusal | None = None
    should_stop: Callable[[], bool] = lambda: False

    def predict_after(self, pod: Pod, taken: Iterable[Unseen]) -> PodPrediction | None:
        """Predict the pod's admission after other pods have received the amounts in ``taken``."""
        return self._predict(pod, with_unseen(self.node, self.state, taken))

    def predict_alone(self, pod: Pod, empty: Snapshot) -> PodPrediction | None:
        """Predict the pod's admission on ``empty``, a snapshot of the node without any pods."""
        return self._predict(pod, known_state(self.node, empty, specs=NO_SPECS, unlisted={}))

    def _predict(self, pod: Pod, state: ManagersState | StateUnknown) -> PodPrediction | None:
        plan = partial(plan_turn, self.node, pod=pod, settings=self.settings, should_stop=self.should_stop)
        turn = plan(state, off=self.off)
        if turn.prediction is None and isinstance(state, ManagersState) and state.unseen:
            # The result depends on how much other pods' init containers still hold, so the pod would not be
            # steered. Predict again without steering, and count only the resources that those init containers
            # are certain to hold. ``plan_turn`` predicts a rejection in the same way.
            turn = plan(replace(state, unseen=()), off=Refusal(Reason.UNSEEN))
        return turn.prediction
