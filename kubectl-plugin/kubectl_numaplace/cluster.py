"""Reads the cluster's objects as records. If nodes are named, other nodes' workloads are not read."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import wraps
from typing import Any, TypeVar, cast
from urllib.parse import quote

from kubectl_numaplace.arguments import Arguments
from kubectl_numaplace.decisions.leftovers import Use, use_of_redirection
from kubectl_numaplace.errors import ReadError
from kubectl_numaplace.kubectl import Kubectl, RequestError, in_parallel
from kubectl_numaplace.records.admission import (
    Policy,
    WebhookConfiguration,
    read_policy,
    read_webhook_configuration,
)
from kubectl_numaplace.records.daemons import (
    Daemon,
    DaemonSet,
    creation_failures_of,
    obstacles_of,
    read_daemon,
    read_daemon_set,
)
from kubectl_numaplace.records.events import Event, read_event
from kubectl_numaplace.records.fields import Json, name_of
from kubectl_numaplace.records.nodes import Node, read_node
from kubectl_numaplace.records.survey import WAIT_LABEL, Survey

_API_PATHS = {
    "events": "/api/v1",
    "namespaces": "/api/v1",
    "nodes": "/api/v1",
    "pods": "/api/v1",
    "daemonsets": "/apis/apps/v1",
    "deployments": "/apis/apps/v1",
    "poddisruptionbudgets": "/apis/policy/v1",
    "mutatingwebhookconfigurations": "/apis/admissionregistration.k8s.io/v1",
    "validatingwebhookconfigurations": "/apis/admissionregistration.k8s.io/v1",
}
TOPOLOGIES = "noderesourcetopologies.topology.node.k8s.io"
_NOT_ENDED = "status.phase!=Succeeded,status.phase!=Failed"

_Record = TypeVar("_Record")


def _once(read: Callable[[Cluster], _Record]) -> Callable[[Cluster], _Record]:
    """Remember a method's result or its ``ReadError``, so that no check repeats a listing."""

    @wraps(read)
    def remembered(cluster: Cluster) -> _Record:
        if read not in cluster.outcomes:
            try:
                cluster.outcomes[read] = read(cluster)
            except ReadError as error:
                cluster.outcomes[read] = error
        outcome = cluster.outcomes[read]
        if isinstance(outcome, ReadError):
            raise outcome
        return cast("_Record", outcome)

    return remembered


