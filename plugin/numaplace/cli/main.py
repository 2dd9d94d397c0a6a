"""The ``numaplace`` command: finds the command's module, runs it, and turns errors into exit codes.

Only the requested command's module is imported. For example, the daemon does not load the demo's code.
"""

import importlib
import io
import os
import signal
import sys
from argparse import REMAINDER, ArgumentParser, RawDescriptionHelpFormatter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol, cast

from numaplace import __version__
from numaplace.cli.console import Console, OutputError
from numaplace.cli.output.table import tables_fit
from numaplace.util.errors import NO_PEER_ANSWERS, ConfigError, InputError, PeerError

DONE, FAILED, BAD_INPUT, NO_PEERS, INTERRUPTED, PIPE_CLOSED = 0, 1, 2, 3, 130, 141


class CommandModule(Protocol):
    """The interface of a command's module."""

    def main(self, argv: Sequence[str], console: Console) -> int: ...


@dataclass(frozen=True, slots=True)
class Command:
    """One row of the table of commands."""

    module: str
    help: str


BY_TASK = {
    "Try it without a cluster": {
        "demo": Command("numaplace.cli.simulation.demo", "show both goals on a simulated node"),
        "simulate": Command(
            "numaplace.cli.simulation.simulate", "run a scenario file on a simulated kubelet"
        ),
    },
    "Set it up": {
        "assess": Command(
            "numaplace.cli.fleet.assess.command", "estimate what numaplace would gain, and print chart values"
        ),
        "doctor": Command("numaplace.cli.health.doctor", "check this node for problems and suggest fixes"),
        "kubelet-config": Command(
            "numaplace.cli.node.kubelet_config", "print and check the kubelet settings that align whole pods"
        ),
        "config": Command(
            "numaplace.cli.configuration.config", "check a configuration file, or convert another plugin's"
        ),
    },
    "Place a pod": {
        "explain": Command("numaplace.cli.pod.explain", "show why a pod is admitted or rejected"),
        "fit": Command(
            "numaplace.cli.fleet.fit.command", "show which nodes could align a request, or the pods to evict"
        ),
        "affinity": Command("numaplace.cli.pod.affinity", "print the node affinity for a manifest's pods"),
    },
    "See the placement": {
        "nodes": Command(
            "numaplace.cli.fleet.nodes", "list each node's free resources and inactive features"
        ),
        "report": Command("numaplace.cli.fleet.report", "show split containers, far NICs and the balance"),
        "inspect": Command("numaplace.cli.node.inspection", "show this node's allocations by NUMA node"),
        "topology": Command("numaplace.cli.node.topology", "show which GPUs and NICs share a PCIe switch"),
        "state": Command("numaplace.cli.node.state", "print the node's state as one line of JSON"),
    },
    "Run a component, as the chart does": {
        "run": Command("numaplace.cli.servers.run", "run the daemon: the device plugin of this node"),
        "gate": Command(
            "numaplace.cli.servers.gate", "run the binding gate: the admission webhook of the cluster"
        ),
    },
    "Other commands": {
        "completion": Command(
            "numaplace.cli.completion", "print a script that completes commands in a shell"
        ),
        "version": Command("numaplace.cli.version", "print the version"),
    },
}
COMMANDS = {name: command for group in BY_TASK.values() for name, command in group.items()}


def main(
    argv: Sequence[str] | None = None,
    console: Console | None = None,
    *,
    commands: Mapping[str, Command] = COMMANDS,
) -> int:
    """Run the command line; return the exit code: 0 success, 1 the check failed, 2 bad input or usage."""
    if os.getpid() == 1:
        # The kernel drops a SIGTERM for PID 1 unless the process has a handler. Without this handler, a
        # daemon whose pod is deleted during its start would keep running, and would register the resources of
        # the vendors' device plugins with the kubelet. After the grace period, the daemon would be killed
        # before it could return those resources to the plugins.
        signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))
    console = console or Console()
    sys.stdin = sys.stdin or io.TextIOWrapper(io.BytesIO())  # Python has None for a closed one
    # gRPC's C core writes lines of its own to standard error, even when a kubelet just restarts.
    os.environ.setdefault("GRPC_VERBOSITY", "ERROR")
    try:
        with tables_fit(console.width):
            code = _dispatch(sys.argv[1:] if argv is None else argv, console, commands=commands)
        console.flush()
    except InputError as error:
        return _fail(console, error, BAD_INPUT)
    except PeerError as error:
        return _fail(console, error, NO_PEERS if error.code == NO_PEER_ANSWERS else FAILED)
    except KeyboardInterrupt:
        return INTERRUPTED
    except BrokenPipeError:
        _close_quietly(console)
        return PIPE_CLOSED
    except OutputError as error:
        _close_quietly(console)
        return _fail(console, error, FAILED)
    return code


def _dispatch(argv: Sequence[str], console: Console, *, commands: Mapping[str, Command]) -> int:
    try:
        if not argv:
            console.say(_parser(commands).format_help())
            return DONE
        arguments = _parser(commands).parse_args(argv)
        module = cast(CommandModule, importlib.import_module(commands[arguments.command].module))
        return module.main(arguments.rest, console)
    except SystemExit as stop:  # argparse: help, version, wrong usage
        return stop.code if isinstance(stop.code, int) else DONE


def _commands_text() -> str:
    width = max(map(len, COMMANDS))
    paragraphs = []
    for task, group in BY_TASK.items():
        rows = (f"  {name:{width}}  {command.help}" for name, command in group.items())
        paragraphs.append("\n".join((f"{task}:", *rows)))
    return "\n\n".join(paragraphs)


def _parser(commands: Mapping[str, Command]) -> ArgumentParser:
    parser = ArgumentParser(
        prog="numaplace",
        description="Puts SR-IOV VFs and GPUs on the right NUMA node of a Kubernetes worker.",
        epilog=f"{_commands_text()}\n\n"
        "exit codes: 0 success, 1 the check failed, 2 bad input or usage\n"
        "example: numaplace demo",
        formatter_class=RawDescriptionHelpFormatter,
        allow_abbrev=False,
        color=False,
    )
    parser.add_argument("--version", action="version", version=f"numaplace {__version__}")
    parser.add_argument("command", metavar="COMMAND", choices=commands, help="one of the commands below")
    parser.add_argument("rest", metavar="...", nargs=REMAINDER, help="see: numaplace COMMAND --help")
    return parser


def _fail(console: Console, error: Exception, code: int) -> int:
    if isinstance(error, ConfigError):
        console.warn(f"numaplace: {error.subject} is invalid ({error.total} to fix):")
        console.warn("\n".join(error.problems))
    else:
        console.warn(f"numaplace: {error}")
    return code


def _close_quietly(console: Console) -> None:
    """Redirect stdout to ``/dev/null``, because the interpreter's final flush would otherwise fail again."""
    if console.out is sys.stdout:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
