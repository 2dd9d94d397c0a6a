"""Sets a denied pod's ``status.nominatedNodeName`` to a node where it fits.

A pod is *denied* if the gate, the admission webhook for pods' bindings, has not allowed its binding.
"""

import asyncio
import random
from collections.abc import Callable
from contextlib import suppress

from numaplace.adapters.apiserver.client import CONFLICT, MERGE_PATCH, ApiClient
from numaplace.api.turn import Alignment, AlignmentWait, Verdict
from numaplace.gate.daemons import Daemons
from numaplace.gate.denials import History
from numaplace.gate.pod import PendingPod, read_pod
from numaplace.gate.review import Binding
from numaplace.gate.waiting import WAITS
from numaplace.metrics.gate import GateMetrics, NominationResult
from numaplace.util.errors import PeerError
from numaplace.util.logs import EventLog
from numaplace.util.problem_log import ProblemLog
from numaplace.util.supervise import end_tasks

MAX_AT_ONCE = 16
MAX_NODES = 8
"""The maximum number of nodes to check after one denial. They are chosen at random each time."""

PASSED_OVER_SECONDS = 120.0
"""If the scheduler did not use a node that was nominated for a pod, the node is skipped for this long."""

STATUS_PAUSES_SECONDS = (0.05, 0.1, 0.2, 0.4, 0.8, 1.6)


class Nominator:
    """Nominates nodes for denied pods in the background, after the denial has been sent."""

    def __init__(
        self,
        client: ApiClient,
        daemons: Daemons,
        *,
        metrics: GateMetrics,
        log: EventLog,
        clock: Callable[[], float],
    ) -> None:
        self._client = client
        self._daemons = daemons
        self._metrics = metrics
        self._log = log
        self._clock = clock
        self._error_log = ProblemLog(log, "nomination failed", clock=clock, repeat_seconds=60)
        self._tasks: set[asyncio.Task[None]] = set()

    def start(self, binding: Binding, pod: PendingPod, *, history: History, token: str) -> None:
        """Nominate a node once the pod's status shows the denial, which contains the unique text ``token``.

        Any client can send a forged AdmissionReview. But the denial of such a request never reaches the pod's
        status, so no node is nominated for it.
        """
        history.nominated.pop(binding.node, None)
        # A pod that cannot preempt gets no nomination. The scheduler would never clear the nomination, and
        # autoscalers would trust it.
        if pod.never_preempts or len(self._tasks) >= MAX_AT_ONCE:
            self._metrics.nominations.at(NominationResult.SKIPPED).inc()
            return
        task = asyncio.create_task(self._run(binding, history, token))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def close(self) -> None:
        await end_tasks(tuple(self._tasks))

    async def _run(self, binding: Binding, history: History, token: str) -> None:
        try:
            result = await self._nominate(binding, history, token)
        except PeerError as error:
            result = NominationResult.SKIPPED if error.code in (CONFLICT, "404") else NominationResult.ERROR
            if result is NominationResult.ERROR:
                self._error_log.happened(error=str(error))
        self._metrics.nominations.at(result).inc()

    async def _nominate(self, binding: Binding, history: History, token: str) -> NominationResult:
        pod = await self._denied_pod(binding, token)
        if pod is None or pod.nominated_node:
            return NominationResult.SKIPPED
        now = self._clock()
        history.nominated = {n: at for n, at in history.nominated.items() if now - at < PASSED_OVER_SECONDS}
        node = await self._fitting_node(pod, binding.node, history)
        if node is None:
            return NominationResult.NO_NODE
        patch = {
            "metadata": {"resourceVersion": pod.resource_version},
            "status": {"nominatedNodeName": node},
        }
        path = f"{binding.pod_path}/status"
        await self._client.request("PATCH", path, body=patch, content_type=MERGE_PATCH)
        history.nominated[node] = now
        self._log.info("node nominated", pod=binding.pod_key, node=node)
        return NominationResult.NOMINATED

    async def _denied_pod(self, binding: Binding, token: str) -> PendingPod | None:
        """Return the pod once the scheduler has written the denial with ``token`` to its status.

        That update clears any nomination, so the gate must nominate after it. Return ``None`` if the pod is
        no longer pending, or if the denial does not appear in time.
        """
        for pause in STATUS_PAUSES_SECONDS:
            await asyncio.sleep(pause)
            pod = await read_pod(self._client, binding)
            if pod is None or token in pod.scheduling_message:
                return pod
        return None

    async def _fitting_node(self, pod: PendingPod, denied: str, history: History) -> str | None:
        """Return a node whose daemon predicts that the kubelet will admit the pod.

        Prefer a node whose daemon can also name the NUMA nodes that the pod would get. If the pod was denied
        because it waits for alignment (``gate.waiting``), the node must also be able to align it now.
        """
        daemons, fallback = self._daemons, None
        needed = pod.extended_resources & (
            daemons.by_node[denied].resources if denied in daemons.by_node else set()
        )
        candidates = [
            one
            for node, one in daemons.by_node.items()
            if one.urls and not one.failure and needed <= one.resources
            if node != denied and node not in history.nominated
        ]
        wait = AlignmentWait(hold=True) if WAITS in pod.scheduling_message else None
        for daemon in random.sample(candidates, min(MAX_NODES, len(candidates))):
            with suppress(PeerError):
                response = await daemons.check(daemon, pod.for_daemon, wait=wait)
                if response.verdict == Verdict.ALLOW and (not wait or response.alignment == Alignment.NOW):
                    if response.numa_nodes:
                        return daemon.node
                    fallback = fallback or daemon.node
        return fallback
