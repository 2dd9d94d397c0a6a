"""``numaplace inspect``: what is allocated on which NUMA node, read live from the kubelet."""

import asyncio
import time
from argparse import ArgumentParser, ArgumentTypeError, Namespace, _ArgumentGroup
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from numaplace.adapters.host.host import read_topology
from numaplace.adapters.kubelet.podresources.client import connect
from numaplace.api.claims import ClaimsStatus
from numaplace.api.client import DaemonClient
from numaplace.api.nri import NriStatus
from numaplace.api.relay import RelayStatus
from numaplace.api.state import State
from numaplace.api.steering import Steering
from numaplace.api.topology import PciTopology
from numaplace.cli.console import Console, add_config_option, add_output_option, command_parser, result_text
from numaplace.cli.node.inspect_output import DaemonDetails, as_document, as_tables
from numaplace.cli.node.steering import with_withheld_topology
from numaplace.config.load import load_config
from numaplace.config.schema import Config
from numaplace.core.model.podresources import Allocatable, PodUse
from numaplace.core.state.claims import NO_CLAIMS
from numaplace.core.state.reserved_cpus import without_reserved_cpus
from numaplace.core.state.view import NodeView
from numaplace.util.errors import InputError, PeerError

TIMEOUT_SECONDS = 10.0
WATCH_SECONDS = 2.0
WATCH_RANGE = (0.1, 3600)
_SCHEMES = ("unix:", "fake:")


def parser() -> ArgumentParser:
    command = command_parser(
        "inspect",
        "Draws the NUMA nodes with their devices, exclusive CPUs and pods. Then shows each resource's\n"
        "amounts and score by NUMA node, the largest request that fits one, and each container's\n"
        "allocation. Reads the kubelet's PodResources API: run it as root, or in the daemon's pod.",
        epilog="example: numaplace inspect -o json | jq '.resources[] | {name, largestSingleNodeFit}'",
    )
    add_node_options(command)
    command.add_argument(
        "--watch",
        metavar="SECONDS",
        nargs="?",
        type=_interval,
        const=WATCH_SECONDS,
        help="refresh every SECONDS (default: %(const)g) and print changes, until Ctrl-C",
    )
    add_output_option(command)
    return command


def add_node_options(command: ArgumentParser | _ArgumentGroup) -> None:
    """Add the options that locate the kubelet, ``/sys`` and the daemon."""
    default = Config()
    add_config_option(command)
    command.add_argument(
        "--socket",
        metavar="PATH",
        help="the kubelet's PodResources socket, or fake:DIR with recorded responses (default: "
        f"kubelet.podResourcesSocket, {default.kubelet.pod_resources_socket})",
    )
    command.add_argument(
        "--sysfs",
        metavar="DIR",
        type=Path,
        help=f"where the host's /sys is mounted (default: host.sysfs, {default.host.sysfs})",
    )
    command.add_argument(
        "--daemon",
        metavar="URL",
        help="the daemon's URL, or none. The daemon adds the topology and the pinned CPUs that the kubelet "
        "does not know (default: http.address on this machine; none with --socket)",
    )


def _interval(text: str) -> float:
    low, high = WATCH_RANGE
    try:
        seconds = float(text)
    except ValueError:
        seconds = 0.0
    if not low <= seconds <= high:
        raise ArgumentTypeError(f'invalid interval "{text}": must be between {low} and {high} seconds')
    return seconds


def main(argv: Sequence[str], console: Console) -> int:
    """Print the node's state, and return the exit code. Raises ``InputError`` for invalid input."""
    arguments = parser().parse_args(argv)
    text = asyncio.run(_render(arguments, console))
    console.say(text)
    while arguments.watch is not None:
        console.flush()
        time.sleep(arguments.watch)
        before, text = text, _refresh(arguments, console, before=text)
        if text != before:
            console.clear()
            console.say(text)
    return 0


def _refresh(arguments: Namespace, console: Console, *, before: str) -> str:
    """Render the state again. While the kubelet is unavailable, warn and keep the previous output."""
    try:
        return asyncio.run(_render(arguments, console))
    except (PeerError, InputError) as error:  # A restarting kubelet removes its socket.
        console.warn(f"numaplace: {error}")
        return before


