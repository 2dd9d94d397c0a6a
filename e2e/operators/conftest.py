"""Fixtures of the operators' tests. Start them with e2e/operators/run.sh, which builds what they need."""

import os
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NoReturn

import pytest

# Other suites' run.sh scripts collect none of these tests.
collect_ignore_glob = [] if "NUMAPLACE_OPERATORS_SCRATCH" in os.environ else ["test_*.py"]


def pytest_configure(config: pytest.Config) -> None:
    if "NUMAPLACE_OPERATORS_SCRATCH" in os.environ:
        # Let SIGTERM tear down the fixtures, as Ctrl-C does.
        signal.signal(signal.SIGTERM, _interrupt)


def _interrupt(number: int, frame: object) -> NoReturn:
    raise KeyboardInterrupt


def _path(name: str) -> Path:
    return Path(os.environ[f"NUMAPLACE_OPERATORS_{name}"])


@pytest.fixture(scope="session")
def site() -> Iterator[Any]:
    """A control plane with nodes that are only objects."""
    from cluster.controlplane import control_plane
    from operators.site import Site

    binaries, vendors = _path("CONTROLPLANE"), Path(os.environ["NUMAPLACE_VENDORS"])
    # The nodes have no kubelet that would send heartbeats.
    flags = {"node_monitor_grace_period": "24h"}
    folder = _path("SCRATCH") / "plane"
    with control_plane(binaries, _path("ETCD"), folder, nodes=[], controller_flags=flags) as plane:
        yield Site(plane, vendors, helm=_path("HELM"), kubectl=binaries / "kubectl")
