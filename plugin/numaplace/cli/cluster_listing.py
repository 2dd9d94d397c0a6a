"""Parses the Nodes, pods and disruption budgets that ``kubectl numaplace fit`` sends to ``numaplace fit``.

A daemon has no permission to list these objects. So the kubectl plugin lists them with its user's credentials
(see the plugin's ``lines.drain``). The plugin writes them to the command's standard input, after the list of
daemons for ``--daemons -``. It sends only the fields that decide where a pod can run, and no environment
variables, arguments or annotations.

Each line has a keyword, followed by fields that are separated by tabs:

- After ``node``, ``pod`` and ``budget`` come the fields of ``NodeLine``, ``PodLine`` and ``BudgetLine``.
- After ``unread`` comes a kind of object that could not be listed.
- After ``option`` comes an option of kubectl that selects the cluster.

A missing value is an empty field. An object or a list is written as compact JSON, and several values in one
field are separated by spaces. Unknown keywords and additional fields are ignored, so that a newer plugin can
add some.

``numaplace fit`` runs in a daemon's container, and shares that container's memory limit. The replicas of a
workload have equal fields, so the parsed values are cached and shared between them.
"""

import json
import sys
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any, NamedTuple

import msgspec

from numaplace.core.model.exclusive_label import EXCLUSIVE_LABEL, wish_of
from numaplace.core.model.pod import Container, ContainerKind, Pod, PodUid, container_of, parse_amounts
from numaplace.core.scheduling.drain.cluster import (
    CORDON,
    Budget,
    Cluster,
    ClusterNode,
    ClusterPod,
    Constraints,
    NodeTerm,
    Owner,
    PodTerm,
    Requests,
    Spread,
    Taint,
    Toleration,
)
from numaplace.core.scheduling.drain.selectors import NO_OBJECT, Expression, Labels, Selector
from numaplace.util.errors import InputError

BUDGETS = "poddisruptionbudgets"
_CACHED_VALUES = 1024

_Json = Mapping[str, Any]


class NodeLine(NamedTuple):
    """The fields after ``node``."""

    name: str
    labels: str
    allocatable: str
    taints: str
    unschedulable: str


class PodLine(NamedTuple):
    """The fields after ``pod``. ``scheduler`` is ``default`` or ``other``."""

    scheduler: str
    namespace: str
    name: str
    node: str
    phase: str
    deleted: str
    ready: str
    owner: str
    labels: str
    resources: str
    init_resources: str
    init_names: str
    sidecar_names: str
    pod_requests: str
    overhead: str
    node_selector: str
    node_terms: str
    tolerations: str
    spread: str
    anti_affinity: str
    pod_affinity: str
    host_ports: str
    claims: str
    empty_dirs: str
    ephemeral_volumes: str
    persistent_volumes: str
    host_paths: str


class BudgetLine(NamedTuple):
    """The fields after ``budget``."""

    namespace: str
    selector: str
    disruptions_allowed: str


@dataclass(frozen=True, slots=True)
class Listing:
    """The cluster's objects. ``unread`` has the plural name of each kind that could not be listed."""

    cluster: Cluster
    unread: tuple[str, ...]
    kubectl_options: tuple[str, ...]


def read_listing(lines: Iterable[str]) -> Listing:
    """Return the objects of these lines. Raises ``InputError`` for a malformed line."""
    nodes, pods, budgets, unread, options = [], [], [], [], []
    for number, line in enumerate(lines, start=1):
        keyword, *fields = line.rstrip("\r\n").split("\t")
        try:
            match keyword:
                case "node":
                    nodes.append(_node(NodeLine._make(fields[: len(NodeLine._fields)])))
                case "pod":
                    pods.append(_pod(PodLine._make(fields[: len(PodLine._fields)])))
                case "budget":
                    budgets.append(_budget(BudgetLine._make(fields[: len(BudgetLine._fields)])))
                case "unread":
                    unread.append(fields[0])
                case "option":
                    options.append("\t".join(fields))
        except (ValueError, TypeError, LookupError, AttributeError, msgspec.DecodeError) as error:
            raise InputError(
                f"--daemons -: line {number} after ---: invalid {keyword} ({error}): "
                "expected the fields that kubectl numaplace fit writes"
            ) from error
    return Listing(Cluster(nodes, pods, budgets=budgets), tuple(unread), tuple(options))


