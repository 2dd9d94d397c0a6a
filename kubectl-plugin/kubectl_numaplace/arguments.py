"""Reads the command line.

argparse does not fit: options follow kubectl's syntax and may stand anywhere. Unknown options go to the
command in the pod with their values, so that a newer daemon can have more of them.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from kubectl_numaplace.errors import UsageError
from kubectl_numaplace.records.fields import value_of
from kubectl_numaplace.usage import COMMANDS, VENDORS_IN_WORDS
from kubectl_numaplace.vendors import POD_LABELS

FORMATS = ("table", "json", "yaml")
_WATCHABLE = ("inspect", "nodes", "fit", "report")
_READS_FILE = ("explain", "affinity", "kubelet-config")
_DEFAULT_WATCH_SECONDS = "2"

_LONG_NAMES = {
    "-A": "--all-namespaces",
    "-c": "--container",
    "-h": "--help",
    "-l": "--selector",
    "-n": "--namespace",
    "-o": "--output",
    "-s": "--server",
    "-w": "--watch",
}
_CONNECTION_FLAGS = (
    "--disable-compression",
    "--insecure-skip-tls-verify",
    "--match-server-version",
    "--warnings-as-errors",
)
_CONNECTION_OPTIONS = (
    *("--context", "--cluster", "--server", "--proxy-url", "--tls-server-name", "--certificate-authority"),
    *("--user", "--token", "--username", "--password", "--client-certificate", "--client-key"),
    *("--as", "--as-group", "--as-uid", "--as-user-extra"),
    *("--request-timeout", "--cache-dir", "--kuberc", "-v", "--v"),
)
_SELECT_CLUSTER = ("--context=", "--cluster=", "--server=", "--proxy-url=", "--tls-server-name=")
"""Behind a proxy or a TLS router, one address can stand for several clusters."""
_URL_LOGIN = re.compile(r"^(--(?:server|proxy-url)=(?:\w+://)?)[^/]*@")
_FOLLOW_FLAGS = ("-f", "-fp", "-pf", "--follow")
_PASSED_FLAGS = (
    *_FOLLOW_FLAGS,
    *("-p", "--previous", "--timestamps", "--prefix", "--all-containers", "--all-pods", "--ignore-errors"),
    "--insecure-skip-tls-verify-backend",
    *("--on-node", "--compare", "--from-node", "--verbose", "--pin-memory", "--no-pin-memory"),
)
"""The options of ``kubectl logs`` and numaplace that have no value, so the next word can be a node."""

_NUMBER = r"(?:[0-9]+\.?[0-9]*|\.[0-9]+)"
_SECONDS_BY_UNIT = {"h": 3600, "m": 60, "s": 1, "": 1}
_DNS_LABEL = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_MAX_NAME_LENGTH = 253


@dataclass
class Connection:
    """The options for every call of kubectl, each as one word: ``--context=test``."""

    options: list[str] = field(default_factory=list)
    kubeconfig: str = ""

    def value_of(self, name: str) -> str:
        return value_of(name, self.options)

    def without_credentials(self) -> list[str]:
        """Return the options with which a printed command reaches the same cluster."""
        options = [_URL_LOGIN.sub(r"\1", one) for one in self.options if one.startswith(_SELECT_CLUSTER)]
        # The user may paste the command in another directory, as the advice of assess requires.
        return [*options, f"--kubeconfig={Path(self.kubeconfig).absolute()}"] if self.kubeconfig else options


@dataclass
class Arguments:
    """A command line. Only this module changes it."""

    command: str = ""
    operand: str = ""
    """The request of ``fit``, the pod of ``explain``, or the subcommand of ``config``."""
    nodes: list[str] = field(default_factory=list)
    all_nodes: bool = False
    namespace: str = ""
    """The daemons' namespace."""
    pod_namespace: str = ""
    all_namespaces: bool = False
    selector: str = "app.kubernetes.io/name=numaplace"
    container: str = "numaplace"
    output: str = ""
    filename: str = ""
    vendors: list[str] = field(default_factory=list)
    watch_seconds: float | None = None
    follow: bool = False
    all_containers: bool = False
    client_only: bool = False
    wants_help: bool = False
    connection: Connection = field(default_factory=Connection)
    passed: list[str] = field(default_factory=list)
    """The options for the command in the pod, or for ``kubectl logs``."""


