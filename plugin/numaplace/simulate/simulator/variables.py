"""The ``NUMAPLACE_GPU_*`` variables of a simulated container."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.pci import DeviceKind
from numaplace.core.variables.function import Function, as_stated
from numaplace.core.variables.values import variables_of
from numaplace.simulate.scenario.records import Machine
from numaplace.simulate.simulator.machine import numa_topology


def simulated_variables(
    machine: Machine, held: Mapping[ResourceName, Collection[DeviceId]]
) -> dict[str, str]:
    """Return the daemon's values, as far as the scenario states the addresses and names."""
    functions: dict[DeviceKind, list[Function]] = {kind: [] for kind in DeviceKind}
    for resource, ids in held.items():
        for device in machine.devices.get(resource, ()):
            if device.id in ids:
                function = as_stated(device, device.kind)
                if name := machine.rdma_names.get((resource, device.id)):
                    function = replace(function, has_rdma=True, rdma_names=(name,))
                functions[device.kind].append(function)
    return variables_of(numa_topology(machine), functions[DeviceKind.GPU], functions[DeviceKind.NIC])
