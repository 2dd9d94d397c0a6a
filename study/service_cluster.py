"""A simulated cluster with Jobs and services: the spreading of replicas, and the plans of ``fit``."""

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from numaplace.core.model.names import Amounts, PodKey
from numaplace.core.scheduling.choice import Choice
from numaplace.core.scheduling.drain.cluster import Cluster, ClusterNode, ClusterPod, Owner, Requests
from numaplace.core.scheduling.drain.demand import Demand
from numaplace.core.scheduling.drain.plan import Plan, Planner

from study.cluster import SECOND, Setup, SimulatedCluster
from study.cluster_node import Node, node_of
from study.recorded import GPUS_OF_A_NODE, WEEK_HOURS
from study.scheduler import Shape
from study.service_trace import END_HOURS
from study.traces import Job
from study.worlds import GPU

READY_HOURS = 600 * SECOND
"""From a replica's start until it is ready."""
DRAIN_HOURS = 30 * SECOND
"""For one ``kubectl drain``: a pod's default grace period."""
_WHOLE_NODE = {GPU: GPUS_OF_A_NODE}


@dataclass(slots=True)
class Samples:
    """Hourly shares after the first week, and the evictions of that time."""

    used_gpus: list[float] = field(default_factory=list)
    pending_replicas: list[float] = field(default_factory=list)
    on_fullest_node: list[float] = field(default_factory=list)
    evictions: int = 0


class ServiceCluster(SimulatedCluster):
    """A pod with a ``service`` is a replica. It ends at its recorded time, even if it has never started.

    With ``follows_plans``, an administrator runs the commands of ``fit`` while a large pod waits.
    """

    def __init__(self, setup: Setup, trace: Sequence[Job], *, follows_plans: bool, seed: int) -> None:
        nodes = [node_of(setup.world, setup.arm, f"{seed} {n}") for n in range(setup.nodes)]
        super().__init__(setup, trace, nodes=nodes, seed=seed)
        self._replicas_on: dict[int, Counter[int]] = defaultdict(Counter)
        self.samples = Samples()
        for hour in range(int(END_HOURS)):
            if hour >= WEEK_HOURS:
                self._at(hour, self._sample, 0)
            if follows_plans:
                self._at(hour, self._drain, 0)

    @property
    def pods(self) -> Sequence[Job]:
        """The trace, followed by the replacements of evicted replicas."""
        return self._trace

    def _schedule(self, pod: int) -> None:
        if self._end_time(self._trace[pod]) >= self._now:
            super()._schedule(pod)

    def _choose(self, pod: int, shape: Shape) -> int | None:
        service = self._trace[pod].service
        if service is None:
            return super()._choose(pod, shape)
        choice = Choice.AVOID if self._setup.labels else Choice.NONE
        return self._scheduler.choose(
            shape, choice, excluded=self._cordoned, siblings=self._replicas_on[service]
        )

    def _end_time(self, job: Job) -> float:
        return super()._end_time(job) if job.service is None else job.leaves

    def _start(self, pod: int, node: int) -> None:
        if (service := self._trace[pod].service) is not None:
            self._replicas_on[service][node] += 1
        super()._start(pod, node)

    def _end(self, pod: int) -> None:
        if pod not in self._running:  # It was evicted.
            return
        if (service := self._trace[pod].service) is not None:
            node, _ = self._running[pod]
            self._replicas_on[service] -= Counter([node])
        super()._end(pod)

    def _drain(self, _: int) -> None:
        """Follow the product's plan, if a pod waits for a whole node."""
        if self._cordoned or tuple(_WHOLE_NODE.items()) not in self._unschedulable:
            return
        nodes = (ClusterNode(str(node), {}, _WHOLE_NODE) for node in range(len(self._nodes)))
        cluster = Cluster(nodes, map(self._listed, self._running))
        in_the_way = {node: [pod.key for pod in pods] for node, pods in cluster.pods_on.items()}
        alignment = _Alignment(self._nodes, in_the_way)
        plan = Planner(cluster, alignment, demand=Demand(cluster, _WHOLE_NODE)).plan(in_the_way)
        if not isinstance(plan, Plan):
            return
        self._cordoned.add(int(plan.node))
        for position, step in enumerate(plan.steps):
            for pod in step.group.pods:
                self._at(self._now + position * DRAIN_HOURS, self._evict, int(pod.name))
        self._at(self._now + len(plan.steps) * DRAIN_HOURS, self._uncordon, int(plan.node))

    def _listed(self, pod: int) -> ClusterPod:
        job, (node, _) = self._trace[pod], self._running[pod]
        return ClusterPod(
            namespace="",
            name=str(pod),
            node=str(node),
            labels={"app": str(job.service)},
            requests=Requests(job.amounts, job.amounts, job.amounts, job.amounts),
            owner=None if job.service is None else Owner("ReplicaSet", "", str(job.service)),
            is_ready=job.arrives + self.fates.waits[pod] + READY_HOURS <= self._now,
        )

    def _evict(self, pod: int) -> None:
        self.samples.evictions += self._now >= WEEK_HOURS
        self._end(pod)
        self._trace.append(replace(self._trace[pod], arrives=self._now))
        self._schedule(len(self._trace) - 1)

    def _uncordon(self, node: int) -> None:
        self._cordoned.remove(node)
        self._retry(node)
        self._drain(0)

    def _sample(self, _: int) -> None:
        samples, services = self.samples, self._replicas_on.values()
        free = sum(node.books.free(GPU) for node in self._nodes)
        samples.used_gpus.append(1 - free / (len(self._nodes) * GPUS_OF_A_NODE))
        queued = (self._trace[pod] for queue in self._unschedulable.values() for pod in queue)
        pending = sum(job.service is not None and job.leaves > self._now for job in queued)
        if replicas := pending + sum(service.total() for service in services):
            samples.pending_replicas.append(pending / replicas)
        samples.on_fullest_node += (max(one.values()) / one.total() for one in services if one.total() > 1)


@dataclass(frozen=True, slots=True)
class _Alignment:
    """The planner's ``Alignment`` for the request of a whole node."""

    nodes: Sequence[Node]
    pods_on: Mapping[str, Collection[PodKey]]

    def is_nri(self, node: str) -> bool:
        return False

    def slots(self, node: str, request: Amounts) -> int:
        return sum(free // request[GPU] for free in self.nodes[int(node)].books.state)

    def has_room(self, node: str, request: Amounts, *, without: Collection[PodKey]) -> bool:
        return request == _WHOLE_NODE and all(pod in without for pod in self.pods_on[node])
