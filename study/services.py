"""Replays recorded services beside Jobs: ``python -m study.services``. See docs/internals/results.md."""

import argparse
import os
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from statistics import fmean

from numaplace.util.errors import InputError

from study.__main__ import positive, print_table
from study.cluster import Setup
from study.recorded import WEEK_HOURS, Burst, bursts_of, steady_load
from study.replay import MEASURES, NODES, SEEDS, cell, check_size, means_of, setups
from study.service_cluster import ServiceCluster
from study.service_trace import END_HOURS, Service, read_services, service_load
from study.trace_file import read_trace
from study.traces import Job

SERVICE_LOAD, JOB_LOAD = 0.5, 0.35
COLUMNS = {
    "splitPercent": MEASURES["splitPercent"],
    "wholeNodeWaitMinutes": MEASURES["wholeNodeWaitMinutes"],
    "used": "GPUs in use, %",
    "pending": "Pending replicas, %",
    "fullest": "A service's share on its fullest node, %",
    "evictions": "Evictions a day",
}
ROWS = {
    "NVIDIA's plugin": ("NVIDIA's plugin", False),
    "with MostAllocated": ("with MostAllocated", False),
    "`goal: pack`": ("`goal: pack`", False),
    "with the plans of `fit`": ("`goal: pack`", True),
}
"""By title: the row of ``replay.setups`` that has the cluster, and whether the plans are followed."""


def mixed_load(bursts: Sequence[Burst], services: Sequence[Service], *, nodes: int, seed: int) -> list[Job]:
    jobs = steady_load(bursts, nodes=nodes, load=JOB_LOAD, seed=seed)
    replicas = service_load(services, nodes=nodes, load=SERVICE_LOAD, seed=seed)
    return sorted(jobs + replicas, key=lambda pod: pod.arrives)


def measure(setup: Setup, pods: Sequence[Job], *, follows_plans: bool, seed: int) -> dict[str, float]:
    """Return the means of ``COLUMNS``, except those without pods."""
    cluster = ServiceCluster(setup, pods, follows_plans=follows_plans, seed=seed)
    cluster.run()
    samples = cluster.samples
    shares = {
        "used": samples.used_gpus,
        "pending": samples.pending_replicas,
        "fullest": samples.on_fullest_node,
    }
    return {
        **means_of(cluster.pods, cluster.fates),
        **{name: 100 * fmean(values) for name, values in shares.items() if values},
        "evictions": 24 * samples.evictions / (END_HOURS - WEEK_HOURS),
    }


def table(loads: Sequence[Sequence[Job]], *, nodes: int, processes: int) -> Iterator[list[str]]:
    """Yield the cells of a Markdown table. All rows get the same loads, one for each seed."""
    yield ["Large services", *COLUMNS.values()]
    yield ["---", *["---:"] * len(COLUMNS)]
    with ProcessPoolExecutor(processes) as pool:
        for title, (cluster, follows_plans) in ROWS.items():
            setup = setups(nodes)[cluster]
            runs = [
                pool.submit(measure, setup, pods, follows_plans=follows_plans, seed=n)
                for n, pods in enumerate(loads)
            ]
            results = [run.result() for run in runs]
            yield [title, *(cell([one[name] for one in results if name in one]) for name in COLUMNS)]


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m study.services", description=__doc__)
    parser.add_argument("jobs", type=Path, metavar="JOBS", help="CSV, as for python -m study --trace")
    parser.add_argument("services", type=Path, metavar="SERVICES", help="CSV (docs/internals/study.md)")
    parser.add_argument("--nodes", type=positive, default=NODES, help=f"nodes with 2 x 4 GPUs ({NODES})")
    parser.add_argument("--seeds", type=positive, default=SEEDS, help=f"loads per row ({SEEDS})")
    parser.add_argument("--processes", type=positive, default=os.cpu_count(), help="default: one per CPU")
    arguments = parser.parse_args(argv)
    try:
        trace, services = read_trace(arguments.jobs), read_services(arguments.services)
        check_size(arguments.jobs, trace, nodes=arguments.nodes, load=JOB_LOAD)
    except InputError as error:
        sys.stderr.write(f"study: {error}\n")
        return 2
    bursts = bursts_of(trace.jobs)
    loads = [mixed_load(bursts, services, nodes=arguments.nodes, seed=n) for n in range(arguments.seeds)]
    print_table(table(loads, nodes=arguments.nodes, processes=arguments.processes))
    return 0


if __name__ == "__main__":
    sys.exit(main())
