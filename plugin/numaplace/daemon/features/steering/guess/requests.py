"""Tracks which resources future pods may request, and which pods are about to be admitted.

If steering (``core.steering``) does not know the next pod, it must publish device topology that suits every
possible request.
"""

from __future__ import annotations

from collections.abc import Collection

from numaplace.core.model.names import ResourceName
from numaplace.core.model.pod import Pod
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.request import is_compute
from numaplace.core.steering.guess.learned_requests import LearnedRequests
from numaplace.core.steering.guess.triggers import RequestsInForce
from numaplace.core.topology_manager.options import PolicyName
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.daemon.features.steering.settings import Settings


class PossibleRequests:
    """Tracks the requests that steering must suit.

    The setting ``steering.requests`` declares these requests. If that setting is empty, they are learned from
    recent pods. If one of the requests needs another plugin's devices, this class also tells the PodResources
    poller to follow the health of those devices.
    """

    def __init__(self, context: SteeringContext) -> None:
        self._context = context
        self._learned = LearnedRequests()
        self._model: KubeletModel | None = None

    def incoming_pods(self) -> tuple[Pod, ...]:
        """Return the pods that the kubelet may be about to admit, as far as the API server shows."""
        return self._context.state.incoming_pods(self._context.specs)

    def update(self, model: KubeletModel, settings: Settings) -> RequestsInForce:
        """Learn from the node's current pods, and return the requests that may arrive.

        A future pod may have a request that has not been learned. So learned requests are used in only two
        cases. Under the policy ``best-effort``, the kubelet rejects no pod for its topology. And while the
        daemon watches the API server, it notices a rejected pod, and can suspend steering.
        """
        found = self._in_force(model, settings)
        self._context.lists.follow_allocatable(on=bool(self._others_that_count(model, found)))
        return found

    def _in_force(self, model: KubeletModel, settings: Settings) -> RequestsInForce:
        if settings.choice.requests:
            return RequestsInForce(settings.choice.requests, "declared", certain=settings.choice.trusted)
        self._learn(model)
        pods = self._context.pods
        relied_upon = model.policy == PolicyName.BEST_EFFORT or (pods is not None and pods.watching)
        if not relied_upon or not self._learned.requests:
            return RequestsInForce()
        return RequestsInForce(self._learned.requests, "seen")

    def _learn(self, model: KubeletModel) -> None:
        if model is not self._model:
            self._learned, self._model = LearnedRequests(), model
        seen, specs, changing_pods = (
            self._context.state.observation,
            self._context.specs,
            self._context.state.changing_pods,
        )
        if seen is None or model.cpu is None or model.memory is None:
            return
        self._learned = self._learned.with_pods(
            seen.pods,
            settled=frozenset(pod.key for pod in seen.pods if pod.key not in changing_pods),
            specs=specs.pods,
            node=model,
        )

    def _others_that_count(self, model: KubeletModel, requests: RequestsInForce) -> Collection[ResourceName]:
        if model.policy in (None, PolicyName.NONE) or not requests.requests:
            return ()
        named = {name for request in requests.requests for name in request.total if not is_compute(name)}
        if not requests.certain:
            named.update(block.resource for block in self._context.allocatable.devices)
        # A requested resource that is not known yet may belong to another plugin that registers later.
        return named - model.steerable
