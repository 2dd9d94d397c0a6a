"""Nodes and pods for the tests of the fit labels."""

from __future__ import annotations

from numaplace.core.model.device import Device
from numaplace.core.model.names import CPU, MEMORY
from numaplace.core.model.pod import Container, Pod
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.view import NodeView

GPU = "nvidia.com/gpu"
TOPOLOGY = NumaTopology((0, 1), cpus={0: frozenset(range(16)), 1: frozenset(range(16, 32))})


def devices(each, nodes=((0,), (1,))):
    return {f"{at}.{n}": Device(f"{at}.{n}", on) for at, on in enumerate(nodes) for n in range(each)}


def view(gpus=(0, 0), cpus=None, *, hardware=None, granted=None):
    """Return a node on which the pod ``old`` holds these numbers of GPUs and CPUs on each NUMA node."""
    ids = tuple(f"{node}.{n}" for node in (0, 1) for n in range(gpus[node]))
    held = frozenset(16 * node + n for node in (0, 1) for n in range((cpus or (0, 0))[node]))
    use = PodUse("ns", "old", (ContainerUse("main", (DeviceBlock(GPU, ids),) if ids else (), held),))
    allocatable = Allocatable(cpus=frozenset(range(32) if cpus else ()))
    return NodeView.of(TOPOLOGY, allocatable, [use], devices=hardware or {GPU: devices(4)}, granted=granted)


def pod(gpus, cpus=0, name="new"):
    amounts = {GPU: gpus, CPU: 1000 * cpus, MEMORY: 1}
    return Pod(name, "ns", name, (Container("main", amounts, amounts),))
