"""With ``isolcpus``, only containers that are likely to pin their threads get the isolated CPUs first."""

from dataclasses import replace

import pytest
from allocation_node import GI, GPU, allocator, container, gpus, pod
from numaplace.core.managers.admission import Scope
from numaplace.core.model.names import MARKER, Strategy
from numaplace.core.model.pod import ContainerKind
from numaplace.core.pinning.allocator import HostLimits, allocator_for
from numaplace.core.pinning.ledger import EMPTY
from numaplace.core.pinning.lifecycle import assign, assign_cpus, reserve
from numaplace.core.pinning.near import free_cpus
from numaplace.core.pinning.resize import resize
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.topology_manager.options import PolicyName

BASE = allocator()
ISOLATED = frozenset({4, 5, 6, 7, 12, 13, 14, 15})
PAGES = {"hugepages-1Gi": GI}
HELD = {"main": {GPU: frozenset({"gpu-0-0"})}}


def node(isolated=ISOLATED, **settings):
    """NUMA node 0 has three other free CPUs, and NUMA node 1 has four."""
    settings = PlacementSettings(reserved_cpus=frozenset({0}), strategy=Strategy.MOST_ALLOCATED, **settings)
    return allocator_for(
        BASE.topology, BASE.cpu.topology, settings=settings, limits=HostLimits(isolated=isolated)
    )


def app(name, cpu, more=(), *, init=0):
    main = container(cpu=cpu)
    main = replace(main, limits=main.limits | dict(more), requests=main.requests | dict(more))
    first = (replace(container("init", cpu=init), kind=ContainerKind.INIT),) if init else ()
    return replace(pod(name, main), init_containers=first)


def started(machine, *pods):
    """Return the ledger, and the CPUs of each pod's app container."""
    ledger = EMPTY
    for one in pods:
        held = HELD if GPU in one.containers[0].limits else {}
        for name in (each.name for each in one.in_order):
            ledger, _ = assign(machine, ledger, one, name, devices=gpus(), held=held)
        ledger = ledger.released(one.uid, "init")
    return ledger, [ledger.of(one.uid, "main").cpus for one in pods]


@pytest.mark.parametrize("scope", Scope)
@pytest.mark.parametrize("init", [0, 1, 2])
@pytest.mark.parametrize(
    ("cpu", "more", "isolated"),
    [
        pytest.param(3, {}, 0, id="database"),
        pytest.param(3, PAGES, 0, id="database with hugepages"),
        pytest.param(3, PAGES | {MARKER: 1}, 0, id="the marker is no device"),
        pytest.param(3, {GPU: 1}, 0, id="GPU job"),
        pytest.param(3, PAGES | {GPU: 1}, 3, id="poller"),
        pytest.param(1, {}, 1, id="one CPU"),
    ],
)
def test_only_some_containers_get_isolated_cpus(cpu, more, isolated, init, scope):
    _, [cpus] = started(node(scope=scope), app("a", cpu, more, init=init))
    assert (len(cpus), len(cpus & ISOLATED)) == (cpu, isolated)


@pytest.mark.parametrize("scope", Scope)
def test_a_database_leaves_the_numa_node_that_has_only_isolated_cpus_free(scope):
    _, cpus = started(node(scope=scope), app("a", 3), app("b", 4))
    assert cpus == [{1, 2, 3}, {8, 9, 10, 11}]


def test_a_gpu_job_takes_remote_cpus_before_isolated_ones():
    _, [cpus] = started(node(), app("a", 5, {GPU: 1}))
    assert cpus == {1, 2, 3, 8, 9}


