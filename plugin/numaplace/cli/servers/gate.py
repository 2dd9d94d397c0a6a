"""``numaplace gate``: the admission webhooks for bindings and new pods.

Together they are called the *binding gate* (``numaplace.gate``). Before a pod is bound to a node, the gate
tells that node's daemon about the pod. The gate can also add a node affinity to new pods, and a request for
the *marker*, a placeholder device (``core.model.names.MARKER``).

The gate can *deny* a pod's binding, for example if the kubelet would reject the pod. The pod then stays
Pending, and the scheduler tries again (``gate.denials``).
"""

import asyncio
import re
import signal
import socket
from argparse import ArgumentParser, ArgumentTypeError, Namespace
from collections.abc import Callable, Sequence
from pathlib import Path

from numaplace import __version__
from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.credentials import Credentials, find_credentials
from numaplace.adapters.apiserver.responses import Limits
from numaplace.cli.console import Console, command_parser
from numaplace.config.yamlfile.names import HTTP_ADDRESS
from numaplace.core.scheduling.keys import WITHOUT_HARDWARE
from numaplace.util.errors import InputError
from numaplace.util.heap import importing, keep_freed
from numaplace.util.listener import listen_on
from numaplace.util.logs import logging_to


def _matching(pattern: str, allowed: str) -> Callable[[str], str]:
    def parse(text: str) -> str:
        if not re.fullmatch(pattern, text):
            raise ArgumentTypeError(f'invalid value "{text}": must be {allowed}')
        return text

    return parse


_NAME = _matching(r"[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?", "lowercase letters, digits, '-' and '.'")
_PORT = _matching(r"[1-9][0-9]{0,4}|(?=.*[a-z])[-a-z0-9]{1,15}", "a port number or a container port's name")
_SELECTOR = _matching(r"\S.*", "a label selector, such as app.kubernetes.io/name=numaplace")


def _address(text: str) -> tuple[str, int]:
    try:
        host, _, port = HTTP_ADDRESS.parse(text).rpartition(":")
        return host.strip("[]"), int(port)
    except ValueError:
        raise ArgumentTypeError(f'invalid value "{text}": must be HOST:PORT or :PORT') from None


def parser() -> ArgumentParser:
    command = command_parser(
        "gate",
        "Runs the binding gate: a webhook that announces each pod to its node's daemon before it is bound.\n"
        "Before Kubernetes 1.36, it also adds a node affinity to new pods, and a request for the marker.\n"
        "The marker is a placeholder device through which numaplace selects a container's NUMA node.",
        epilog="The chart runs it with gate.enabled. Reference: docs/gate.md\n\n"
        "example: numaplace gate --namespace numaplace --daemon-selector app=numaplace --tls-dir /tls",
    )
    add = command.add_argument
    add(
        "--namespace",
        type=_NAME,
        metavar="NAME",
        required=True,
        help="namespace of the daemons, Service and Secret",
    )
    add(
        "--daemon-selector",
        type=_SELECTOR,
        metavar="LABELS",
        required=True,
        help="label selector of the daemons' pods",
    )
    add(
        "--daemon-port",
        type=_PORT,
        default="http",
        metavar="PORT",
        help="the daemons' HTTP port, by number or name (default: %(default)s)",
    )
    for flag, default, text in (("--listen", ":10250", "webhook"), ("--metrics-listen", ":9402", "metrics")):
        add(flag, type=_address, default=default, metavar="ADDRESS", help=f"{text} (default: {default})")
    tls = command.add_mutually_exclusive_group(required=True)
    tls.add_argument(
        "--tls-dir", type=Path, metavar="DIR", help="read tls.crt and tls.key from this directory"
    )
    tls.add_argument("--tls-secret", type=_NAME, metavar="NAME", help="keep a certificate in this Secret")
    add("--service", type=_NAME, metavar="NAME", help="with --tls-secret: the gate's Service")
    add(
        "--webhook-configuration",
        type=_NAME,
        metavar="NAME",
        help="with --tls-secret: the ValidatingWebhookConfiguration whose caBundle is set",
    )
    add(
        "--mutating-webhook-configuration",
        type=_NAME,
        metavar="NAME",
        help="with --tls-secret: the MutatingWebhookConfiguration whose caBundle is set, if there is one",
    )
    add(
        "--marker-ignores",
        default=",".join(WITHOUT_HARDWARE),
        metavar="PREFIXES",
        help="comma-separated prefixes of resources that get no marker or affinity (default: %(default)s)",
    )
    add(
        "--deny-schedulers",
        default="default-scheduler",
        metavar="NAMES",
        help="comma-separated schedulers whose bindings may be denied; may be empty (default: %(default)s)",
    )
    add(
        "--timeout-seconds",
        type=_matching(r"[2-8]", "a whole number from 2 to 8"),
        default="3",
        metavar="SECONDS",
        help="the webhook's timeoutSeconds (default: %(default)s)",
    )
    add(
        "--token-file",
        type=Path,
        metavar="FILE",
        help="token to send to the daemons if the gate runs on the host network",
    )
    add("--nominate", action="store_true", help="nominate a node that fits for a denied pod (experimental)")
    return command


