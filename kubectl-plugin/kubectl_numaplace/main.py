"""Runs a command line, and turns errors and signals into exit codes."""

from __future__ import annotations

import io
import os
import re
import signal
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import replace

from kubectl_numaplace.arguments import Arguments, parse, validate
from kubectl_numaplace.commands import completion, fleet, maintenance, node, pod
from kubectl_numaplace.commands.health import checks, doctor, support
from kubectl_numaplace.console import Console
from kubectl_numaplace.errors import CommandError, UsageError
from kubectl_numaplace.kubectl import Kubectl
from kubectl_numaplace.pasting import ClusterConsole
from kubectl_numaplace.session import NoDaemonError, Session
from kubectl_numaplace.signals import interrupt_on_signals
from kubectl_numaplace.usage import help_of

HANDLERS: Mapping[str, Callable[[Session], int]] = {
    "assess": fleet.assess,
    "fit": fleet.fit,
    "nodes": fleet.nodes,
    "report": fleet.report,
    "affinity": pod.affinity,
    "explain": pod.explain,
    "config": node.show,
    "inspect": node.show,
    "kubelet-config": node.kubelet_config,
    "scenario": node.show,
    "topology": node.show,
    "logs": node.logs,
    "version": node.version,
    "doctor": doctor.doctor,
    "support": support.support,
    "cleanup": maintenance.cleanup,
    "restart-plugins": maintenance.restart_plugins,
}
_INTERRUPTED, _READER_EXITED = 130, 141
_CLEAR_SCREEN = "\x1b[H\x1b[2J"
_DATA_AGE = re.compile(r"\n+The data is up to \S+ s old\. Newer pods may be missing\.")


def main() -> int:
    interrupt_on_signals()
    if isinstance(sys.stdout, io.TextIOWrapper):
        # The daemons' output passes unchanged in any locale.
        sys.stdout.reconfigure(encoding="utf-8", errors="replace")
    console = Console(sys.stdout, sys.stderr)
    try:
        return run(sys.argv[1:], os.environ, console)
    except KeyboardInterrupt:
        # bash ends its loop or script only if the command has died of the signal.
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.raise_signal(signal.SIGINT)
        return _INTERRUPTED  # The first process of a container survives the signal.
    except BrokenPipeError:
        # Otherwise Python reports the error again when it flushes the stream at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return _READER_EXITED
    except OSError as error:
        console.warn(str(error))
        return 1


def run(words: Sequence[str], env: Mapping[str, str], console: Console) -> int:
    """Return the exit code. No child process is left, also after an exception."""
    try:
        if words and words[0] == "__complete":
            console.say("\n".join(_complete(words[1:], env)))
            return 0
        arguments = parse(words, env)
        if arguments.wants_help or not arguments.command:
            console.say(help_of(arguments.command))
            return 0
        validate(arguments)
    except CommandError as error:
        return _report(error, console)
    console = ClusterConsole(console.out, console.err, arguments)
    with closing(Kubectl(arguments.connection, env, console)) as kubectl:
        if arguments.watch_seconds is None:
            return _run_once(Session(arguments, kubectl, console))
        return _watch(arguments, kubectl, console, seconds=arguments.watch_seconds)


def _run_once(session: Session) -> int:
    try:
        return HANDLERS[session.arguments.command](session)
    except NoDaemonError as error:
        return _report(error, session.console) if checks.check_own_pods(session) else 1
    except CommandError as error:
        return _report(error, session.console)


def _watch(arguments: Arguments, kubectl: Kubectl, console: Console, *, seconds: float) -> int:
    """Repeat a command, and print its output when it has changed. Only a failure at the start ends that."""
    shown = ""
    while True:
        output = io.StringIO()
        code = _run_once(Session(arguments, kubectl, replace(console, out=output)))
        # The age of a report's data differs each time, and is no change.
        text = _DATA_AGE.sub("", output.getvalue()).rstrip("\n")
        if not shown and (not text or code == UsageError.exit_code):
            return code
        if text and text != shown:
            console.say(_CLEAR_SCREEN + text if console.out.isatty() else text)
            shown = text
        time.sleep(seconds)


def _complete(words: Sequence[str], env: Mapping[str, str]) -> list[str]:
    arguments, silent = parse([], env), Console(io.StringIO(), io.StringIO())
    with closing(Kubectl(arguments.connection, env, silent)) as kubectl:
        return completion.offers(Session(arguments, kubectl, silent), words)


def _report(error: CommandError, console: Console) -> int:
    console.warn(str(error))
    if isinstance(error, UsageError):
        console.warn("see: kubectl numaplace --help")
    return error.exit_code
