"""Reads the services of Alibaba's cluster-trace-gpu-v2025, and draws a load from them. Times are in hours."""

import csv
import random
import zlib
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

from numaplace.util.errors import InputError

from study.cluster import SECOND
from study.recorded import GPUS_OF_A_NODE, WEEK_HOURS, WEEKS
from study.trace_file import csv_text
from study.traces import Job
from study.worlds import GPU

END_HOURS = WEEKS * WEEK_HOURS
COLUMNS = ("app_name", "gpu_request", "creation_time", "deletion_time")
REPLICA_SIZES = (1, 1, 2, 4)
"""The recorded replicas have one GPU, so none could be split. Each service draws one of these sizes."""
DEPLOYMENT_HOURS = 100.0
"""The services are deployed within this part of the first week."""
CREATION_INTERVAL = SECOND / 20
"""The controller manager's default rate."""
LARGEST_SHARE = 1 / 8
"""Of the cluster's GPUs, for one service. The recorded cluster is larger than the simulated one."""

Service = Sequence[tuple[float, float]]
"""The times of each replica's creation and deletion."""


def read_services(file: Path) -> list[Service]:
    """Return the services with GPUs. An empty time is outside the recorded period. Raises ``InputError``."""
    try:
        rows = list(csv.DictReader(csv_text(file).splitlines()))
    except (OSError, EOFError, zlib.error, csv.Error) as error:
        raise InputError(f"{file}: cannot be read as CSV: {error}") from error
    services = defaultdict(list)
    for line, row in enumerate(rows, start=2):
        try:
            name, gpus, created, deleted = (row[column] for column in COLUMNS)
            begins, ends = float(created or 0) * SECOND, min(float(deleted or "inf") * SECOND, END_HOURS)
            if float(gpus) and begins < ends:
                services[name].append((begins, ends))
        except (KeyError, TypeError, ValueError) as error:
            raise InputError(
                f"{file}:{line}: {error}: expected a name and three numbers in {', '.join(COLUMNS)}"
            ) from error
    if not services:
        raise InputError(f"{file}: has no replica with a GPU in its first {WEEKS} weeks")
    return list(services.values())


def service_load(services: Sequence[Service], *, nodes: int, load: float, seed: int) -> list[Job]:
    """Return the replicas of randomly drawn services that use about this share of the GPUs."""
    chance = random.Random(seed)  # noqa: S311 - a repeatable trace is wanted
    all_gpus = nodes * GPUS_OF_A_NODE
    left, pods = load * all_gpus, []
    for number, service in enumerate(chance.sample(services, len(services))):
        gpus, deployed = chance.choice(REPLICA_SIZES), chance.uniform(0, DEPLOYMENT_HOURS)
        mean_gpus = gpus * sum(ends - begins for begins, ends in service) / END_HOURS
        if mean_gpus > min(left, LARGEST_SHARE * all_gpus):
            continue
        left -= mean_gpus
        for position, (created, ends) in enumerate(service):
            begins = max(created, deployed + position * CREATION_INTERVAL)
            if begins < ends:
                pods.append(Job(begins, ends, {GPU: gpus}, number))
    return pods