def parse(words: Sequence[str], env: Mapping[str, str]) -> Arguments:
    """Raise ``UsageError`` for an invalid word. ``validate`` checks their combination."""
    arguments, rest = Arguments(), deque(words)
    while rest:
        word = rest.popleft()
        if word == "--":
            arguments.passed += rest
            break
        if not word.startswith("-"):
            _take_positional(arguments, word)
            continue
        option = _long_form(word, arguments.command)
        if option.partition("=")[0] == "--watch":
            arguments.watch_seconds = _interval(option, rest)
        elif not _take_flag(arguments, option):
            _take_option(arguments, option, rest)
    if arguments.command == "explain":
        arguments.pod_namespace, arguments.namespace = arguments.namespace, ""
    arguments.namespace = arguments.namespace or env.get("NUMAPLACE_NAMESPACE") or "numaplace"
    if arguments.output:
        arguments.passed += ["-o", arguments.output]
    return arguments


def validate(arguments: Arguments) -> None:
    """Raise ``UsageError`` unless the command exists and takes these arguments."""
    command = arguments.command
    if command not in COMMANDS:
        raise UsageError(f"unknown command: {command}")
    _validate_command(arguments)
    if arguments.vendors and command != "restart-plugins":
        raise UsageError(f"{command} has no --vendor")
    if arguments.filename and command not in _READS_FILE:
        raise UsageError(f"{command} has no --filename")
    if arguments.output not in ("", *FORMATS):
        raise UsageError(f'invalid output format "{arguments.output}": must be table, json or yaml')
    if arguments.all_nodes and arguments.nodes:
        raise UsageError("specify either a node or --all-nodes")
    if arguments.watch_seconds is not None and command not in _WATCHABLE:
        raise UsageError(f"{command} cannot be watched")


def seconds_of(duration: str) -> float:
    """Read ``90`` or ``1m30s``. The program that owns the option rejects an invalid value."""
    parts = re.findall(rf"({_NUMBER})([^0-9.]*)", duration)
    return sum(float(number) * _SECONDS_BY_UNIT.get(unit, 0) for number, unit in parts)


def _validate_command(arguments: Arguments) -> None:
    command = arguments.command
    if command == "restart-plugins":
        if arguments.all_nodes or arguments.output:
            raise UsageError("restart-plugins has neither --all-nodes nor --output")
        if arguments.passed:
            raise UsageError(f"restart-plugins has no option {arguments.passed[0].partition('=')[0]}")
        if arguments.vendors and not arguments.nodes:
            raise UsageError("--vendor needs a node")
        for vendor in arguments.vendors:
            if vendor not in POD_LABELS:
                raise UsageError(f'invalid vendor "{vendor}": must be {VENDORS_IN_WORDS}')
    if command == "cleanup" and (arguments.passed or arguments.nodes or arguments.all_nodes):
        raise UsageError("cleanup takes no node, and has no options of its own")
    if command == "support" and arguments.passed:
        raise UsageError("support has no options of its own")
    if command == "kubelet-config" and arguments.output:
        raise UsageError("kubelet-config has no --output: it prints YAML")
    if command == "logs" and arguments.output:
        raise UsageError("logs has no --output: its lines are JSON")
    if command == "fit" and not arguments.operand:
        raise UsageError("fit needs a request, such as nvidia.com/gpu=4,cpu=32")
    if command == "explain" and bool(arguments.operand) == bool(arguments.filename):
        raise UsageError("explain needs either a pod or -f FILE")
    if command == "affinity" and not arguments.filename:
        raise UsageError("affinity needs -f FILE")
    if command == "config" and arguments.operand != "check":
        raise UsageError("config has one subcommand: check")


