"""Predicts the NUMA nodes of a container's exclusive CPUs under the Topology Manager policy ``none``.

Under that policy, the static CPU manager chooses the CPUs by itself, after the devices have been allocated.
Its choice follows from the free CPUs. So during GetPreferredAllocation, numaplace can already choose devices
near the CPUs that the container will get.
"""

from numaplace.core.managers.cpu.policy import CpuPolicy
from numaplace.core.managers.cpu.state import CpuState
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.model.mask import mask_of
from numaplace.core.model.pod import Pod
from numaplace.core.model.topology import NumaTopology
from numaplace.core.topology_manager.hint import ANY_NODE
from numaplace.util.errors import AllocationError

MOST_DISTRIBUTED_NODES = 8
"""The largest number of NUMA nodes for which CPUs are predicted under ``distribute-cpus-across-numa``.

With that option, the CPU manager tries all sets of NUMA nodes, and divides the CPUs evenly over each set. If
some CPUs are left over, it also tries all subsets that could provide them. That takes a few milliseconds on 8
nodes, hundreds on 16, and practically forever on 36.
"""


def cpus_ahead(
    policy: CpuPolicy, state: CpuState, pod: Pod, container: str, *, topology: NumaTopology
) -> int:
    """Return the NUMA nodes from which the container will get its exclusive CPUs, as a bit mask.

    The mask is 0 if the container gets no exclusive CPUs, or if they cannot be predicted.

    The result is only valid under Topology Manager policy ``none``. It ignores CPUs that a finished init
    container left for reuse. The reason is that ``state`` is rebuilt from PodResources
    (``state.cpu_state_of``), which does not show init containers.
    """
    found = next((one for one in pod.in_order if one.name == container), None)
    if found is None or _takes_long(policy):
        return 0
    try:
        cpus = policy.allocate(state, pod, found, ANY_NODE).cpus(pod.uid, container)
    except AllocationError:
        return 0
    node_of_cpu = topology.node_of_cpu()
    return mask_of({node_of_cpu[cpu] for cpu in cpus or () if cpu in node_of_cpu})


def _takes_long(policy: CpuPolicy) -> bool:
    return (
        isinstance(policy, StaticCpuPolicy)
        and policy.options.distribute_across_numa
        and len(policy.topology.numa) > MOST_DISTRIBUTED_NODES
    )
