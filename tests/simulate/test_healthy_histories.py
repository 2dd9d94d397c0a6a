"""``doctor`` seldom warns of the balance of a node on which every pod was spread.

``pytest -s`` prints each mix's rate. With NUMAPLACE_TEST_SEEDS=10, each is under 1 % of 1,000 states.
"""

from itertools import chain, islice
from random import Random
from statistics import fmean

import pytest
from effort import part, sample
from numaplace.simulate.rebalancing import doubtful_balance
from spread_node import SpreadNode

MOST_WARNINGS = 0.02
STATES = 100

# The node, and each workload's CPUs and VFs per pod.
MIXES = {
    "equal": ({}, [(3, 0)] * 3),
    "small": ({"cpus": 64}, [(1, 0), (2, 0), (2, 0), (4, 0)]),
    "mixed": ({}, [(1, 0), (2, 0), (4, 0), (8, 0)]),
    "large": ({}, [(6, 0), (8, 0), (12, 0)]),
    "network functions": ({"vfs": (8, 8)}, [(2, 1), (4, 2), (6, 1), (4, 0)]),
    "one NIC": ({"vfs": (8, 0)}, [(4, 1), (2, 0), (4, 0)]),
    "4 NUMA nodes": ({"numa_nodes": 4, "cpus": 16}, [(1, 0), (2, 0), (4, 0), (6, 0)]),
    "8 NUMA nodes": ({"numa_nodes": 8, "cpus": 16}, [(2, 0), (4, 0), (8, 0)]),
    "NRI": ({"nri": True, "vfs": (8, 8)}, [(1, 0), (2, 1), (4, 0), (8, 2)]),
}

# The services' workloads, and the CPUs of the pods of each Job.
JOB_MIXES = {
    "beside one service": ([(2, 0)], (4,)),
    "beside services": ([(2, 0), (4, 0), (8, 0)], (2, 4, 8)),
}


def run_jobs(node, sizes, rng):
    """Start a Job with as many of its pods as fit."""
    cpus = rng.choice(sizes)
    for _ in range(rng.randint(1, len(node.state().view().allocatable.cpus) // cpus)):
        if name := node.create(cpus):
            node.jobs.add(name)
            yield


def finish_jobs(node, rng):
    for name in rng.sample(sorted(node.jobs), rng.randint(len(node.jobs) // 2, len(node.jobs))):
        node.jobs.remove(name)
        node.delete(name)
        yield


def history(node, workloads, rng, job_sizes=()):
    """Change the node for ever, and yield after each pod's creation or deletion."""
    replicas = [[] for _ in workloads]

    def create(number):
        if name := node.create(*workloads[number]):
            replicas[number].append(name)
            yield

    def delete(number, name):
        replicas[number].remove(name)
        node.delete(name)
        yield

    cpus = len(node.state().view().allocatable.cpus)
    while True:
        if job_sizes:
            yield from run_jobs(node, job_sizes, rng) if rng.random() < 0.5 else finish_jobs(node, rng)
        number = rng.randrange(len(workloads))
        pods, change = replicas[number], rng.choice(("scale", "scale", "roll", "evict"))
        if change == "scale":
            wanted = rng.randint(0, 1 + 3 * cpus // (2 * len(workloads) * workloads[number][0]))
            for name in rng.sample(pods, max(len(pods) - wanted, 0)):
                yield from delete(number, name)
            for _ in range(wanted - len(pods)):
                yield from create(number)
        elif change == "roll":
            has_surge = rng.random() < 0.5
            for name in list(pods):
                steps = [create(number), delete(number, name)]
                for step in steps if has_surge else reversed(steps):
                    yield from step
        elif pods:
            yield from delete(number, rng.choice(pods))


def warnings_in(options, workloads, job_sizes=(), *, seed):
    """Yield for each state of a history whether ``doctor`` warns."""
    node = SpreadNode(**options)
    for _ in islice(history(node, workloads, Random(seed), job_sizes), STATES):
        state = node.state()
        balance = doubtful_balance(state, state.view(), should_stop=lambda: False)
        assert balance is None or balance.goal, balance
        assert balance is None or node.jobs.isdisjoint(name for _, name in balance.pods)
        yield bool(balance and balance.far)


def test_the_warning_is_rare():
    rates = {}
    for mix in sample(MIXES):
        histories = (warnings_in(*MIXES[mix], seed=f"{mix} {seed}") for seed in range(part(1)))
        rates[mix] = fmean(chain.from_iterable(histories))
        print(f"{mix}: {rates[mix]:.1%} of {part(1) * STATES} states", flush=True)  # noqa: T201
    assert fmean(rates.values()) < MOST_WARNINGS, rates
    # A warning lasts for several states, so a single mix can be judged only by many histories.
    assert part(1) < 10 or max(rates.values()) < MOST_WARNINGS, rates


@pytest.mark.parametrize("numa_nodes", [4, 8])
def test_the_warning_is_rare_while_jobs_come_and_go(numa_nodes):
    """Jobs push the services' pods to the other NUMA nodes, and then end."""
    rates, options = {}, {"numa_nodes": numa_nodes, "cpus": 16}
    seeds = range(max(part(1), 2))  # In fewer states, a single warning that lasts would exceed the limit.
    for mix, workloads in JOB_MIXES.items():
        histories = (warnings_in(options, *workloads, seed=f"{mix} {seed}") for seed in seeds)
        rates[mix] = fmean(chain.from_iterable(histories))
        print(f"Jobs {mix}, {numa_nodes} NUMA nodes: {rates[mix]:.1%} of {len(seeds) * STATES} states")  # noqa: T201
    assert fmean(rates.values()) < MOST_WARNINGS, rates
    assert part(1) < 10 or max(rates.values()) < MOST_WARNINGS, rates