def _long_form(word: str, command: str) -> str:
    """Turn ``-ojson`` and ``-o=json`` into ``--output=json``."""
    # For logs, -f means --follow.
    long_names = {**_LONG_NAMES, "-f": "--filename"} if command in _READS_FILE else _LONG_NAMES
    short, attached = word[:2], word[2:]
    takes_value = short in (*long_names, "-v") and short not in ("-A", "-h")
    if attached and takes_value:
        word = f"{short}={attached.removeprefix('=')}"
    name, equals, value = word.partition("=")
    return long_names.get(name, name) + equals + value


def _take_positional(arguments: Arguments, word: str) -> None:
    if not arguments.command:
        arguments.command = word
    elif arguments.command in ("config", "fit") and not arguments.operand:
        arguments.operand = word
    elif arguments.command == "explain" and not (arguments.operand or arguments.filename):
        arguments.operand = word.removeprefix("pod/").removeprefix("pods/")
    else:
        _take_node(arguments, word)


def _take_node(arguments: Arguments, word: str) -> None:
    name = word.removeprefix("node/")
    if len(name) > _MAX_NAME_LENGTH or not re.fullmatch(rf"{_DNS_LABEL}(\.{_DNS_LABEL})*", name):
        raise UsageError(
            f'invalid node name "{name}": must be at most {_MAX_NAME_LENGTH} lowercase letters, digits, '
            "'-' and '.', and begin and end with a letter or digit"
        )
    if name not in arguments.nodes:
        arguments.nodes.append(name)


def _interval(option: str, rest: deque[str]) -> float:
    _, equals, value = option.partition("=")
    if not equals:
        value = rest.popleft() if rest and re.fullmatch(_NUMBER, rest[0]) else _DEFAULT_WATCH_SECONDS
    if not re.fullmatch(_NUMBER, value):
        raise UsageError(f'invalid interval "{value}": must be a number of seconds')
    return float(value)


def _take_flag(arguments: Arguments, option: str) -> bool:
    """Return false if the option is not boolean."""
    name, _, value = option.partition("=")
    is_on = value.lower() not in ("0", "f", "false")
    if name == "--help":
        arguments.wants_help = True
    elif name == "--all-nodes":
        arguments.all_nodes = is_on
    elif name == "--all-namespaces":
        arguments.all_namespaces = is_on
    elif name == "--client":
        arguments.client_only = is_on
    elif name in _CONNECTION_FLAGS:
        arguments.connection.options.append(option)
    elif name in _PASSED_FLAGS:
        arguments.passed.append(option)
        if name in _FOLLOW_FLAGS:
            arguments.follow = is_on
        elif name == "--all-containers":
            arguments.all_containers = is_on
    else:
        return False
    return True


def _take_option(arguments: Arguments, option: str, rest: deque[str]) -> None:
    name, equals, value = option.partition("=")
    if not equals and rest:
        value = rest.popleft()
    if not value:
        raise UsageError(f"{name} needs a value, or is an unknown option")
    if "\n" in value and name in (*_CONNECTION_OPTIONS, "--kubeconfig"):
        raise UsageError(f"{name} must not contain a line break")
    if name == "--node":
        _take_node(arguments, value)
    elif name == "--namespace":
        arguments.namespace = value
    elif name == "--selector":
        arguments.selector = value
    elif name == "--container":
        arguments.container = value
    elif name == "--output":
        arguments.output = value
    elif name == "--vendor":
        arguments.vendors += value.removesuffix(",").split(",")
    elif name == "--filename":
        if arguments.filename:
            raise UsageError("only one file is allowed")
        arguments.filename = value
    elif name == "--kubeconfig":
        arguments.connection.kubeconfig = value
    elif name in _CONNECTION_OPTIONS:
        arguments.connection.options.append(f"{name}={value}")
    else:
        arguments.passed += [option] if equals else [name, value]
