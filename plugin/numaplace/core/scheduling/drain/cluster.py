"""The Nodes, pods and disruption budgets of a cluster, with the fields that decide where a pod can run.

Amounts are counted as in the scheduler: ``cpu`` is in millicores, and each pod requests one unit of the
resource ``pods``.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass

from numaplace.core.managers.amounts import amounts_of
from numaplace.core.model.exclusive_label import under_nri
from numaplace.core.model.names import Amounts, PodKey, ResourceName, is_extended_resource
from numaplace.core.model.pod import Pod
from numaplace.core.scheduling.drain.selectors import Labels, Selector, matches
from numaplace.core.scheduling.keys import has_hardware

PODS = ResourceName("pods")


@dataclass(frozen=True, slots=True)
class Taint:
    """A taint with the effect ``NoSchedule`` or ``NoExecute``."""

    key: str
    value: str
    effect: str


CORDON = Taint("node.kubernetes.io/unschedulable", "", "NoSchedule")


@dataclass(frozen=True, slots=True)
class Toleration:
    """A pod's toleration. An empty key or effect matches any."""

    key: str
    operator: str
    value: str
    effect: str

    def tolerates(self, taint: Taint) -> bool:
        """Follow ``ToleratesTaint``, without the alpha operators ``Lt`` and ``Gt``."""
        if self.key not in ("", taint.key) or self.effect not in ("", taint.effect):
            return False
        return self.operator == "Exists" or (self.operator == "Equal" and self.value == taint.value)


@dataclass(frozen=True, slots=True)
class ClusterNode:
    """A Node. If it is cordoned, its taints include ``CORDON``."""

    name: str
    labels: Labels
    allocatable: Amounts
    taints: tuple[Taint, ...] = ()

    @property
    def is_in_service(self) -> bool:
        """Whether it is ready, not cordoned, and under no pressure."""
        return not any(taint.key.startswith("node.kubernetes.io/") for taint in self.taints)


@dataclass(frozen=True, slots=True)
class NodeTerm:
    """A term of a required node affinity."""

    labels: Selector
    fields: Selector

    def selects(self, node: ClusterNode) -> bool:
        if not (self.labels or self.fields):
            return False
        return matches(self.labels, node.labels) and matches(self.fields, {"metadata.name": node.name})


@dataclass(frozen=True, slots=True)
class PodTerm:
    """A term of a pod affinity, an anti-affinity or a spread constraint.

    The pods that it selects are counted per value of the Node label ``topology_key``. ``namespaces`` is
    ``None`` if the term applies to all namespaces.
    """

    topology_key: str
    selector: Selector
    namespaces: tuple[str, ...] | None

    def selects(self, pod: ClusterPod) -> bool:
        in_namespace = self.namespaces is None or pod.namespace in self.namespaces
        return in_namespace and matches(self.selector, pod.labels)


@dataclass(frozen=True, slots=True)
class Spread:
    """A topology spread constraint with ``DoNotSchedule``."""

    term: PodTerm
    max_skew: int
    min_domains: int = 1
    honours_affinity: bool = True
    honours_taints: bool = False


@dataclass(frozen=True, slots=True)
class Constraints:
    """A pod's required conditions on its node. If there are ``node_terms``, one of them must match.

    The inter-pod ``affinity`` is filled in only for a pod that is not scheduled yet.
    """

    node_selector: Selector = ()
    node_terms: tuple[NodeTerm, ...] = ()
    tolerations: tuple[Toleration, ...] = ()
    spread: tuple[Spread, ...] = ()
    anti_affinity: tuple[PodTerm, ...] = ()
    affinity: tuple[PodTerm, ...] = ()

    def selects(self, node: ClusterNode) -> bool:
        if self.node_terms and not any(term.selects(node) for term in self.node_terms):
            return False
        return matches(self.node_selector, node.labels)

    def tolerates(self, taints: Iterable[Taint]) -> bool:
        return all(any(one.tolerates(taint) for one in self.tolerations) for taint in taints)

    def allows(self, node: ClusterNode) -> bool:
        return self.selects(node) and self.tolerates(node.taints)


