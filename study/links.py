"""Simulates GPUs that are linked in pairs: ``python -m study.links``. Results: docs/fragmentation.md."""

from __future__ import annotations

import random
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, replace
from enum import StrEnum
from string import ascii_lowercase

from numaplace.core.managers.devices import PreferredCall
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, Strategy
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.pod import Container, Pod
from numaplace.core.placement.settings import PlacementSettings
from numaplace.simulate.scenario.records import Enforcement, Scenario
from numaplace.simulate.simulator.run import Simulator

from study.__main__ import table_parser
from study.best_linked import best_linked, by_numa_node
from study.play import admissions
from study.stats import estimate
from study.traces import generate
from study.worlds import GPU, Request, World, machine_of

SEEDS, JOBS, WARM_UP, GPUS = 20, 400, 40, 8
REQUESTS = (Request({GPU: 1}, 0.6), Request({GPU: 2}, 0.4))
SWITCH, BRIDGE = "PCIe switch", "NVLink bridge"
BONUS = {SWITCH: 30, BRIDGE: 1200}
"""The points that NVIDIA's plugin adds for such a pair, compared with two GPUs of one NUMA node."""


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


def gpus_of(row: Row, arm: Arm) -> tuple[Device, ...]:
    """Return the GPUs, pair by pair. Without NVIDIA's ids and PCI paths, numaplace cannot learn the links."""
    is_hidden = arm is Arm.LINKS_HIDDEN
    gpus = []
    for number, letter in enumerate(ascii_lowercase[:GPUS]):
        host_bridge = f"pci{number // 2 if row.link == SWITCH else number}"
        path = () if is_hidden else (host_bridge, "root", "switch", f"port-{letter}", letter)
        id_ = DeviceId(letter if is_hidden else f"GPU-{letter}")
        gpus.append(Device(id_, (number * row.numa_nodes // GPUS,), pci_path=path, kind=DeviceKind.GPU))
    return tuple(gpus)


def play(row: Row, arm: Arm, *, seed: int, jobs: int) -> float:
    """Return the percentage of the admitted jobs with two GPUs whose GPUs are not a linked pair."""
    gpus = gpus_of(row, arm)
    pair_of = {gpu.id: number // 2 for number, gpu in enumerate(gpus)}
    by_node = by_numa_node({gpu.id: gpu.nodes[0] for gpu in gpus})
    chance = random.Random(seed)  # noqa: S311 - repeatable on purpose

    def link(one: DeviceId, other: DeviceId) -> int:
        return by_node(one, other) + BONUS[row.link] * (pair_of[one] == pair_of[other])

    def plugin(call: PreferredCall) -> Sequence[DeviceId]:
        return best_linked(call.available, call.must_include, call.size, link=link)

    def plugin_alone(call: PreferredCall, _pod: Pod, _container: Container) -> Sequence[DeviceId]:
        shuffled = chance.sample(sorted(call.available), len(call.available))
        return plugin(replace(call, available=tuple(shuffled)))

    world = World("links", row.name, row.numa_nodes, {GPU: GPUS // row.numa_nodes}, REQUESTS, (row.load,))
    scenario = Scenario(
        machine=replace(machine_of(world), devices={GPU: gpus}),
        enforcement=Enforcement.OFF if arm is Arm.PLUGIN else Enforcement.PREFERRED,
        placement=PlacementSettings(strategy=Strategy.MOST_ALLOCATED),
    )
    simulator = Simulator(scenario, answer=plugin_alone, vendors={GPU: plugin})
    trace = generate(world, row.load, seed=seed, jobs=WARM_UP + jobs)
    unlinked = []
    for number, _, created in admissions(simulator, trace):
        ids = created.containers[0].devices[GPU].ids
        if number >= WARM_UP and len(ids) == 2:
            unlinked.append(len({pair_of[gpu] for gpu in ids}) > 1)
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
    for cells in table(rows, seeds=arguments.seeds, jobs=arguments.jobs, processes=arguments.processes):
        sys.stdout.write(f"| {' | '.join(cells)} |\n")
        sys.stdout.flush()
    return 0


if __name__ == "__main__":
    sys.exit(main())
