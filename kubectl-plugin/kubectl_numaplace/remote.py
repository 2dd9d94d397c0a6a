"""Runs numaplace in a daemon's pod, and reads its log. Any node can be down, so each call has a limit.

No single limit suits both a dead node and a slow one: where jobs use every core, a daemon with the default
request gets 2 % of a core, and ``doctor`` takes more than a minute. So when a command is late, a trivial
second command probes its pod. If that one responds, the first gets several more minutes.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import replace

from kubectl_numaplace.arguments import Arguments, seconds_of
from kubectl_numaplace.console import Console, Result
from kubectl_numaplace.errors import CommandError
from kubectl_numaplace.kubectl import Kubectl, Limit
from kubectl_numaplace.records.daemons import Daemon

LATE_SECONDS = 10
PROBE_SECONDS = 35
DOWN_NODE_PROBE_SECONDS = 5
SLOW_SECONDS = 300
LOG_SECONDS = 60
MAX_ATTEMPTS = 5
"""If this many daemons cannot be reached, the cause is probably not their nodes."""

_LOGIN_FAILED = "getting credentials: "
_HAS_RUN = re.compile(r"^(command terminated with exit code|numaplace\b)", re.MULTILINE)
_EXIT_REMARK = re.compile(r"^command terminated with exit code [123]$\n?", re.MULTILINE)
"""It would stand among the findings. A higher code stays: it is a killed command's only message."""


Query = Callable[[Daemon], Result]


class UnreachableError(CommandError):
    """A daemon's pod did not respond. Another node's may."""


class Remote:
    """Calls into the daemons' pods. A call that does not reach its pod raises ``CommandError``."""

    def __init__(self, kubectl: Kubectl, arguments: Arguments, console: Console) -> None:
        self._kubectl = kubectl
        self._arguments = arguments
        self._console = console
        self._least_seconds = seconds_of(arguments.connection.value_of("--request-timeout"))

    def run(
        self,
        daemon: Daemon,
        *words: str,
        stdin: Sequence[str] | None = None,
        extra_seconds: float = 0,
        live: bool = False,
    ) -> Result:
        """Run ``numaplace WORDS`` in this daemon's pod. ``extra_seconds`` is for a large input."""

        def extension() -> float:
            return SLOW_SECONDS + extra_seconds if self._responds(daemon) else 0

        command = self._exec_command(daemon, ["numaplace", *words], has_input=stdin is not None)
        limit = Limit(max(LATE_SECONDS, self._least_seconds), extension)
        try:
            result = self._kubectl.run(*command, stdin=stdin, limit=limit, live=live)
        except TimeoutError:
            raise _timeout(daemon) from None
        # kubectl's own failures have the exit code 1, as a failed check has.
        if result.code == 1 and not result.out and not _HAS_RUN.search(result.err):
            raise self._failure(daemon, result.err.strip())
        return replace(result, err=_EXIT_REMARK.sub("", result.err))

    def ask_any(self, candidates: Sequence[Daemon], query: Query) -> tuple[Daemon, Result]:
        """Return the first daemon that can be reached, and its result.

        Kubernetes takes almost a minute to notice a dead node, and never notices a broken route to it.
        """
        if not candidates:
            arguments = self._arguments
            where = "--all-namespaces" if arguments.all_namespaces else f"--namespace {arguments.namespace}"
            raise CommandError(
                f"no daemon is ready. See: kubectl get pods {where} --selector {arguments.selector}"
            )
        for daemon in candidates[:MAX_ATTEMPTS]:
            try:
                return daemon, query(daemon)
            except UnreachableError as error:
                self._console.warn(str(error))
        raise CommandError("no daemon could be reached")

    def log(self, daemon: Daemon, *options: str) -> Result:
        """Run ``kubectl logs``. A followed log is printed at once, and has no limit."""
        # kubectl rejects --all-containers together with a container.
        container = [] if self._arguments.all_containers else ["--container", self._arguments.container]
        command = ["logs", "--namespace", daemon.namespace, daemon.name, *container, *options]
        if self._arguments.follow:
            # The user's short option, -f, would not override the default --follow=false.
            result = Result(1 if self._kubectl.stream(*command, "--follow") else 0)
        else:
            seconds = LATE_SECONDS if daemon.node_seems_down else LOG_SECONDS
            try:
                result = self._kubectl.run(*command, limit=Limit(max(seconds, self._least_seconds)))
            except TimeoutError:
                raise _timeout(daemon) from None
        if result.code and not self._kubectl.may("get", "log", namespace=daemon.namespace):
            raise CommandError(f"this user may not read logs there; {required_permissions(daemon.namespace)}")
        return result

    def _responds(self, daemon: Daemon) -> bool:
        # Not numaplace itself: in a starved pod, Python's start alone can outlast the limit.
        command = self._exec_command(daemon, ["true"], has_input=False)
        seconds = DOWN_NODE_PROBE_SECONDS if daemon.node_seems_down else PROBE_SECONDS
        try:
            return self._kubectl.run(*command, limit=Limit(seconds)).code == 0
        except TimeoutError:
            return False

    def _exec_command(self, daemon: Daemon, words: Sequence[str], *, has_input: bool) -> list[str]:
        target = ["--namespace", daemon.namespace, daemon.name, "--container", self._arguments.container]
        return ["exec", *target, *(["--stdin"] if has_input else []), "--", *words]

    def _failure(self, daemon: Daemon, cause: str) -> CommandError:
        if _LOGIN_FAILED in cause:
            return CommandError(f"kubectl exec could not log in to the cluster: {cause}")
        if not self._kubectl.may("create", "exec", namespace=daemon.namespace):
            return CommandError(f"this user may not exec there; {required_permissions(daemon.namespace)}")
        text = f"the daemon of node {daemon.node} cannot be reached: {cause or 'kubectl exec has failed'}"
        if not daemon.container_is_ready:
            text += (
                f"\nIts pod {daemon.name} is not Ready. Its log: kubectl --namespace {daemon.namespace} "
                f"logs {daemon.name}; if it restarts: add --previous"
            )
        return UnreachableError(text)


def _timeout(daemon: Daemon) -> UnreachableError:
    return UnreachableError(f"node {daemon.node} did not respond in time; --request-timeout allows more")


def config_option(daemon: Daemon) -> list[str]:
    """Return the option by which a command finds the sockets and endpoints of this daemon."""
    return ["--config", daemon.config_file] if daemon.config_file else []


def required_permissions(namespace: str) -> str:
    return (
        "required permissions: get and list on pods, get and create on pods/exec, "
        f"get on pods/log (logs only), in namespace {namespace}"
    )
