"""Small scenarios of two NUMA nodes, as values."""

from collections.abc import Mapping

from numaplace.adapters.kubelet.config.reservation import Reservation
from numaplace.core.managers.admission import Scope
from numaplace.core.managers.memory.reserved import MemoryReservation
from numaplace.core.model.device import Device
from numaplace.core.model.names import CPU, MEMORY, DeviceId, ResourceName
from numaplace.core.model.pod import Container, ContainerKind, Pod, PodUid
from numaplace.core.topology_manager.options import PolicyName
from numaplace.simulate.scenario.records import Create, Machine, NumaNode, Scenario, ScenarioKubelet

GIB = 1024**3
GPU = ResourceName("example.com/gpu")


def scenario(*, policy: str = "single-numa-node", scope: Scope = Scope.CONTAINER) -> Scenario:
    """Two nodes with 8 CPUs, 16 GiB and 2 GPUs each; one CPU and 1 GiB of each are reserved."""
    nodes = tuple(
        NumaNode(node, frozenset(range(node * 8, node * 8 + 8)), {MEMORY: 16 * GIB}) for node in (0, 1)
    )
    gpus = tuple(Device(DeviceId(f"gpu-{node}-{number}"), (node,)) for node in (0, 1) for number in range(2))
    settings = ScenarioKubelet(
        policy=PolicyName(policy),
        scope=scope,
        cpu_policy="static",
        memory_policy="Static",
        reservation=Reservation(
            frozenset((0, 8)), tuple(MemoryReservation(node, {MEMORY: GIB}) for node in (0, 1))
        ),
    )
    return Scenario(Machine(nodes, devices={GPU: gpus}), settings)


def containers(
    *, sidecar: bool = False, **amounts: Mapping[ResourceName, int]
) -> tuple[tuple[str, Mapping[ResourceName, int], bool], ...]:
    """Return each container's (name, amounts, sidecar). CPUs are whole; the default is 1 CPU and 1 GiB."""
    return tuple(
        (name, {MEMORY: GIB, CPU: 1, **given} | {CPU: 1000 * given.get(CPU, 1)}, sidecar)
        for name, given in amounts.items()
    )


def create(name: str, *, containers: tuple, init: tuple = (), number: int = 0) -> Create:
    """Return the step that creates a Guaranteed pod."""
    return Create(
        Pod(
            PodUid(f"{name}-{number}"),
            "default",
            name,
            tuple(Container(one, amounts, amounts) for one, amounts, _ in containers),
            tuple(
                Container(one, amounts, amounts, ContainerKind.SIDECAR if keeps else ContainerKind.INIT)
                for one, amounts, keeps in init
            ),
        )
    )