@dataclass(frozen=True, slots=True)
class Requests:
    """A pod's requests.

    ``total`` is the request that the scheduler counts. ``aligned`` has the devices, whole CPUs and bytes that
    need NUMA alignment, and ``under_nri`` has them for a node on which numaplace assigns the CPUs.
    ``devices`` has only the devices.
    """

    total: Amounts
    aligned: Amounts
    under_nri: Amounts
    devices: Amounts

    def aligned_on(self, *, nri: bool) -> Amounts:
        return self.under_nri if nri else self.aligned

    @classmethod
    def of(cls, pod: Pod) -> Requests:
        total = {name: amount for name, amount in pod.effective_requests.items() if amount}
        aligned, labelled = (
            {name: amount for name, amount in amounts_of(one, None).items() if has_hardware(name)}
            for one in (pod, under_nri(pod))
        )
        devices = {name: amount for name, amount in aligned.items() if is_extended_resource(name)}
        return cls({**total, PODS: 1}, aligned, labelled, devices)


@dataclass(frozen=True, slots=True)
class Owner:
    """A pod's controller."""

    kind: str
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}"


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterPod:
    """A pod. ``node`` is empty until it is scheduled.

    ``unchecked`` names the pod's scheduling conditions that ``constraints`` cannot express, such as "host
    port 80". ``empty_dirs`` and ``ephemeral_volumes`` name the volumes that are deleted with the pod.
    """

    namespace: str
    name: str
    node: str
    labels: Labels
    requests: Requests
    owner: Owner | None = None
    constraints: Constraints = Constraints()
    is_ready: bool = True
    is_terminating: bool = False
    has_ended: bool = False
    has_claims: bool = False
    unchecked: tuple[str, ...] = ()
    empty_dirs: tuple[str, ...] = ()
    ephemeral_volumes: tuple[str, ...] = ()

    @property
    def key(self) -> PodKey:
        return (self.namespace, self.name)

    @property
    def is_active(self) -> bool:
        return not (self.is_terminating or self.has_ended)

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


@dataclass(frozen=True, slots=True)
class Budget:
    """A PodDisruptionBudget."""

    namespace: str
    selector: Selector
    disruptions_allowed: int


class Cluster:
    """The cluster's Nodes, pods and disruption budgets, with indexes.

    Pods that have ended appear only in ``pods_on``.
    """

    def __init__(
        self, nodes: Iterable[ClusterNode], pods: Iterable[ClusterPod], *, budgets: Iterable[Budget] = ()
    ) -> None:
        self.nodes = {node.name: node for node in nodes}
        self.free = {name: Counter(node.allocatable) for name, node in self.nodes.items()}
        self.pods_on: dict[str, list[ClusterPod]] = {name: [] for name in self.nodes}
        self.pending: list[ClusterPod] = []
        self.replicas: dict[Owner, list[ClusterPod]] = defaultdict(list)
        self.with_anti_affinity: dict[PodTerm, list[ClusterPod]] = defaultdict(list)
        self.budgets_in: dict[str, list[Budget]] = defaultdict(list)
        self._selected: dict[PodTerm, list[ClusterPod]] = {}
        for budget in budgets:
            self.budgets_in[budget.namespace].append(budget)
        for pod in pods:
            self._add(pod)

    def _add(self, pod: ClusterPod) -> None:
        if pod.is_active and pod.owner and pod.requests.devices:
            self.replicas[pod.owner].append(pod)
        if pod.is_active and not pod.node:
            self.pending.append(pod)
        if pod.node not in self.nodes:
            return
        self.pods_on[pod.node].append(pod)
        if not pod.has_ended:
            self.free[pod.node].subtract(pod.requests.total)
            for term in pod.constraints.anti_affinity:
                self.with_anti_affinity[term].append(pod)

    def selected_by(self, term: PodTerm) -> list[ClusterPod]:
        """Return the pods on nodes that match the term."""
        if term not in self._selected:
            scheduled = (pod for pods in self.pods_on.values() for pod in pods)
            self._selected[term] = [pod for pod in scheduled if not pod.has_ended and term.selects(pod)]
        return self._selected[term]

    def is_empty(self, node: str, resources: Iterable[ResourceName]) -> bool:
        """Return whether the node has devices of these resources, and no pod uses any."""
        allocatable = self.nodes[node].allocatable
        present = [name for name in resources if allocatable.get(name)]
        return bool(present) and all(self.free[node][name] == allocatable[name] for name in present)
