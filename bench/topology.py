"""``simulate --from-topology --compare`` for a machine with 8 GPUs and 32 NICs."""

from collections.abc import Iterator
from pathlib import Path

from bench.command import beside_version
from bench.stats import Row
from tests.doubles.topology_files import lstopo

LAYOUT = ["GNNNN GNNNN GNNNN GNNNN"] * 2
MAX_RATIO = 10.0


def measure_topology(folder: Path) -> Iterator[Row]:
    folder.mkdir()
    file = folder / "machine.xml"
    file.write_text(lstopo(LAYOUT))
    seconds = beside_version("simulate", "--from-topology", str(file), "--compare")
    name = "simulate --from-topology --compare: CPU time, beside numaplace version"
    yield Row(name, "s", *seconds, max_ratio=MAX_RATIO)
