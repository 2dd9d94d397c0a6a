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
from urllib.parse import urlsplit

from numaplace.api.codec import decode
from numaplace.api.state import State
from numaplace.cli.console import Console, add_config_option, add_output_option
from numaplace.cluster.credentials import NODE_NAME_ENV, Server
from numaplace.config.load import load_config
from numaplace.doctor.daemons import fetch_states
from numaplace.doctor.pages import url_of
from numaplace.errors import NO_PEER_ANSWERS, InputError, PeerError
from numaplace.state.view import NodeView

NOT_ALLOWED = "403"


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
        help="the nodes to look at, one on each line: its name, a blank, and the URL of its daemon's pages, "
        "or the output of numaplace state; - is the standard input (default: the daemon on this machine)",
    )
    add_output_option(parser)


def look_at_fleet(arguments: Namespace, console: Console) -> tuple[FleetNode, ...]:
    """Return the nodes by name. ``InputError`` for a wrong list, ``PeerError`` if no daemon answers."""
    if arguments.daemons is None:
        return (_this_node(arguments, console),)
    lines = dict(_lines(_text_of(arguments.daemons), where=f"--daemons {arguments.daemons}"))
    urls = {name: _server(text) for name, text in lines.items() if text.startswith("http://")}
    pages = asyncio.run(fetch_states(urls))
    if len(urls) > 1 and sum(isinstance(page, PeerError) for page in pages.values()) >= len(urls) - 1:
        # ``kubectl numaplace`` takes another way then, by the exit code.
        raise PeerError(f"no other daemon can be read: {_first_problem(pages)}", code=NO_PEER_ANSWERS)
    return tuple(_node(name, pages.get(name, text)) for name, text in sorted(lines.items()))


def _first_problem(pages: Mapping[str, bytes | PeerError]) -> str:
    return next(f"{name}: {page}" for name, page in pages.items() if isinstance(page, PeerError))


def own_url(arguments: Namespace, console: Console) -> str:
    """Return where the pages of the daemon on this machine are, by its configuration file (``--config``)."""
    config = load_config(console.config_file(arguments.config), env=console.env, flags={}).config
    if config.http.listen is None:
        raise InputError("http.address is off: the daemon has no pages to read")
    return url_of(config.http.listen)


def _this_node(arguments: Namespace, console: Console) -> FleetNode:
    name, url = console.env.get(NODE_NAME_ENV) or platform.node(), own_url(arguments, console)
    page = asyncio.run(fetch_states({name: _server(url)}))[name]
    if isinstance(page, PeerError):
        raise PeerError(f"the daemon does not answer at {url}: {page}", code=page.code)
    return _node(name, page)


def _node(name: str, page: str | bytes | PeerError) -> FleetNode:
    if isinstance(page, PeerError):
        refused = "its daemon does not know this one as another daemon" if page.code == NOT_ALLOWED else ""
        return FleetNode(name, problem=refused or f"its daemon does not answer: {page}")
    if isinstance(page, str) and page.startswith("!"):
        return FleetNode(name, problem=page[1:].strip())
    state = decode(page, State)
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
                f"{where}: line {number}: allowed is a node's name, a blank, and an address such as "
                "http://10.1.2.3:9477, a page /state, or ! and why there is none"
            )
        yield name, rest.strip()


def _server(url: str) -> Server:
    try:
        found = urlsplit(url)
        return Server(found.hostname or "", found.port or 80)
    except ValueError as error:
        raise InputError(f"{url}: {error}") from error


def problems_text(nodes: Iterable[FleetNode]) -> str:
    """Return a line for each problem, with the nodes that have it."""
    found: dict[str, list[str]] = {}
    for node in nodes:
        if node.problem:
            found.setdefault(node.problem, []).append(node.name)
    return "\n".join(f"{', '.join(names)}: {problem}" for problem, names in found.items())