def _node(line: NodeLine) -> ClusterNode:
    taints = [
        Taint(taint["key"], taint.get("value", ""), taint["effect"])
        for taint in _objects(line.taints)
        if taint["effect"] != "PreferNoSchedule"
    ]
    if line.unschedulable == "true":
        taints.append(CORDON)
    allocatable = parse_amounts(_strings(line.allocatable).items())
    return ClusterNode(line.name, _strings(line.labels), allocatable, tuple(taints))


def _budget(line: BudgetLine) -> Budget:
    selector = _selector(json.loads(line.selector or "null"))
    return Budget(line.namespace, selector, int(line.disruptions_allowed or 0))


def _pod(line: PodLine) -> ClusterPod:
    # Blank the fields that differ between replicas, so that the replicas share a cache entry. Labels also
    # differ between the pods of a Job or StatefulSet, so they are blanked unless a spread constraint needs
    # them.
    spec = line._replace(name="", node="", deleted="", owner="", labels=line.labels if line.spread else "")
    labels = _strings(line.labels)
    wish = wish_of(labels.get(EXCLUSIVE_LABEL))
    requests, constraints, unchecked = _spec(spec, is_scheduled=bool(line.node), wants_exclusive=wish)
    return ClusterPod(
        namespace=sys.intern(line.namespace),
        name=line.name,
        node=sys.intern(line.node),
        is_ready=line.ready == "True",
        is_terminating=bool(line.deleted),
        has_ended=line.phase in ("Succeeded", "Failed"),
        labels=labels,
        owner=_owner(line.namespace, line.owner),
        requests=requests,
        constraints=constraints,
        unchecked=unchecked,
        has_claims=bool(line.claims),
        empty_dirs=tuple(line.empty_dirs.split()),
        ephemeral_volumes=tuple(line.ephemeral_volumes.split()),
    )


@lru_cache(maxsize=_CACHED_VALUES)
def _spec(
    line: PodLine, *, is_scheduled: bool, wants_exclusive: bool | None
) -> tuple[Requests, Constraints, tuple[str, ...]]:
    constraints, unchecked = _constraints(line), tuple(_unchecked(line))
    if affinity := tuple(_pod_term(term, line.namespace) for term in _objects(line.pod_affinity)):
        # A required pod affinity cannot be checked in two cases. If this pod is already scheduled, the pods
        # that its affinity needs may be evicted together with it. If the affinity has a namespaceSelector,
        # the listing lacks the labels of the namespaces.
        if is_scheduled or any(term.namespaces is None for term in affinity):
            unchecked += ("required pod affinity",)
        else:
            constraints = replace(constraints, affinity=affinity)
    return _requests(line, wants_exclusive=wants_exclusive), constraints, unchecked


@lru_cache(maxsize=_CACHED_VALUES)
def _owner(namespace: str, text: str) -> Owner | None:
    if not text:
        return None
    reference = json.loads(text)
    return Owner(str(reference["kind"]), namespace, str(reference["name"]))


def _requests(line: PodLine, *, wants_exclusive: bool | None) -> Requests:
    sidecars = line.sidecar_names.split()
    init_containers = (
        _container(text, ContainerKind.SIDECAR if name in sidecars else ContainerKind.INIT)
        for name, text in zip(line.init_names.split(), line.init_resources.split(), strict=True)
    )
    pod = Pod(
        uid=PodUid(""),
        namespace=line.namespace,
        name=line.name,
        containers=tuple(_container(text, ContainerKind.APP) for text in line.resources.split()),
        init_containers=tuple(init_containers),
        pod_level=bool(line.pod_requests),
        pod_requests=parse_amounts(_strings(line.pod_requests).items()),
        overhead=parse_amounts(_strings(line.overhead).items()),
        wants_exclusive=wants_exclusive,
    )
    return Requests.of(pod)