@pytest.mark.parametrize("policy", [PolicyName.RESTRICTED, PolicyName.SINGLE_NUMA_NODE])
@pytest.mark.parametrize("scope", Scope)
@pytest.mark.parametrize("init", [0, 1])
@pytest.mark.parametrize(("cpu", "isolated"), [(4, 0), (6, 2), (8, 4)])
def test_a_strict_policy_takes_the_fewest_isolated_cpus_that_avoid_a_rejection(
    cpu, isolated, init, scope, policy
):
    """``pack`` and the lowest id would both take NUMA node 0."""
    machine, job = node(policy=policy, scope=scope), app("a", cpu, {GPU: 1}, init=init)
    planned = reserve(machine, EMPTY, job, job.in_order[0].name, devices=gpus(), held={}, at_seconds=0)
    cpus = planned.ledger.of("a", "main").cpus
    assert (planned.refusal, len(cpus), len(cpus & ISOLATED)) == ("", cpu, isolated)
    assert cpus <= set(range(8, 16))


def test_a_pod_that_cannot_be_rejected_gets_no_isolated_cpus_for_its_alignment():
    machine = node(policy=PolicyName.SINGLE_NUMA_NODE)
    cpus = assign(machine, EMPTY, app("a", 6), "main", devices={}, held={})[0].of("a", "main").cpus
    assert (len(cpus), cpus & ISOLATED) == (6, set())


def test_the_devices_do_not_follow_cpus_that_the_pod_will_not_get():
    assert free_cpus(node(), EMPTY, app("a", 4, {GPU: 1})) == {0: 3, 1: 4}
    assert free_cpus(node(), EMPTY, app("a", 4, PAGES | {GPU: 1})) == {0: 7, 1: 8}


def test_a_poller_stands_for_its_pod_beside_an_equal_sidecar():
    sidecar = replace(container("proxy", cpu=2), kind=ContainerKind.SIDECAR)
    poller = replace(app("a", 2, PAGES | {GPU: 1}), init_containers=(sidecar,))
    assert free_cpus(node(), EMPTY, poller) == {0: 7, 1: 8}


def test_isolated_cpus_fill_up_a_request_for_which_the_others_are_too_few():
    _, cpus = started(node(), app("a", 4), app("b", 4), app("c", 4))
    assert [(len(one), len(one & ISOLATED)) for one in cpus] == [(4, 0), (4, 1), (4, 4)]


def test_a_growing_database_stays_off_them():
    machine, grown = node(), app("a", 6)
    ledger, _ = started(machine, app("a", 2))
    cpus = resize(machine, ledger, grown, grown.containers[0]).ledger.of("a", "main").cpus
    assert (len(cpus), cpus & ISOLATED) == (6, set())


def test_so_does_a_database_whose_plan_has_timed_out():
    assert assign_cpus(node(), EMPTY, app("a", 4), "main", mask=0b10).of("a", "main").cpus == {8, 9, 10, 11}


@pytest.mark.parametrize(("more", "expected"), [(PAGES | {GPU: 1}, {6, 7}), ({GPU: 1}, {8, 9})])
def test_a_partly_isolated_core_is_no_first_choice(more, expected):
    machine = node(frozenset({3, 5, 6, 7}), cpu_options={"full-pcpus-only": "true"})
    assert started(machine, app("a", 2, more))[1] == [expected]


def test_the_cores_of_an_init_container_count_for_full_pcpus_only():
    machine = node(frozenset(), cpu_options={"full-pcpus-only": "true"})
    assert started(machine, app("a", 14, init=2))[1] == [set(range(2, 16))]


@pytest.mark.parametrize("policy", [PolicyName.RESTRICTED, PolicyName.SINGLE_NUMA_NODE])
def test_a_sidecar_does_not_follow_the_isolated_cpus_of_an_init_container(policy):
    machine, poller = node(frozenset(range(2, 8)), policy=policy), app("a", 4, PAGES | {GPU: 1})
    init = replace(container("init", cpu=2, gpu=1), kind=ContainerKind.INIT)
    sidecar = replace(container("proxy", cpu=2), kind=ContainerKind.SIDECAR)
    poller = replace(poller, init_containers=(init, sidecar))
    ledger = reserve(machine, EMPTY, poller, "init", devices=gpus(nodes=1), held={}, at_seconds=0).ledger
    assert ledger.of("a", "main").cpus < set(range(8))
    assert ledger.of("a", "proxy").cpus == {8, 9}