class Cluster:
    """One view of the cluster. Each method returns a complete result, or raises ``ReadError``."""

    def __init__(self, kubectl: Kubectl, arguments: Arguments) -> None:
        self._kubectl = kubectl
        self._arguments = arguments
        self._namespace = "" if arguments.all_namespaces else arguments.namespace
        self.outcomes: dict[object, Any] = {}

    def listed(
        self,
        plural: str,
        read: Callable[[Json], _Record],
        *,
        namespace: str = "",
        labels: str = "",
        fields: str = "",
    ) -> list[_Record]:
        """Return the records of a kind, by default from all namespaces."""
        scope = f"/namespaces/{quote(namespace, safe='')}" if namespace else ""
        with _reading(f"the {plural} of namespace {namespace}" if namespace else f"the cluster's {plural}"):
            items = self._kubectl.items(f"{_API_PATHS[plural]}{scope}/{plural}", labels=labels, fields=fields)
            return [read(item) for item in items]

    # numaplace's own objects

    @_once
    def daemons(self) -> list[Daemon]:
        return self.listed(
            "pods",
            lambda pod: read_daemon(pod, self._arguments.container),
            namespace=self._namespace,
            labels=self._arguments.selector,
        )

    @_once
    def daemon_sets(self) -> list[DaemonSet]:
        """Return the DaemonSets that have the daemons' labels, or own their pods."""
        selected = self.listed(
            "daemonsets", read_daemon_set, namespace=self._namespace, labels=self._arguments.selector
        )
        owners = {(pod.namespace, pod.daemon_set) for pod in self.daemons() if pod.daemon_set}
        for namespace, name in sorted(owners - {(one.namespace, one.name) for one in selected}):
            selected += self.listed(
                "daemonsets", read_daemon_set, namespace=namespace, fields=f"metadata.name={name}"
            )
        return selected

    @property
    def gate_selector(self) -> str:
        """The chart's name label for the gate is that of the daemons with ``-gate``."""
        name = re.search(r"app\.kubernetes\.io/name=([^,]*)", self._arguments.selector)
        return f"app.kubernetes.io/name={name[1] if name else 'numaplace'}-gate"

    def gate_obstacles(self) -> list[str]:
        return self._about_gate("pods", obstacles_of)

    def gate_creation_failures(self) -> list[str]:
        return self._about_gate("deployments", creation_failures_of)

    def _about_gate(self, plural: str, read: Callable[[Json], Iterator[str]]) -> list[str]:
        found = self.listed(
            plural, lambda item: list(read(item)), namespace=self._namespace, labels=self.gate_selector
        )
        return [text for texts in found for text in texts]

    # Nodes and workloads

    @_once
    def survey(self) -> Survey:
        """Return a summary of the pods on the named nodes, or of all pods."""
        survey = Survey(self._arguments.container)

        def add_pods(fields: str) -> None:
            self.listed("pods", survey.add, fields=fields)
            # A pod with the daemons' labels counts whatever its container is called.
            self.listed("pods", survey.add_daemon, labels=self._arguments.selector, fields=fields)

        selectors = [f"{_NOT_ENDED},spec.nodeName={node}" for node in self._arguments.nodes]
        list(in_parallel(add_pods, selectors or [_NOT_ENDED]))
        return survey

    @_once
    def nodes(self) -> list[Node]:
        """Return those of the named nodes that exist, or all nodes."""
        if self._arguments.nodes:
            return [node for node in in_parallel(self.node, self._arguments.nodes) if node]
        return self.all_nodes()

    @_once
    def all_nodes(self) -> list[Node]:
        return self.listed("nodes", read_node)

    def node(self, name: str) -> Node | None:
        """Return a Node as it is now, with the permission either to list or to get Nodes."""
        try:
            return next(iter(self.listed("nodes", read_node, fields=f"metadata.name={name}")), None)
        except ReadError as error:
            if not error.is_forbidden:
                raise
        with _reading(f"node {name}"):
            return read_node(self._kubectl.get("node", name, "--output", "json"))

    def pod(self, name: str, namespace: str) -> Json:
        """Without a namespace, use that of kubectl's context."""
        scope = ["--namespace", namespace] if namespace else []
        with _reading(f"pod {name}"):
            return self._kubectl.get("pod", *scope, "--output", "json", "--", name)

    def events(self, namespace: str, uid: str) -> list[Event]:
        """Return an object's Events, the newest last."""
        events = self.listed("events", read_event, namespace=namespace, fields=f"involvedObject.uid={uid}")
        return sorted(events, key=lambda event: event.time)

    def namespaces_labelled_to_wait(self) -> list[str]:
        return self.listed("namespaces", name_of, labels=WAIT_LABEL)

    def topologies(self) -> list[str]:
        """Return the names of numaplace's NodeResourceTopology objects, which are those of their nodes."""
        selector = "--selector", "app.kubernetes.io/managed-by=numaplace"
        named = self._arguments.nodes
        return [
            one for one in self._if_served(TOPOLOGIES, name_of, *selector) or () if not named or one in named
        ]

    # Admission

    @_once
    def validating_webhooks(self) -> list[WebhookConfiguration]:
        return self.listed("validatingwebhookconfigurations", read_webhook_configuration)

    def mutating_webhooks(self) -> list[WebhookConfiguration]:
        return self.listed("mutatingwebhookconfigurations", read_webhook_configuration)

    @_once
    def validating_policies(self) -> list[Policy] | None:
        return self._policies("validating")

    @_once
    def mutating_policies(self) -> list[Policy] | None:
        return self._policies("mutating")

    @_once
    def redirections(self) -> dict[str, Use]:
        """Return the policies with the daemons' labels that redirect device plugins, by name."""
        if not any(policy.redirects_plugins for policy in self.mutating_policies() or ()):
            return {}
        policies = self._policies("mutating", "--selector", self._arguments.selector) or []
        daemon_sets = self.listed("daemonsets", read_daemon_set)
        return {one.name: use_of_redirection(one, daemon_sets) for one in policies if one.redirects_plugins}

    def _policies(self, kind: str, *options: str) -> list[Policy] | None:
        """Return policies and bindings; ``None`` if the API server is too old for them."""
        return self._if_served(
            f"{kind}admissionpolicies,{kind}admissionpolicybindings", read_policy, *options
        )

    def _if_served(
        self, plurals: str, read: Callable[[Json], _Record], *options: str
    ) -> list[_Record] | None:
        """Return ``None`` if the cluster lacks the kind.

        kubectl's discovery finds that and the API version, even for a user who may not list the kind.
        """
        with _reading(f"the cluster's {plurals.partition(',')[0]}"):
            try:
                found = self._kubectl.get(plurals, *options, "--output", "json")
            except RequestError as error:
                if "have a resource type" in str(error):
                    return None
                raise
            return [read(item) for item in found["items"]]


@contextmanager
def _reading(subject: str) -> Iterator[None]:
    try:
        yield
    except RequestError as error:
        raise ReadError(subject, str(error)) from error
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise ReadError(subject, f"the response is not the expected JSON ({error})") from error
