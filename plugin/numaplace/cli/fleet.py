"""The nodes that ``nodes``, ``fit`` and ``report`` are about: this one, or those of a list of daemons."""

from __future__ import annotations

import asyncio
import platform
import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from numaplace.api.client import TIMEOUT_SECONDS, DaemonClient
from numaplace.api.codec import decode
from numaplace.api.state import State
from numaplace.cli.console import Console, add_config_option, add_output_option
from numaplace.cluster.credentials import NODE_NAME_ENV
from numaplace.config.load import load_config
from numaplace.errors import NO_PEER_ANSWERS, InputError, PeerError
from numaplace.state.view import NodeView

FORBIDDEN = "403"
MAX_CONCURRENT_REQUESTS = 256


@dataclass(frozen=True, slots=True)
class FleetNode:
    """A node by its name in the cluster. Without ``state``, ``problem`` says why.

    ``view`` is also ``None`` until the daemon has the kubelet's first List.
    """

    name: str
    state: State | None = None
    view: NodeView | None = None
    problem: str = ""


def add_fleet_options(parser: ArgumentParser) -> None:
    add_config_option(parser)
    parser.add_argument(
        "--daemons",
        metavar="FILE",
        help="the nodes to read, one per line: the name, a space, and the daemon's URL or the output of "
        "numaplace state; - is standard input (default: the daemon on this machine)",
    )
    add_output_option(parser)


def read_fleet(arguments: Namespace, console: Console) -> tuple[FleetNode, ...]:
    """Return the nodes by name. ``InputError`` for an invalid list, ``PeerError`` if no daemon responds."""
    if arguments.daemons is None:
        name, client = console.env.get(NODE_NAME_ENV) or platform.node(), local_daemon(arguments, console)
        body = asyncio.run(_fetch_states({name: client}))[name]
        if isinstance(body, PeerError):
            raise PeerError(f"the daemon does not answer at {client.url}: {body}", code=body.code)
        return (_node(name, body),)
    lines = dict(_lines(_text_of(arguments.daemons), where=f"--daemons {arguments.daemons}"))
    # Only the host and the port of a URL count.
    clients = {
        name: DaemonClient("/".join(text.split("/")[:3]))
        for name, text in lines.items()
        if text.startswith("http://")
    }
    bodies = asyncio.run(_fetch_states(clients))
    failures = [f"{name}: {body}" for name, body in bodies.items() if isinstance(body, PeerError)]
    if len(clients) > 1 and len(failures) >= len(clients) - 1:
        # This exit code makes ``kubectl numaplace`` fall back to reading each daemon in its own pod.
        raise PeerError(f"no other daemon can be read: {failures[0]}", code=NO_PEER_ANSWERS)
    return tuple(_node(name, bodies.get(name, text)) for name, text in sorted(lines.items()))


def local_daemon(
    arguments: Namespace, console: Console, *, timeout_seconds: float = TIMEOUT_SECONDS
) -> DaemonClient:
    """Return the client for the daemon on this machine, found by its configuration (``--config``)."""
    config = load_config(console.config_file(arguments.config), env=console.env, flags={}).config
    if config.http.listen is None:
        raise InputError("http.address is off: the daemon has no endpoints to read")
    return DaemonClient.local(config.http.listen, timeout_seconds=timeout_seconds)


async def _fetch_states(clients: Mapping[str, DaemonClient]) -> Mapping[str, bytes | PeerError]:
    slots = asyncio.Semaphore(MAX_CONCURRENT_REQUESTS)

    async def fetch(client: DaemonClient) -> bytes | PeerError:
        async with slots:
            try:
                return await client.get(State.PATH)
            except PeerError as error:
                return error

    return dict(zip(clients, await asyncio.gather(*map(fetch, clients.values())), strict=True))


def _node(name: str, body: str | bytes | PeerError) -> FleetNode:
    if isinstance(body, PeerError):
        if body.code == FORBIDDEN:
            return FleetNode(name, problem="403 Forbidden: this pod is not a recognised peer")
        return FleetNode(name, problem=f"its daemon does not answer: {body}")
    if isinstance(body, str) and body.startswith("!"):
        return FleetNode(name, problem=body[1:].strip())
    state = decode(body, State)
    with suppress(ValueError, InputError):
        if state is not None:
            return FleetNode(name, state, state.view())
    return FleetNode(name, problem="cannot decode /state: the daemon may have an incompatible version")


def _text_of(file: str) -> str:
    if file == "-":
        return sys.stdin.read()
    try:
        return Path(file).read_text(encoding="utf-8")
    except (OSError, ValueError) as error:
        raise InputError(f"--daemons {file}: {getattr(error, 'strerror', None) or error}") from error


def _lines(text: str, *, where: str) -> Iterator[tuple[str, str]]:
    for number, line in enumerate(text.splitlines(), start=1):
        if not line.strip():
            continue
        name, _, rest = line.strip().partition(" ")
        if not rest.strip().startswith(("http://", "{", "!")):
            raise InputError(
                f"{where}: line {number}: expected a node name, a space, and then a URL such as "
                "http://10.1.2.3:9477, the output of numaplace state, or ! and an error message"
            )
        yield name, rest.strip()


def problems_text(nodes: Iterable[FleetNode]) -> str:
    """Return a line for each problem, with the nodes that have it."""
    found: dict[str, list[str]] = {}
    for node in nodes:
        if node.problem:
            found.setdefault(node.problem, []).append(node.name)
    return "\n".join(f"{', '.join(names)}: {problem}" for problem, names in found.items())
