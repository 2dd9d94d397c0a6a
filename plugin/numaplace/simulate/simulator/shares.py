"""Applies a scenario's ``allocated`` list: amounts that are in use on one NUMA node from the start.

Each entry (a ``Share``) is written directly into the state of the kubelet's managers, as if a pod were pinned
to that NUMA node. The entry takes the free CPUs and devices with the lowest ids. Its memory is allocated on
that NUMA node alone, so the memory manager will not use that NUMA node for an allocation that spans several.
"""

from collections.abc import Sequence

from numaplace.core.managers.cpu.bits import cpus_of
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.devices import natural_order
from numaplace.core.model.names import CPU, ResourceName, is_memory
from numaplace.core.model.pod import PodUid
from numaplace.core.model.podresources import MemoryBlock
from numaplace.simulate.scenario.records import Held, Share
from numaplace.simulate.simulator.node import ANONYMOUS, SimulatedNode
from numaplace.util.errors import InputError, ScenarioError


def occupy(node: SimulatedNode, shares: Sequence[Share]) -> None:
    """Put the shares into the managers' states. ``ScenarioError`` names each amount that does not fit."""
    problems: list[str] = []
    for number, share in enumerate(shares):
        uid = PodUid(f"allocated/{number}")  # no pod's name has a slash, so this is unique
        node.kubelet.devices.active.add(uid)
        for resource, amount in share.amounts.items():
            try:
                if amount:
                    node.adopt(uid, _lowest_free(node, share.numa, resource, amount))
            except InputError as error:
                problems.append(f"{share.where}: {share.key}.{resource}: {error}")
    if problems:
        raise ScenarioError(tuple(problems))


def _lowest_free(node: SimulatedNode, numa: int, resource: ResourceName, amount: int) -> Held:
    def require(needed: int, free: int) -> int:
        if free < needed:
            raise InputError(f"NUMA node {numa} has {free} free, not {needed}")
        return needed

    if resource == CPU:
        if not isinstance(node.cpu_policy, StaticCpuPolicy):
            raise InputError("there are no exclusive CPUs unless cpuManagerPolicy is static")
        if amount % 1000:
            raise InputError("exclusive CPUs are whole CPUs")
        cpus = sorted(cpus_of(node.cpu_policy.available_bits(node.cpu.state)) & node.topology.cpus[numa])
        return Held(ANONYMOUS, cpus=frozenset(cpus[: require(amount // 1000, len(cpus))]))
    if is_memory(resource):
        if not node.memory_policy.allocatable():
            raise InputError("no memory is bound to a NUMA node unless memoryManagerPolicy is Static")
        require(amount, node.memory.state.machine.nodes[numa].table(resource).free)
        return Held(ANONYMOUS, memory=(MemoryBlock(resource, amount, (numa,)),))
    if node.devices.published(resource) is None:
        raise InputError("the node has no such resource")
    ids = [id_ for id_ in natural_order(node.devices.free(resource)) if numa in node.nodes_of(resource, id_)]
    return Held(ANONYMOUS, devices={resource: tuple(ids[: require(amount, len(ids))])})
