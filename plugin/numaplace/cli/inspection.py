"""``numaplace inspect``: what is allocated on which NUMA node, read live from the kubelet."""

from __future__ import annotations

import asyncio
import time
from argparse import ArgumentParser, ArgumentTypeError, Namespace, _ArgumentGroup
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from numaplace.api.state import State
from numaplace.cli.console import Console, add_config_option, add_output_option, command_parser, result_text
from numaplace.cli.report import as_document, as_tables
from numaplace.cli.steering import own_nodes, placed_allocatable, placed_pods
from numaplace.config.load import load_config
from numaplace.config.schema import Config
from numaplace.devices.host import read_topology
from numaplace.doctor.pages import (
    look_at_nri,
    look_at_relay,
    look_at_state,
    look_at_steering,
    look_at_topology,
    url_of,
)
from numaplace.doctor.steering_page import SteeringFact
from numaplace.errors import InputError, PeerError
from numaplace.kubelet.podresources.client import connect
from numaplace.state.view import NodeView

TIMEOUT_SECONDS = 10.0
DAEMON_SECONDS = 3.0
WATCH_SECONDS = 2.0
WATCH_RANGE = (0.1, 3600)
_SCHEMES = ("unix:", "fake:")


def parser() -> ArgumentParser:
    made = command_parser(
        "inspect",
        "Shows the NUMA nodes with each resource's allocatable and allocated amounts, score and\n"
        "largest request that still fits one node; and what each container holds. Reads the\n"
        "kubelet's PodResources API: run it on the node as root, or in the daemon's pod.",
        epilog="example: numaplace inspect -o json | jq '.resources[] | {name, largestSingleNodeFit}'",
    )
    add_node_options(made)
    made.add_argument(
        "--watch",
        metavar="SECONDS",
        nargs="?",
        type=_interval,
        const=WATCH_SECONDS,
        help="look again all the time, after so many seconds (default: %(const)g), and show what is there "
        "whenever it has changed; Ctrl-C ends it",
    )
    add_output_option(made)
    return made


def add_node_options(made: ArgumentParser | _ArgumentGroup) -> None:
    """Add what says where the kubelet, ``/sys`` and the daemon are."""
    default = Config()
    add_config_option(made)
    made.add_argument(
        "--socket",
        metavar="PATH",
        help="the kubelet's PodResources socket, or fake:DIR with recorded replies (default: "
        f"kubelet.podResourcesSocket, {default.kubelet.pod_resources_socket})",
    )
    made.add_argument(
        "--sysfs",
        metavar="DIR",
        type=Path,
        help=f"where the host's /sys is mounted (default: host.sysfs, {default.host.sysfs})",
    )
    made.add_argument(
        "--daemon",
        metavar="URL",
        help="the daemon's pages, for what steering withholds, or none (default: http.address on this "
        "machine; none with --socket)",
    )


def _interval(text: str) -> float:
    low, high = WATCH_RANGE
    try:
        seconds = float(text)
    except ValueError:
        seconds = 0.0
    if not low <= seconds <= high:
        raise ArgumentTypeError(
            f'"{text}" is not allowed: allowed is a number of seconds from {low} to {high}'
        )
    return seconds


def main(argv: Sequence[str], console: Console) -> int:
    """Print the node's state; return the exit code. ``InputError`` when the configuration is refused."""
    arguments = parser().parse_args(argv)
    text = _look(arguments, console)
    console.say(text)
    while arguments.watch is not None:
        console.flush()
        time.sleep(arguments.watch)
        before, text = text, _look_again(arguments, console, before=text)
        if text != before:
            console.clear()
            console.say(text)
    return 0


def _look_again(arguments: Namespace, console: Console, *, before: str) -> str:
    """Return what is there now; while the kubelet is away, say so and return what was there."""
    try:
        return _look(arguments, console)
    except PeerError as error:
        console.warn(f"numaplace: {error}")
        return before