def _container(text: str, kind: ContainerKind) -> Container:
    resources = json.loads(text)
    requests, limits = resources.get("requests", {}), resources.get("limits", {})
    return container_of("", requests=requests.items(), limits=limits.items(), kind=kind)


def _constraints(line: PodLine) -> Constraints:
    return Constraints(
        node_selector=_equal_to(_strings(line.node_selector)),
        node_terms=tuple(
            NodeTerm(_expressions(term, "matchExpressions"), _expressions(term, "matchFields"))
            for term in _objects(line.node_terms)
        ),
        tolerations=tuple(
            Toleration(
                one.get("key", ""), one.get("operator", "Equal"), one.get("value", ""), one.get("effect", "")
            )
            for one in _objects(line.tolerations)
        ),
        spread=tuple(
            _spread(one, line) for one in _objects(line.spread) if one["whenUnsatisfiable"] == "DoNotSchedule"
        ),
        anti_affinity=tuple(_pod_term(term, line.namespace) for term in _objects(line.anti_affinity)),
    )


def _spread(constraint: _Json, line: PodLine) -> Spread:
    labels = _strings(line.labels)
    own = {key: labels[key] for key in constraint.get("matchLabelKeys", ()) if key in labels}
    selector = _selector(constraint.get("labelSelector")) + _equal_to(own)
    return Spread(
        # The scheduler counts no pod for an empty selector (``countPodsMatchSelector``).
        PodTerm(constraint["topologyKey"], selector or NO_OBJECT, (line.namespace,)),
        max_skew=int(constraint["maxSkew"]),
        min_domains=int(constraint.get("minDomains", 1)),
        honours_affinity=constraint.get("nodeAffinityPolicy") != "Ignore",
        honours_taints=constraint.get("nodeTaintsPolicy") == "Honor",
    )


def _pod_term(term: _Json, namespace: str) -> PodTerm:
    """Convert a pod affinity term. A ``namespaceSelector`` is treated as if it matched all namespaces.

    For an anti-affinity, this simplification is safe, because at worst it excludes too many nodes.
    """
    namespaces = None if "namespaceSelector" in term else tuple(term.get("namespaces") or [namespace])
    return PodTerm(term["topologyKey"], _selector(term.get("labelSelector")), namespaces)


def _unchecked(line: PodLine) -> Iterator[str]:
    if line.scheduler != "default":
        yield "the rules of its scheduler"
    for title, names in (
        ("host port", line.host_ports),
        ("persistent volume", line.persistent_volumes),
        ("ephemeral volume", line.ephemeral_volumes),
        ("hostPath volume", line.host_paths),
    ):
        yield from (f"{title} {name}" for name in names.split())


def _selector(selector: _Json | None) -> Selector:
    if selector is None:
        return NO_OBJECT
    return _equal_to(selector.get("matchLabels", {})) + _expressions(selector, "matchExpressions")


def _equal_to(labels: Labels) -> Selector:
    return tuple(Expression(key, "In", (value,)) for key, value in labels.items())


def _expressions(parent: _Json, key: str) -> Selector:
    return tuple(
        Expression(one["key"], one["operator"], tuple(one.get("values", ()))) for one in parent.get(key, ())
    )


@lru_cache(maxsize=_CACHED_VALUES)
def _strings(text: str) -> Mapping[str, str]:
    pairs = msgspec.json.decode(text or "{}", type=dict[str, str])
    return {sys.intern(key): sys.intern(value) for key, value in pairs.items()}


def _objects(text: str) -> list[dict[str, Any]]:
    return msgspec.json.decode(text or "[]", type=list[dict[str, Any]])
