"""Judges what happens to pods after their first start. It must import nothing of numaplace.

The twin is a kubelet with the static CPU manager, whose other containers use all CPUs that are not exclusive.
Each exception names the page that states it.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from itertools import combinations, count
from math import ceil

from ground_truth import CPUS_PER_NODE, Holding, Outcome, Pod, Pool

JOBS_ATTEMPTS = 7
"""With the default ``backoffLimit``."""


def cpu_faults(
    case,
    pools: Mapping[str, Pool],
    running: Mapping[str, tuple[Pod, Outcome]],
    cpusets: Mapping[str, frozenset[int]],
) -> Iterator[str]:
    """Each container can use its exclusive CPUs, or enough of the others."""
    gpus = next(iter(pools.values()))
    mains = {name: pod.containers[0] for name, (pod, _) in running.items()}
    exclusive = Counter(cpu for name, one in mains.items() if one.cpus for cpu in cpusets[name])
    pool = CPUS_PER_NODE * len(case.numa_nodes) - len(exclusive)
    for name, main in mains.items():
        cpus = cpusets[name]
        if any(exclusive[cpu] > bool(main.cpus) for cpu in cpus):
            yield f"{name} runs on another pod's exclusive CPUs: {sorted(cpus)}"
        elif main.cpus and len(cpus) != main.cpus:
            yield f"{name} has {len(cpus)} exclusive CPUs instead of {main.cpus}"
        elif not main.cpus:
            # nri.md: it stays beside its GPUs while half of the CPUs there are shared
            ids = running[name][1]["main"].devices.get(gpus.name, ())
            half = CPUS_PER_NODE * len({gpus.devices[id_].numa for id_ in ids}) // 2 or pool
            requested = sum(one.request for other, one in mains.items() if cpusets[other] <= cpus)
            if len(cpus) < (due := min(pool, max(requested, min(main.limit or pool, half)))):
                yield f"{name} can use {len(cpus)} CPUs instead of {due}, of {pool} shared ones"


def crowded_ports(
    pools: Mapping[str, Pool], holding: Holding, others: Collection[Outcome], *, aligns: bool
) -> Iterator[str]:
    """A pod that avoids ports spreads its VFs over at least half of those that it can get."""
    gpus, nics, *_ = pools.values()
    if nics.has_tickets or not (ids := holding.devices.get(nics.name)):
        return
    taken = {id_ for pod in others for one in pod.values() for id_ in one.devices.get(nics.name, ())}
    # placement.md: "an aligning policy still comes first"
    nodes = {nics.devices[id_].numa for id_ in (ids if aligns else nics.devices)}
    free = Counter(one.card for id_, one in nics.devices.items() if id_ not in taken and one.numa in nodes)
    fullest_half = sorted(free.values())[: (len(free) + 1) // 2]
    shares = (n for n in count(1) if n >= len(ids) or sum(min(n, left) for left in fullest_half) >= len(ids))
    most, (port, busiest) = next(shares), Counter(nics.devices[id_].card for id_ in ids).most_common(1)[0]
    # gpudirect.md: VFs follow their GPUs, also to a NUMA node with fewer ports than GPUs
    [numa] = {one.numa for one in nics.devices.values() if one.card == port}
    near_gpus = sum(gpus.devices[id_].numa == numa for id_ in holding.devices.get(gpus.name, ()))
    near_ports = len({one.card for one in nics.devices.values() if one.numa == numa})
    if busiest > max(most, ceil(near_gpus / near_ports)):
        yield f"{busiest} VFs are on one port, although half of the ports would need only {most} each"


def can_leave(case, pools: Mapping[str, Pool], outcome: Outcome) -> bool:
    """Return whether the manual promises that the pod's retries leave any one of its ports."""
    gpus, nics, *_ = pools.values()
    has_both = outcome["main"].devices.keys() >= {gpus.name, nics.name}
    # placement.md: "an aligning policy still comes first". A rail or a ticket leaves no choice.
    return has_both and case.policy == "none" and not (nics.is_rail or nics.has_tickets)


def last_attempt(pools: Mapping[str, Pool], attempts: Collection[Outcome]) -> int:
    """placement.md: a Job leaves a broken port "by its fourth attempt", or later in two cases."""
    gpus, nics, *_ = pools.values()
    cards = {frozenset(gpus.devices[id_].card for id_ in one["main"].devices[gpus.name]) for one in attempts}
    if any(one & other for one, other in combinations(cards, 2)):
        return JOBS_ATTEMPTS
    return 4 + len({one.card for one in nics.devices.values()}) % 2
