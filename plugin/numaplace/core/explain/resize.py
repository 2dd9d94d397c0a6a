"""Proposes small changes to a rejected pod's requests, so that the requests fit the free resources.

This module only counts free resources. The module ``cause`` checks each proposal in the model of the kubelet
(``core.prediction``). A *mask* is a set of NUMA nodes, with one bit for each.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from numaplace.core.managers.amounts import amounts_of
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.model.mask import masks_by_width, width
from numaplace.core.model.names import CPU, HUGEPAGES_PREFIX, MEMORY, Amounts, ResourceName, is_memory
from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.model.quantity import parse_quantity
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.rejection import Need, Rejection
from numaplace.core.topology_manager.options import PolicyName

MEMORY_STEP_BYTES = 1 << 20
MAX_NUMA_NODES = 8
"""On a machine with more NUMA nodes than this, only single NUMA nodes and the whole machine are tried."""


def resized_pods(
    node: KubeletModel, pod: Pod, rejection: Rejection, *, memory_open: Callable[[int], bool]
) -> Iterator[Pod]:
    """Yield copies of the pod in which the rejected container has changed requests, smallest change first.

    ``memory_open`` says whether the memory manager may allocate from a mask.
    """
    requested = {need.resource: need.amount for need in rejection.needs}
    needs_memory = any(map(is_memory, requested))
    found: dict[tuple[int, float], Amounts] = {}
    for mask in _masks(node):
        amounts = _fitted(node, rejection.needs, mask) if not needs_memory or memory_open(mask) else {}
        changed = {name: amount for name, amount in amounts.items() if amount != requested[name]}
        if changed:
            distance = sum(abs(amount / requested[name] - 1) for name, amount in changed.items())
            found.setdefault((len(changed), distance), changed)
    for _, changes in sorted(found.items()):
        resized = pod
        for name, amount in changes.items():
            resized = _with_amount(node, resized, rejection.container, name, to=amount)
        yield resized


def _masks(node: KubeletModel) -> list[int]:
    singles = [1 << numa for numa in node.topology.nodes]
    if node.policy is PolicyName.SINGLE_NUMA_NODE:
        return singles
    if len(singles) > MAX_NUMA_NODES:
        return [*singles, node.topology.mask]
    return list(masks_by_width(node.topology.nodes))


def _fitted(node: KubeletModel, needs: Sequence[Need], mask: int) -> Amounts:
    """Return amounts that are free on the mask, and as close as possible to the requested ``needs``.

    The result is empty if some resource has no suitable amount.

    Under the policy ``restricted``, each amount must also be too large for any mask with fewer NUMA nodes.
    Otherwise the kubelet would prefer the smaller mask for that resource. Memory and hugepages share their
    hints, so it is enough if one of the two is too large for the smaller masks.
    """
    narrower = width(mask) - 1 if node.refuses else 0
    wide_memory = any(is_memory(need.resource) and need.amount > need.capacity_of(narrower) for need in needs)
    amounts = {}
    for need in needs:
        step = _step(node, need.resource)
        exempt = is_memory(need.resource) and (wide_memory or need.resource != MEMORY)
        least = step + (0 if exempt else need.capacity_of(narrower) // step * step)
        most = need.free_on(mask) // step * step
        if is_memory(need.resource) and (exempt or not narrower) and need.amount <= need.free_on(mask):
            amounts[need.resource] = need.amount
        elif least <= most:
            amounts[need.resource] = min(max(need.amount // step * step, least), most)
        else:
            return {}
    return amounts


def _step(node: KubeletModel, resource: ResourceName) -> int:
    if resource == CPU and isinstance(node.cpu, StaticCpuPolicy) and node.cpu.options.full_pcpus_only:
        return node.cpu.topology.cpus_per_core
    if resource.startswith(HUGEPAGES_PREFIX):
        try:
            return max(1, int(parse_quantity(resource.removeprefix(HUGEPAGES_PREFIX))))
        except ValueError:
            return MEMORY_STEP_BYTES
    return MEMORY_STEP_BYTES if resource == MEMORY else 1


def _with_amount(node: KubeletModel, pod: Pod, container: str, resource: ResourceName, *, to: int) -> Pod:
    """Return the pod with a container's request and limit of the resource set to the amount ``to``.

    If ``container`` is empty, ``to`` is the pod's total instead, and the largest containers are changed
    first.
    """
    unit, step = 1000 if resource == CPU else 1, _step(node, resource)
    sizes = {one.name: amounts_of(pod, one).get(resource, 0) for one in pod.in_order}
    if container:
        changed = {container: to}
    else:
        changed = {}
        long_running = [
            one.name for one in pod.in_order if one.kind is not ContainerKind.INIT and sizes[one.name]
        ]
        excess = sum(sizes[name] for name in long_running) - to
        grows = to > amounts_of(pod, None).get(resource, 0)
        for name in sorted(long_running, key=lambda name: -sizes[name]):
            if excess > 0 or (excess < 0 and grows):
                changed[name] = max(min(step, sizes[name]), sizes[name] - excess)
                excess -= sizes[name] - changed[name]
        sidecars = 0
        for one in pod.init_containers:
            if one.kind is ContainerKind.SIDECAR:
                sidecars += changed.get(one.name, sizes[one.name])
            elif sizes[one.name] and sizes[one.name] + sidecars > to:
                changed[one.name] = max(step, to - sidecars)

    def resized(one: Container) -> Container:
        if one.name not in changed:
            return one
        amount = {resource: changed[one.name] * unit}
        return replace(one, requests={**one.requests, **amount}, limits={**one.limits, **amount})

    return replace(
        pod,
        containers=tuple(map(resized, pod.containers)),
        init_containers=tuple(map(resized, pod.init_containers)),
    )