def main(argv: Sequence[str], console: Console) -> int:
    arguments = parser().parse_args(argv)
    if arguments.tls_secret and not (arguments.service and arguments.webhook_configuration):
        raise InputError("--tls-secret needs --service and --webhook-configuration")
    if arguments.tls_dir and not arguments.tls_dir.is_dir():
        raise InputError(f"--tls-dir {arguments.tls_dir}: not a directory")
    if arguments.token_file and not arguments.token_file.is_file():
        raise InputError(f"--token-file {arguments.token_file}: not a file")
    if arguments.daemon_port.isdecimal() and int(arguments.daemon_port) > 65535:
        raise InputError(f"--daemon-port {arguments.daemon_port}: must be at most 65535")
    if arguments.nominate and not _schedulers(arguments):
        raise InputError("--nominate needs --deny-schedulers: only denied pods are nominated")
    credentials = find_credentials(console.env)
    with (
        listen_on(*arguments.listen, setting="--listen") as webhook,
        listen_on(*arguments.metrics_listen, setting="--metrics-listen") as metrics,
    ):
        asyncio.run(_run(arguments, credentials, (webhook, metrics)))
    return 0


def _schedulers(arguments: Namespace) -> frozenset[str]:
    return frozenset(arguments.deny_schedulers.replace(",", " ").split())


async def _run(
    arguments: Namespace, credentials: Credentials, sockets: tuple[socket.socket, socket.socket]
) -> None:
    # These modules are imported after the arguments are checked, so that a usage error is reported at once.
    with importing():
        from numaplace.gate.app import Gate, Settings
        from numaplace.gate.certificates import DirectoryCertificate, SecretCertificate
    # Keep freed memory for reuse, because asyncio allocates 256 KiB for each TLS connection, and again for
    # each read from it.
    keep_freed()

    # The gate has few replicas, so it can afford to keep idle connections to the API server open. A burst of
    # requests is then faster.
    client = ApiClient(
        credentials, user_agent=f"numaplace-gate/{__version__}", limits=Limits(idle_seconds=60)
    )
    certificate = (
        DirectoryCertificate(arguments.tls_dir)
        if arguments.tls_dir
        else SecretCertificate(
            client,
            namespace=arguments.namespace,
            secret=arguments.tls_secret,
            service=arguments.service,
            configuration=arguments.webhook_configuration,
            mutating_configuration=arguments.mutating_webhook_configuration,
        )
    )
    settings = Settings(
        namespace=arguments.namespace,
        daemon_selector=arguments.daemon_selector,
        daemon_port=arguments.daemon_port,
        deny_schedulers=_schedulers(arguments),
        nominate=arguments.nominate,
        marker_ignores=tuple(arguments.marker_ignores.replace(",", " ").split()),
        token_file=arguments.token_file,
        timeout_seconds=int(arguments.timeout_seconds),
    )
    with logging_to() as log:
        gate = Gate(settings, client, certificate=certificate, log=log)
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, gate.stopping.set)
        try:
            await gate.run(*sockets)
        finally:
            client.close()
