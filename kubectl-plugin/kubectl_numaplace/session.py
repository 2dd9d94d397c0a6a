"""The context of one command: its arguments, its view of the cluster, and the daemons that it can ask."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterable
from functools import cached_property
from typing import TypeVar

from kubectl_numaplace.arguments import Arguments
from kubectl_numaplace.cluster import Cluster
from kubectl_numaplace.console import Console
from kubectl_numaplace.decisions.daemons import serving_daemons
from kubectl_numaplace.errors import CommandError, ReadError, UsageError
from kubectl_numaplace.kubectl import Kubectl
from kubectl_numaplace.records.daemons import Daemon
from kubectl_numaplace.remote import Remote, required_permissions

_MAX_NAMES = 20

_Value = TypeVar("_Value")


class NoDaemonError(CommandError):
    """No node has a daemon's pod. Other objects may show the cause."""


class Session:
    """Keeps each listing, so a command that needs newer objects starts a new session."""

    def __init__(self, arguments: Arguments, kubectl: Kubectl, console: Console) -> None:
        self.arguments = arguments
        self.kubectl = kubectl
        self.console = console
        self.cluster = Cluster(kubectl, arguments)
        self.remote = Remote(kubectl, arguments, console)
        self._unread: dict[str, ReadError] = {}

    @cached_property
    def daemons(self) -> dict[str, Daemon]:
        """The daemon of each node, sorted by node. ``CommandError`` if no daemon's pod exists."""
        arguments = self.arguments
        try:
            pods = self.cluster.daemons()
        except ReadError as error:
            if not error.is_forbidden:
                raise
            if arguments.all_namespaces:
                raise CommandError(f"{error}\nName one namespace with --namespace") from error
            raise CommandError(
                f"this user may not list pods in namespace {arguments.namespace}; "
                f"{required_permissions(arguments.namespace)}\n{error.cause}"
            ) from error
        if pods:
            return serving_daemons(pods)
        if arguments.all_namespaces:
            where = "any namespace. For other labels, use --selector LABELS"
        else:
            where = f"namespace {arguments.namespace}. For another namespace, use --namespace NAME or -A"
        raise NoDaemonError(
            f"no pod with {arguments.selector} found in {where}\n"
            "By default the daemon runs only on labelled nodes: "
            "kubectl label node NODE numaplace.io/enabled=true"
        )

    def selected_nodes(self) -> list[str]:
        """Return the nodes of a command that runs on each of them."""
        arguments, known = self.arguments, list(self.daemons)
        if arguments.nodes:
            return arguments.nodes
        if not known:
            raise NoDaemonError("no pod of a daemon is scheduled to a node yet")
        if len(known) > 1 and not (arguments.all_nodes or arguments.all_namespaces):
            raise UsageError(f"several nodes have a daemon: {some_of(known)}. Name one, or use --all-nodes")
        return known

    def daemon_on(self, node: str) -> Daemon:
        """Raise ``CommandError`` if the node has no daemon's pod."""
        if node in self.daemons:
            return self.daemons[node]
        others = some_of(self.daemons) or "none"
        where = "any namespace" if self.arguments.all_namespaces else f"namespace {self.arguments.namespace}"
        missing = f"node {node} has no daemon in {where}; these have one: {others}"
        try:
            exists = self.cluster.node(node) is not None
        except ReadError:
            raise CommandError(missing) from None
        if exists:
            raise CommandError(f"{missing}. Does the DaemonSet's nodeSelector exclude it?")
        raise CommandError(f"node {node} not found; these have a daemon: {others}")

    def running_daemon_on(self, node: str) -> Daemon:
        daemon = self.daemon_on(node)
        if not daemon.is_running:
            describe = self.command_line("--namespace", daemon.namespace, "describe", "pod", daemon.name)
            raise CommandError(f"the daemon of node {node} is not running ({daemon.state}). See: {describe}")
        return daemon

    def optional(self, read: Callable[[], _Value]) -> _Value | None:
        """Return ``None`` if a listing fails. ``report_unread`` prints the cause."""
        try:
            return read()
        except ReadError as error:
            self.note_unread(error)
            return None

    def note_unread(self, error: ReadError) -> None:
        self._unread[error.subject] = error

    def report_unread(self) -> None:
        """Print why listings have failed. A user with few permissions gets one message for all of them."""
        errors = self._unread.values()
        if forbidden := [error.subject for error in errors if error.is_forbidden]:
            self.console.warn(f"this user may not read (Forbidden): {', '.join(forbidden)}")
        for error in errors:
            if not error.is_forbidden:
                self.console.warn(str(error))
        self._unread.clear()

    def command_line(self, *words: str) -> str:
        """Return a kubectl command for the user to run. The console adds the cluster's options."""
        return shlex.join(["kubectl", *words])


def some_of(names: Iterable[str]) -> str:
    listed = list(names)
    more = f" and {len(listed) - _MAX_NAMES} more" if len(listed) > _MAX_NAMES else ""
    return " ".join(listed[:_MAX_NAMES]) + more
