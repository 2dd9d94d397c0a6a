"""Computes a simulated container's ``NUMAPLACE_GPU_*`` environment variables (``core.variables``)."""

from collections.abc import Collection, Mapping
from dataclasses import replace

from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.pci import DeviceKind
from numaplace.core.variables.function import Function, as_stated
from numaplace.core.variables.networks import networks_of
from numaplace.core.variables.values import variables_of
from numaplace.simulate.scenario.records import Machine
from numaplace.simulate.simulator.machine import numa_topology


def simulated_variables(
    machine: Machine, held: Mapping[ResourceName, Collection[DeviceId]]
) -> dict[str, str]:
    """Return the variables that the daemon would set for a container with the devices ``held``.

    The values use only those PCI addresses and RDMA device names that the scenario states.
    """
    located = machine.located
    gpus: list[Function] = []
    nics: dict[ResourceName, list[Function]] = {}
    for resource, ids in held.items():
        for device in machine.devices.get(resource, ()):
            if device.id in ids:
                function = as_stated(device, device.kind)
                if name := machine.rdma_names.get((resource, device.id)):
                    function = replace(function, has_rdma=True, rdma_names=(name,))
                if device.kind is DeviceKind.GPU:
                    gpus.append(function.shared_as(located[resource].sharing))
                elif device.kind is DeviceKind.NIC:
                    nics.setdefault(resource, []).append(function)
    if not gpus:
        return {}
    return variables_of(numa_topology(machine), gpus, networks_of(nics, located))
