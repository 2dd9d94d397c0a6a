"""The environment variables of a container with given GPUs and NICs. docs/variables.md has their format."""

import re
from collections.abc import Collection, Iterable, Sequence
from functools import lru_cache

from numaplace.core.model.names import Unit
from numaplace.core.model.ranges import ranges
from numaplace.core.model.topology import NumaTopology
from numaplace.core.variables.function import Function, pci_order
from numaplace.core.variables.networks import Network
from numaplace.core.variables.nics import nics_of_gpus

IDS = "NUMAPLACE_GPU_IDS"
PCI = "NUMAPLACE_GPU_PCI"
NUMA = "NUMAPLACE_GPU_NUMA"
CPUS = "NUMAPLACE_GPU_CPUS"
NIC_PCI = "NUMAPLACE_GPU_NIC_PCI"
NIC_RDMA = "NUMAPLACE_GPU_NIC_RDMA"
NAMES = frozenset({IDS, PCI, NUMA, CPUS, NIC_PCI, NIC_RDMA})

UNKNOWN = "-"

MAX_DEVICES = 256
"""The variables describe at most this many GPUs or NICs, which is more than any real container has.

The limit is needed because some plugins list a device for each MiB of GPU memory.
"""
MAX_VALUE_LENGTH = 32 * 1024
"""Linux cannot start a program with a variable above 128 KiB (``MAX_ARG_STRLEN``)."""

_SAFE = re.compile(r"\w[\w.:/@+-]*", re.ASCII)


def variables_of(
    topology: NumaTopology, gpus: Collection[Function], networks: Sequence[Network] = ()
) -> dict[str, str]:
    """Return the variables, each with one entry per GPU. A variable without any known entry is omitted.

    The result is empty if no GPU has a known PCI address or NUMA node.
    """
    if len(gpus) > MAX_DEVICES or not any(gpu.address or gpu.nodes for gpu in gpus):
        return {}
    # For a *booked* share of a GPU, the plugin's own scheduler chooses the GPU. The id does not identify it.
    if any(gpu.unit is Unit.BOOKED for gpu in gpus):
        return {}
    slices = _by_gpu(gpus)
    distinct = [same[0] for same in slices]
    nodes = [_numa_nodes(topology, gpu) for gpu in distinct]
    entries = {
        IDS: [_entry([one.id for one in same]) for same in slices],
        PCI: [gpu.address for gpu in distinct],
        NUMA: [",".join(map(str, own)) for own in nodes],
        CPUS: [_cpu_list(*[topology.cpus.get(node, frozenset()) for node in own]) for own in nodes],
    }
    if 0 < sum(map(len, networks)) <= MAX_DEVICES:
        matched = nics_of_gpus(topology, distinct, networks)
        entries[NIC_PCI] = [_entry([nic.address for nic in own]) for own in matched]
        entries[NIC_RDMA] = [
            _entry([name for nic in own for name in nic.rdma_names or ("",)]) for own in matched
        ]
    values = {
        name: " ".join([entry or UNKNOWN for entry in each]) for name, each in entries.items() if any(each)
    }
    return {name: value for name, value in values.items() if len(value) <= MAX_VALUE_LENGTH}


def _by_gpu(devices: Iterable[Function]) -> list[list[Function]]:
    """Return one list of devices per GPU, in PCI order. The time slices of a GPU share one list."""
    found: dict[str, list[Function]] = {}
    for device in sorted(devices, key=pci_order):
        # Other parts of a card, such as vGPUs, are not grouped, because a program sees each as a GPU.
        gpu = device.card if device.unit is Unit.TIME_SLICE else device.id
        found.setdefault(f"{device.address} {gpu}", []).append(device)
    return list(found.values())


def _numa_nodes(topology: NumaTopology, gpu: Function) -> tuple[int, ...]:
    """Return the GPU's NUMA nodes. On a machine with only one NUMA node, firmware often reports none."""
    return gpu.nodes or (topology.nodes if len(topology.nodes) == 1 else ())


@lru_cache(maxsize=64)
def _cpu_list(*cpus: frozenset[int]) -> str:
    return ranges(frozenset[int]().union(*cpus))


def _entry(values: Collection[str]) -> str:
    """Join the values; empty if one of them is unknown, or would need quotes in a shell."""
    return ",".join(values) if all(map(_SAFE.fullmatch, values)) else ""