def _look(arguments: Namespace, console: Console) -> str:
    """Return the node's state as text, in the form that was asked for."""
    config = load_config(console.config_file(arguments.config), env=console.env, flags={}).config
    address = address_of(arguments.socket or str(config.kubelet.pod_resources_socket))
    elsewhere = arguments.socket is not None
    steering = steering_of(arguments.daemon, config, elsewhere=elsewhere)
    url = daemon_url(arguments.daemon, config, elsewhere=elsewhere) if steering is not None else None
    relay = None if url is None else look_at_relay(url, timeout_seconds=DAEMON_SECONDS)
    nri = None if url is None else look_at_nri(url, timeout_seconds=DAEMON_SECONDS)
    topology = None if url is None else look_at_topology(url, timeout_seconds=DAEMON_SECONDS)
    sysfs = arguments.sysfs or config.host.sysfs
    if not (sysfs / "devices/system").is_dir():
        raise InputError(f"--sysfs {sysfs}: is not a mounted sysfs: it has no devices/system")
    state = None if url is None or nri is None else look_at_state(url, timeout_seconds=DAEMON_SECONDS)
    snapshot = asyncio.run(read_view(address, sysfs=sysfs, steering=steering, state=state)).snapshot
    if arguments.output != "table":
        return result_text(as_document(snapshot, steering, relay, nri, topology), arguments.output)
    return as_tables(snapshot, steering, relay, nri, topology, colour=console.colour)


def steering_of(given: str | None, config: Config, *, elsewhere: bool) -> SteeringFact | None:
    """Return the daemon's page ``/steering``; ``InputError`` if the daemon that was named has none."""
    if given is not None and given != "none":
        found = look_at_steering(given.rstrip("/"), timeout_seconds=DAEMON_SECONDS)
        if found is None:
            raise InputError(f"--daemon {given}: no numaplace daemon with a page /steering answers there")
        return found
    url = daemon_url(given, config, elsewhere=elsewhere)
    return None if url is None else look_at_steering(url, timeout_seconds=DAEMON_SECONDS)


def daemon_url(given: str | None, config: Config, *, elsewhere: bool) -> str | None:
    """Return where the daemon's pages are to be looked for; ``None``: nowhere."""
    if given is not None:
        return None if given == "none" else given.rstrip("/")
    listen = config.http.listen
    return None if elsewhere or listen is None else url_of(listen)


def address_of(text: str) -> str:
    """Return the PodResources address of ``--socket``; ``InputError`` when there is no such socket."""
    address = text if text.startswith(_SCHEMES) else f"unix:{text}"
    path = Path(address.partition(":")[2])
    try:
        there = path.exists()
    except OSError as error:
        raise InputError(f"--socket {text}: {error.strerror}") from error
    if not there:
        raise InputError(
            f"--socket {text}: does not exist. Run this on a Kubernetes node (as root) or in the "
            "daemon's pod, or name the kubelet's PodResources socket with --socket"
        )
    return address


async def read_view(
    address: str, *, sysfs: Path, steering: SteeringFact | None, state: State | None
) -> NodeView:
    """Build the view from the kubelet, which has the device ids. ``PeerError`` if it does not respond.

    The daemon, if there is one, adds withheld device topology and the CPUs and memory assigned through NRI.
    """
    client = connect(address, observe=lambda _method, _code: None)
    try:
        allocatable = await client.allocatable(timeout_seconds=TIMEOUT_SECONDS)
        pods = await client.list(timeout_seconds=TIMEOUT_SECONDS)
    except PeerError as error:
        advice = "is the kubelet running, and may this user open its socket (root may)?"
        raise PeerError(f"{error} ({error.code}): {advice}", code=error.code) from error
    finally:
        await client.close()
    nodes = own_nodes(steering)
    view = NodeView.of(read_topology(sysfs), placed_allocatable(allocatable, nodes), placed_pods(pods, nodes))
    if state is not None and not view.manages_compute:
        with suppress(ValueError, InputError):
            if (daemon := state.view()) is not None and daemon.manages_compute:
                return view.with_nri(daemon)
    return view
