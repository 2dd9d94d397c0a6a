"""Nodes and pods for the tests of the fit labels."""

from dataclasses import replace

from numaplace.core.model.device import Device
from numaplace.core.model.names import CPU, MEMORY
from numaplace.core.model.pod import Container, Pod
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, MemoryBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.view import AlignmentPolicy, NodeView
from numaplace.core.topology_manager.options import PolicyName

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


def generated_view(chance, *, rails, pins):
    """Return a node with 8 GPUs, and ``rails`` resources of 8 VFs that are each on one NUMA node."""
    nodes = range(chance.choice([1, 2, 2, 2, 4]))
    topology = NumaTopology(tuple(nodes), cpus={n: frozenset(range(16 * n, 16 * n + 16)) for n in nodes})
    hardware = {GPU: devices(8 // len(nodes), [(n,) for n in nodes])}
    hardware |= {f"nvidia.com/rail{n}": devices(8, [(n * len(nodes) // rails,)]) for n in range(rails)}
    if chance.random() < 0.2:
        failed = chance.choice(list(hardware[GPU]))
        hardware[GPU][failed] = replace(hardware[GPU][failed], healthy=False)
    load = chance.choice([0, 0.1, 0.3, 0.5, 0.8, 0.9, 1])

    def some(all_of_them):
        return tuple(one for one in all_of_them if chance.random() < load)

    def memory(size):
        return tuple(MemoryBlock(MEMORY, size(), (n,)) for n in nodes) if pins else ()

    cpus = frozenset(range(16 * len(nodes) if pins else 0))
    blocks = tuple(DeviceBlock(name, ids) for name, cards in hardware.items() if (ids := some(cards)))
    held = some(memory(lambda: chance.randint(1, 64) * 2**30))
    use = PodUse("ns", "old", (ContainerUse("main", blocks, frozenset(some(cpus)), held),))
    node = NodeView.of(
        topology, Allocatable(cpus=cpus, memory=memory(lambda: 2**36)), [use], devices=hardware
    )
    return replace(node, policy=AlignmentPolicy(chance.choice(list(PolicyName))))