async def _render(arguments: Namespace, console: Console) -> str:
    config = load_config(console.config_file(arguments.config), env=console.env, flags={}).config
    view, client, steering = await read_node(arguments, config, console)
    details, claims = DaemonDetails(), NO_CLAIMS
    if client is not None:
        details = DaemonDetails(
            steering,
            await client.read(RelayStatus),
            await client.read(NriStatus),
            await client.read(PciTopology),
        )
        if status := await client.read(ClaimsStatus):
            claims = status.claims()
    details = replace(details, unlocated=claims.unknown(view.pods))
    view = view.with_claims(claims)
    if arguments.output != "table":
        return result_text(as_document(view.snapshot, details), arguments.output)
    return as_tables(view.snapshot, details, colour=console.colour)


async def read_node(
    arguments: Namespace, config: Config, console: Console
) -> tuple[NodeView, DaemonClient | None, Steering | None]:
    """Read the node's allocations from the kubelet, because the daemon's ``/state`` lacks the device ids.

    ``arguments`` has the options of ``add_node_options``.

    If a daemon responds, it adds two facts that the kubelet does not know. The first is the real NUMA nodes
    of the devices that the daemon has published without topology (``core.steering``). The second is the CPUs
    and memory that the daemon has assigned through NRI.

    Return the view of the node, a client for the daemon, and the daemon's ``/steering`` response. The last
    two are ``None`` if no daemon responds.
    """
    address = _socket_address(arguments.socket or str(config.kubelet.pod_resources_socket))
    sysfs = arguments.sysfs or config.host.sysfs
    if not (sysfs / "devices/system").is_dir():
        raise InputError(f"--sysfs {sysfs}: not a mounted sysfs: devices/system is missing")
    client = daemon_client(arguments.daemon, config, console, elsewhere=arguments.socket is not None)
    steering = await client.read(Steering) if client else None
    if steering is None:
        if client is not None and arguments.daemon is not None:
            raise InputError(f"--daemon {arguments.daemon}: no numaplace daemon responds at /steering")
        client = None
    allocatable, pods = await _read_kubelet(address)
    topology = read_topology(sysfs)
    pods = without_reserved_cpus(pods, allocatable, topology=topology)
    view = NodeView.of(topology, with_withheld_topology(allocatable, steering), pods)
    if client is not None and not view.manages_compute and (state := await client.read(State)):
        with suppress(ValueError, InputError):
            if (daemon_view := state.view()) is not None and daemon_view.manages_compute:
                view = view.with_nri(daemon_view)
    return view, client, steering


def daemon_client(
    option: str | None, config: Config, console: Console, *, elsewhere: bool
) -> DaemonClient | None:
    """Return the client for ``--daemon``.

    Without that option, the client calls the daemon on this machine. But if ``elsewhere`` is set, the command
    may be reading another node, so the result is ``None``.
    """
    if option not in (None, "none"):
        return DaemonClient(option, timeout_seconds=TIMEOUT_SECONDS, warn=console.warn)
    if option or elsewhere or config.http.listen is None:
        return None
    return DaemonClient.local(config.http.listen, timeout_seconds=TIMEOUT_SECONDS, warn=console.warn)


def _socket_address(text: str) -> str:
    """Return the PodResources address for ``--socket``. Raises ``InputError`` if the socket is missing."""
    address = text if text.startswith(_SCHEMES) else f"unix:{text}"
    path = Path(address.partition(":")[2])
    try:
        exists = path.exists()
    except OSError as error:
        raise InputError(f"--socket {text}: {error.strerror}") from error
    if not exists:
        raise InputError(
            f"--socket {text}: does not exist. Run this on a Kubernetes node (as root) or in the "
            "daemon's pod, or name the kubelet's PodResources socket with --socket"
        )
    return address


async def _read_kubelet(address: str) -> tuple[Allocatable, tuple[PodUse, ...]]:
    client = connect(address, observe=lambda _method, _code: None)
    try:
        allocatable = await client.allocatable(timeout_seconds=TIMEOUT_SECONDS)
        pods = await client.list(timeout_seconds=TIMEOUT_SECONDS)
    except PeerError as error:
        advice = "check that the kubelet is running, and run this command as root"
        raise PeerError(f"{error} ({error.code}): {advice}", code=error.code) from error
    finally:
        await client.close()
    return allocatable, pods
