"""Reads a scenario's ``running`` section: the pods that already run when the simulation starts.

A pod is written as in a ``create`` step. Its additional list ``holds`` names the exact CPUs, memory and
devices that are allocated to each container.
"""

from collections.abc import Iterator
from dataclasses import replace

from numaplace.config.yamlfile.keys import Keys
from numaplace.config.yamlfile.names import DEVICE_ID, RESOURCE_NAME
from numaplace.config.yamlfile.readers import ListOf
from numaplace.core.model.names import DeviceId, PodKey, ResourceName, is_memory
from numaplace.core.model.pod import PodUid
from numaplace.core.model.podresources import MemoryBlock
from numaplace.simulate.scenario.amounts import read_amounts
from numaplace.simulate.scenario.manifests import is_manifest, read_pod_manifest
from numaplace.simulate.scenario.node import read_cpus, read_nodes
from numaplace.simulate.scenario.pods import NAME, read_short_pod
from numaplace.simulate.scenario.records import Held, Machine, Running


def read_running(keys: Keys, machine: Machine) -> Iterator[Running]:
    """Yield the pods, and check that each held CPU and device exists and is held only once."""
    checks = _Checks(machine)
    seen: set[PodKey] = set()
    for number, one in enumerate(keys.mappings("running")):
        holds = tuple(one.mappings("holds"))
        pod = read_pod_manifest(one) if is_manifest(one) else read_short_pod(one)
        if pod is None:
            continue
        # This UID is unique, because the UIDs of the pods that steps create contain no slash.
        pod = replace(pod, uid=PodUid(f"running/{number}"))
        if pod.name and pod.key in seen:
            one.problem(f'a pod named "{pod.name}" is already running', name="name")
        seen.add(pod.key)
        names = [container.name for container in pod.in_order]
        held: list[Held] = []
        for part in holds:
            found = _read_held(part, checks)
            if found.container and found.container not in names:
                part.problem(f'the pod has no container "{found.container}"', name="container")
            if found.container in {other.container for other in held}:
                part.problem(f'duplicate container "{found.container}"', name="container")
            held.append(found)
        yield Running(pod, tuple(held))


class _Checks:
    """Checks that each held CPU and device exists on the machine, and is held only once."""

    def __init__(self, machine: Machine) -> None:
        self.numa_nodes = list(machine.ids)
        self._cpus = frozenset[int]().union(*(node.cpus for node in machine.numa_nodes))
        self._devices = {name: {one.id for one in found} for name, found in machine.devices.items()}
        self._held_cpus: set[int] = set()
        self._held: set[tuple[ResourceName, DeviceId]] = set()

    def cpus(self, keys: Keys, cpus: frozenset[int]) -> None:
        for cpu in sorted(cpus):
            if cpu not in self._cpus:
                keys.problem(f"the machine has no CPU {cpu}", name="cpus")
            elif cpu in self._held_cpus:
                keys.problem(f"CPU {cpu} is held twice", name="cpus")
        self._held_cpus |= cpus

    def device(self, keys: Keys, resource: ResourceName, id_: DeviceId) -> None:
        if id_ not in self._devices.get(resource, ()):
            keys.problem(f'{resource} has no device "{id_}"', name=resource)
        elif (resource, id_) in self._held:
            keys.problem(f'{resource}: device "{id_}" is held twice', name=resource)
        self._held.add((resource, id_))


def _read_held(keys: Keys, checks: _Checks) -> Held:
    container = keys.required("container", NAME, "")
    cpus = read_cpus(keys, "cpus", keys.take("cpus"))
    checks.cpus(keys, cpus)
    memory = tuple(block for one in keys.mappings("memory") for block in _read_memory(one, checks))
    devices = _read_devices(keys, checks)
    keys.reject_unknown_keys()
    return Held(container, cpus, memory, devices)


def _read_memory(keys: Keys, checks: _Checks) -> Iterator[MemoryBlock]:
    """Read one entry of ``memory``, and yield a block for each memory type on the entry's NUMA nodes."""
    nodes = read_nodes(keys, checks.numa_nodes)
    for type_, size_bytes in read_amounts(keys, also="memory, hugepages-<size>").items():
        if not is_memory(type_):
            keys.problem("is not a memory resource", name=type_)
        elif not nodes:
            keys.problem("memory must be on at least one NUMA node", name="numa")
        else:
            yield MemoryBlock(type_, size_bytes, nodes)


def _read_devices(keys: Keys, checks: _Checks) -> dict[ResourceName, tuple[DeviceId, ...]]:
    opened = keys.mapping("devices")
    found: dict[ResourceName, tuple[DeviceId, ...]] = {}
    if opened is None:
        return found
    for name, node in tuple(opened.rest()):
        try:
            resource = RESOURCE_NAME.parse(name)
        except ValueError:
            opened.problem(f"the key must be {RESOURCE_NAME.allowed}", name=name)
            continue
        ids: tuple[DeviceId, ...] = opened.read(ListOf(DEVICE_ID), node, name=name, default=())
        for id_ in ids:
            checks.device(opened, resource, id_)
        found[resource] = ids
    return found
