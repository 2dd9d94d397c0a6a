"""Simulates GPUs that are linked in pairs: ``python -m study.links``. See docs/internals/results.md."""

import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, replace
from enum import StrEnum
from string import ascii_lowercase

from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, Strategy, Unit
from numaplace.core.model.pci import DeviceKind
from numaplace.core.placement.settings import PlacementSettings
from numaplace.simulate.plugins.choice import vendors_of
from numaplace.simulate.scenario.records import Enforcement, Scenario
from numaplace.simulate.simulator.run import Simulator

from study.__main__ import print_table, table_parser
from study.play import admissions
from study.stats import estimate
from study.traces import generate
from study.worlds import GPU, NVLINKS, Request, World, machine_of

SEEDS, JOBS, WARM_UP, GPUS = 20, 400, 40, 8
REQUESTS = (Request({GPU: 1}, 0.6), Request({GPU: 2}, 0.4))
SWITCH, BRIDGE = "PCIe switch", "NVLink bridge"


class Arm(StrEnum):
    """The columns. NVIDIA's plugin knows the links in each of them."""

    PLUGIN = "NVIDIA's plugin"
    LINKS_HIDDEN = "packed, links hidden"
    PACKED = "`goal: pack`"


@dataclass(frozen=True, slots=True)
class Row:
    """A node whose GPUs form pairs by this ``link``."""

    link: str
    numa_nodes: int
    load: float

    @property
    def name(self) -> str:
        return f"{self.link}, {self.numa_nodes}, {100 * self.load:.0f} %"


ROWS = (Row(BRIDGE, 2, 0.6), Row(BRIDGE, 2, 1.0), Row(BRIDGE, 1, 0.6), Row(SWITCH, 2, 0.6))


def gpus_of(row: Row) -> tuple[Device, ...]:
    """Return the GPUs, pair by pair."""
    gpus = []
    for number, letter in enumerate(ascii_lowercase[:GPUS]):
        host_bridge = f"pci{number // 2 if row.link == SWITCH else number}"
        path = (host_bridge, "root", "switch", f"port-{letter}", letter)
        nodes = (number * row.numa_nodes // GPUS,)
        gpus.append(Device(DeviceId(f"GPU-{letter}"), nodes, pci_path=path, kind=DeviceKind.GPU))
    return tuple(gpus)


def play(row: Row, arm: Arm, *, seed: int, jobs: int) -> float:
    """Return the percentage of the admitted jobs with two GPUs whose GPUs are not a linked pair."""
    gpus = gpus_of(row)
    pairs = [frozenset(gpu.id for gpu in gpus[first : first + 2]) for first in range(0, GPUS, 2)]
    world = World("links", row.name, row.numa_nodes, {GPU: GPUS // row.numa_nodes}, REQUESTS, (row.load,))
    links = dict.fromkeys(pairs if row.link == BRIDGE else (), NVLINKS)
    machine = replace(machine_of(world), devices={GPU: gpus}, links={GPU: links})
    # Without PCI paths, and without knowing that they are whole GPUs, numaplace cannot learn the links.
    hidden = tuple(replace(gpu, pci_path=(), unit=Unit.UNKNOWN) for gpu in gpus)
    scenario = Scenario(
        machine=replace(machine, devices={GPU: hidden}) if arm is Arm.LINKS_HIDDEN else machine,
        enforcement=Enforcement.OFF if arm is Arm.PLUGIN else Enforcement.PREFERRED,
        placement=PlacementSettings(strategy=Strategy.MOST_ALLOCATED),
    )
    simulator = Simulator(scenario, seed=seed, vendors=vendors_of(machine))
    trace = generate(world, row.load, seed=seed, jobs=WARM_UP + jobs)
    unlinked = []
    for number, _, created in admissions(simulator, trace):
        ids = created.containers[0].devices[GPU].ids
        if number >= WARM_UP and len(ids) == 2:
            unlinked.append(frozenset(ids) not in pairs)
    return 100 * sum(unlinked) / max(len(unlinked), 1)


def table(rows: Sequence[Row], *, seeds: int, jobs: int, processes: int) -> Iterator[Sequence[str]]:
    """Yield the cells of a Markdown table: means with their confidence intervals."""
    yield ("Link, NUMA nodes, load", *Arm)
    yield ("---", *["---:"] * len(Arm))
    with ProcessPoolExecutor(processes) as pool:
        for row in rows:
            arms = [
                [pool.submit(play, row, arm, seed=seed, jobs=jobs) for seed in range(seeds)] for arm in Arm
            ]
            means = (estimate([run.result() for run in runs]) for runs in arms)
            yield (row.name, *(f"{one.mean:.1f} ±{one.half_width:.1f}" for one in means))


def main(argv: Sequence[str] | None = None, *, rows: Sequence[Row] = ROWS) -> int:
    arguments = table_parser("python -m study.links", __doc__, seeds=SEEDS, jobs=JOBS).parse_args(argv)
    print_table(table(rows, seeds=arguments.seeds, jobs=arguments.jobs, processes=arguments.processes))
    return 0


if __name__ == "__main__":
    sys.exit(main())
