"""Simulates GPUs with NICs on real servers: ``python -m study.servers``. See docs/internals/results.md."""

import sys
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path

from numaplace.core.model.names import ResourceName, Strategy
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.state.gpu_nics import gpu_nics
from numaplace.simulate.scenario.load import load_scenario
from numaplace.simulate.scenario.records import Enforcement, Machine, Scenario
from numaplace.simulate.simulator.run import Simulator

from study.__main__ import print_table, table_parser
from study.play import admissions
from study.stats import estimate
from study.traces import generate
from study.worlds import GPU, Request, World

SEEDS, JOBS, WARM_UP, LOAD = 10, 300, 40, 1.0
SERVERS = {"DGX A100": "dgx-a100", "XE9680": "xe9680", "GB200": "gb200"}
"""The names of their scenarios in docs/examples."""
RDMA = ResourceName("nvidia.com/rdma_vf")
SIZES = {1: 0.35, 2: 0.2, 4: 0.1, 8: 0.05}
"""The shares of jobs with as many VFs as GPUs."""
ALONE = 0.15
"""The share of jobs with one GPU only, and of those with one VF only."""
HEADINGS = ("near NIC: NVIDIA's plugin", "numaplace", "shared port: NVIDIA's plugin", "numaplace")


@dataclass(frozen=True, slots=True)
class Row:
    """A server whose RDMA VFs are one resource, or a resource for each port (``rails``)."""

    server: str
    rails: bool

    @property
    def name(self) -> str:
        return f"{self.server}, {'rails' if self.rails else 'one pool'}"


ROWS = tuple(Row(server, rails) for rails in (False, True) for server in SERVERS)


def machine_of(row: Row) -> Machine:
    machine = load_scenario(
        Path(__file__).parents[1] / f"docs/examples/scenario-{SERVERS[row.server]}.yaml"
    ).machine
    devices = {GPU: machine.devices[GPU]}
    for vf in machine.devices[RDMA]:
        name = ResourceName(f"nvidia.com/{vf.group}") if row.rails else RDMA
        devices[name] = (*devices.get(name, ()), vf)
    return replace(machine, devices=devices)


def world_of(row: Row, machine: Machine) -> World:
    """Return the jobs. A job of n GPUs requests the rails of any aligned block of n, with equal chances."""
    gpus, nics = len(machine.devices[GPU]), [name for name in machine.devices if name != GPU]
    rails = nics if row.rails else nics * gpus
    requests = [Request({GPU: 1}, ALONE), *(Request({name: 1}, ALONE / gpus) for name in rails)]
    requests += [
        Request({GPU: size, **Counter(rails[first : first + size])}, share * size / gpus)
        for size, share in SIZES.items()
        for first in range(0, gpus - size + 1, size)
    ]
    return World(row.server, row.name, 1, {GPU: gpus}, tuple(requests), (LOAD,))


def play(row: Row, seed: int, jobs: int, *, numaplace: bool) -> Mapping[str, float]:
    """Return the percentages of GPUs, counted when their job is admitted. NVIDIA's plugin is in both arms."""
    machine = machine_of(row)
    simulator = Simulator(
        Scenario(
            machine=machine,
            enforcement=Enforcement.PREFERRED if numaplace else Enforcement.OFF,
            placement=PlacementSettings(strategy=Strategy.MOST_ALLOCATED, prefer_closest=True),
        ),
        seed=f"{row.server} {seed}",
    )
    trace = generate(world_of(row, machine), LOAD, seed=seed, jobs=WARM_UP + jobs)
    node, total = simulator.node, Counter[str]()
    for number, pod, _ in admissions(simulator, trace):
        if number >= WARM_UP and len(trace[number].amounts) > 1:
            [own] = (one for one in gpu_nics(node.view().snapshot, node.located) if one.pod.key == pod.key)
            total.update(gpus=own.gpus, near=own.gpus - own.far, sharing=own.sharing)
    return {key: 100 * total[key] / max(total["gpus"], 1) for key in ("near", "sharing")}


def table(rows: Sequence[Row], *, seeds: int, jobs: int, processes: int) -> Iterator[Sequence[str]]:
    """Yield the cells of a Markdown table: means with their confidence intervals."""
    yield ("Server, VFs", *HEADINGS)
    yield ("---", *["---:"] * len(HEADINGS))
    with ProcessPoolExecutor(processes) as pool:
        for row in rows:
            arms = [
                [pool.submit(play, row, seed, jobs, numaplace=numaplace) for seed in range(seeds)]
                for numaplace in (False, True)
            ]
            means = (
                estimate([run.result()[key] for run in arm]) for key in ("near", "sharing") for arm in arms
            )
            yield (row.name, *(f"{one.mean:.1f} ±{one.half_width:.1f}" for one in means))


def main(argv: Sequence[str] | None = None, *, rows: Sequence[Row] = ROWS) -> int:
    parser = table_parser("python -m study.servers", __doc__, seeds=SEEDS, jobs=JOBS)
    arguments = parser.parse_args(argv)
    print_table(table(rows, seeds=arguments.seeds, jobs=arguments.jobs, processes=arguments.processes))
    return 0


if __name__ == "__main__":
    sys.exit(main())
