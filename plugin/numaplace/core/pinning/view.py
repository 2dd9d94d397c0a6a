"""Converts the CPUs and memory that numaplace assigns through NRI to a ``NodeView``, for reports.

The *ledger* records each container's *holding*: its exclusive CPUs and its memory (see the module
``ledger``). A container is *planned* if it has a holding, but the runtime has not created it yet.
"""

from collections.abc import Mapping
from dataclasses import replace

from numaplace.core.managers.cpu.bits import cpus_of
from numaplace.core.model.names import PodKey
from numaplace.core.model.pod import PodUid
from numaplace.core.model.podresources import Allocatable, ContainerUse, PodUse
from numaplace.core.pinning.allocator import Allocator
from numaplace.core.pinning.ledger import Ledger
from numaplace.core.state.view import AlignmentPolicy, NodeView


def ledger_view(allocator: Allocator, ledger: Ledger, names: Mapping[PodUid, PodKey]) -> NodeView:
    """Return a view in which every holding counts as in use, because a new pod cannot get it.

    That includes the holdings of planned containers, and of containers whose cpuset another component has
    set. A pod that is missing from ``names`` is named by its UID.

    The view lists each CPU for only one container, although holdings can overlap. A planned init container
    shares CPUs with its pod's later containers. A cpuset that another component has set may overlap any
    holding.
    """
    assignable = allocator.assignable_bits
    unclaimed = assignable
    containers: dict[PodKey, list[ContainerUse]] = {}
    # Go backwards, so that a CPU that an init container and an app container both hold counts for the app
    # container. The app container comes later in the ledger, and it keeps the CPU.
    last_first = list(ledger.holdings.items())[::-1]
    for (uid, name), holding in sorted(last_first, key=lambda entry: entry[1].foreign):
        bits = holding.cpu_bits & unclaimed
        unclaimed &= ~bits
        if bits or holding.memory:
            container = ContainerUse(name, cpus=cpus_of(bits), memory=holding.memory)
            containers.setdefault(names.get(uid, ("", uid)), []).append(container)
    settings = allocator.settings
    view = NodeView.of(
        allocator.topology,
        Allocatable(cpus=cpus_of(assignable), memory=allocator.memory.allocatable()),
        (PodUse(*key, tuple(held)) for key, held in containers.items()),
    )
    policy = AlignmentPolicy(settings.policy, settings.scope, settings.options.max_allowable_numa_nodes)
    view = view.under_nri(unbound_memory=settings.unbound_memory)
    return replace(view, policy=policy, cpu_policy=allocator.cpu)
