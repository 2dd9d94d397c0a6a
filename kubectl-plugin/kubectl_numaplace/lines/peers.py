"""The lines of ``--daemons -``: a node, and its daemon's URL, its state, or ``!`` and a problem."""

from kubectl_numaplace.console import Result
from kubectl_numaplace.records.daemons import Daemon

SEPARATOR = "---"
"""Ends the daemons. A manifest or a listing follows."""


def address_line(daemon: Daemon, reader: Daemon) -> str:
    """Prefer the family of the reader's first address, the only one by which other daemons can look it up."""
    if not daemon.is_running:
        return f"{daemon.node} ! {daemon.state}"
    if not daemon.port:
        return f"{daemon.node} ! its daemon has no HTTP port (http.address)"
    is_ipv6 = ":" in reader.addresses[0]
    address = next((one for one in daemon.addresses if (":" in one) == is_ipv6), daemon.addresses[0])
    host = f"[{address}]" if ":" in address else address
    return f"{daemon.node} http://{host}:{daemon.port}"


def release_line(daemon: Daemon) -> str:
    """Tell ``assess``, after the separator, which Helm release its command has to name."""
    return f"daemon-pod {daemon.node} {daemon.namespace}/{daemon.daemon_set}/{daemon.release}"


def state_line(node: str, state: Result) -> str:
    """Take the result of ``numaplace state``."""
    if state.out.startswith("{"):
        return f"{node} {state.out.strip()}"
    problem = state.err.partition("\n")[0].removeprefix("kubectl numaplace: ")
    return f"{node} ! {problem or 'its daemon has printed no state'}"
