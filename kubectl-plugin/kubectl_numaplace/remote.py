"""Runs numaplace in a daemon's pod, and reads its log. Any node can be down, so each call has a limit."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

from kubectl_numaplace.arguments import Arguments, seconds_of
from kubectl_numaplace.console import Console, Result
from kubectl_numaplace.errors import CommandError
from kubectl_numaplace.kubectl import Kubectl
from kubectl_numaplace.records.daemons import Daemon

COMMAND_SECONDS = 60.0
"""A command takes about a second of CPU time, but a daemon gets only a small share of a busy node."""
PROBE_SECONDS = 15.0
MAX_ATTEMPTS = 5
"""If this many daemons cannot be reached, the cause is probably not their nodes."""

_HAS_RUN = re.compile(r"^(command terminated with exit code|numaplace\b)", re.MULTILINE)
_EXIT_REMARK = re.compile(r"^command terminated with exit code [123]$\n?", re.MULTILINE)
"""It would stand among the findings. A higher code stays: it is a killed command's only message."""


class UnreachableError(CommandError):
    """A daemon's pod did not respond. Another node's may."""


class Remote:
    """Calls into the daemons' pods. A call that does not reach its pod raises ``CommandError``."""

    def __init__(self, kubectl: Kubectl, arguments: Arguments, console: Console) -> None:
        self._kubectl = kubectl
        self._arguments = arguments
        self._console = console

    def run(self, daemon: Daemon, *words: str, stdin: Sequence[str] | None = None) -> Result:
        """Run ``numaplace WORDS`` in this daemon's pod."""
        if daemon.node_seems_down:
            self._probe(daemon)
        return self._exec(daemon, words, stdin=stdin, seconds=COMMAND_SECONDS)

    def run_on_any(
        self,
        candidates: Sequence[Daemon],
        *words: str,
        stdin: Sequence[str] | None = None,
        extra_seconds: float = 0,
        live: bool = False,
    ) -> tuple[Daemon, Result]:
        """Run ``numaplace WORDS`` in the first pod that can be reached.

        Kubernetes takes almost a minute to notice a dead node, and never notices a broken route to it.
        """
        if not candidates:
            arguments = self._arguments
            where = "--all-namespaces" if arguments.all_namespaces else f"--namespace {arguments.namespace}"
            raise CommandError(
                f"no daemon is ready. See: kubectl get pods {where} --selector {arguments.selector}"
            )
        takes_long = extra_seconds >= COMMAND_SECONDS / 2
        for attempt, daemon in enumerate(candidates[:MAX_ATTEMPTS]):
            try:
                if takes_long or attempt > 0 or daemon.node_seems_down:
                    self._probe(daemon)
                seconds = COMMAND_SECONDS + extra_seconds
                return daemon, self._exec(daemon, words, stdin=stdin, seconds=seconds, live=live)
            except UnreachableError as error:
                self._console.warn(str(error))
        raise CommandError("no daemon could be reached")

    def log(self, daemon: Daemon, *options: str) -> Result:
        """Run ``kubectl logs``. A followed log is printed at once, and has no limit."""
        # kubectl rejects --all-containers together with a container.
        container = [] if self._arguments.all_containers else ["--container", self._arguments.container]
        command = ["logs", "--namespace", daemon.namespace, daemon.name, *container, *options]
        if self._arguments.follow:
            result = Result(1 if self._kubectl.stream(*command) else 0)
        else:
            seconds = PROBE_SECONDS if daemon.node_seems_down else COMMAND_SECONDS
            result = self._call(daemon, command, seconds=seconds)
        if result.code and not self._kubectl.may("get", "log", namespace=daemon.namespace):
            raise CommandError(f"this user may not read logs there; {required_permissions(daemon.namespace)}")
        return result

    def _probe(self, daemon: Daemon) -> None:
        """Find a node that hangs sooner than the limit of a real command would."""
        self._exec(daemon, ["version"], stdin=None, seconds=PROBE_SECONDS)

    def _exec(
        self,
        daemon: Daemon,
        words: Sequence[str],
        *,
        stdin: Sequence[str] | None,
        seconds: float,
        live: bool = False,
    ) -> Result:
        command = [
            "exec",
            "--namespace",
            daemon.namespace,
            daemon.name,
            "--container",
            self._arguments.container,
        ]
        if stdin is not None:
            command.append("--stdin")
        result = self._call(
            daemon, [*command, "--", "numaplace", *words], stdin=stdin, seconds=seconds, live=live
        )
        # kubectl's own failures have the exit code 1, as a failed check has.
        if result.code == 1 and not result.out and not _HAS_RUN.search(result.err):
            raise self._failure(daemon, result.err.strip())
        return replace(result, err=_EXIT_REMARK.sub("", result.err))

    def _call(
        self,
        daemon: Daemon,
        command: Sequence[str],
        *,
        seconds: float,
        stdin: Sequence[str] | None = None,
        live: bool = False,
    ) -> Result:
        seconds = max(seconds, seconds_of(self._arguments.connection.value_of("--request-timeout")))
        try:
            return self._kubectl.run(*command, stdin=stdin, limit_seconds=seconds, live=live)
        except TimeoutError:
            raise UnreachableError(
                f"node {daemon.node} did not respond in {seconds:.0f} s; --request-timeout allows more"
            ) from None

    def _failure(self, daemon: Daemon, cause: str) -> CommandError:
        if not self._kubectl.may("create", "exec", namespace=daemon.namespace):
            return CommandError(f"this user may not exec there; {required_permissions(daemon.namespace)}")
        text = f"the daemon of node {daemon.node} cannot be reached: {cause or 'kubectl exec has failed'}"
        if not daemon.container_is_ready:
            text += (
                f"\nIts pod {daemon.name} is not Ready. Its log: kubectl --namespace {daemon.namespace} "
                f"logs {daemon.name}; if it restarts: add --previous"
            )
        return UnreachableError(text)


def config_option(daemon: Daemon) -> list[str]:
    """Return the option by which a command finds the sockets and endpoints of this daemon."""
    return ["--config", daemon.config_file] if daemon.config_file else []


def required_permissions(namespace: str) -> str:
    return (
        "required permissions: get and list on pods, get and create on pods/exec, "
        f"get on pods/log (logs only), in namespace {namespace}"
    )
