"""Containers that PodResources lists with reserved CPUs, as StarlingX's kubelet does."""

import pytest
from numaplace.core.model.observation import Observation
from numaplace.core.model.podresources import Allocatable, ContainerUse, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.node_state import NodeState

TOPOLOGY = NumaTopology((0, 1), {0: frozenset(range(8)), 1: frozenset(range(8, 16))})
STATIC = Allocatable(cpus=frozenset(range(16)) - {0, 1, 8})


def pod(name, *cpus, of_pod=()):
    containers = (ContainerUse(f"c{number}", cpus=frozenset(own)) for number, own in enumerate(cpus))
    return PodUse("default", name, tuple(containers), frozenset(of_pod))


def observed(*pods, allocatable=STATIC, state=None):
    return (state or NodeState(TOPOLOGY)).observed(Observation(pods, allocatable, 0.0))


def test_only_containers_whose_cpus_are_all_reserved_lose_them():
    state = observed(pod("dns", {0, 1}, {0, 1}, of_pod={0, 1}), pod("du", {8}, {2, 3}, of_pod={2, 3, 8}))
    assert state.snapshot().pods == (pod("dns", (), ()), pod("du", (), {2, 3}, of_pod={2, 3}))
    assert not state.snapshot().reserved_in_use


@pytest.mark.parametrize(
    ("cpus", "allocatable"),
    [({1, 2}, STATIC), ({99}, STATIC), ({0, 99}, STATIC), ({0, 1}, Allocatable())],
    ids=["reserved and allocatable", "missing", "reserved and missing", "no static CPU manager"],
)
def test_cpus_that_contradict_the_configuration_stay(cpus, allocatable):
    assert observed(pod("odd", cpus), allocatable=allocatable).snapshot().pods == (pod("odd", cpus),)


def test_an_unchanged_pod_is_no_change():
    platform = pod("dns", {0, 1})
    first = observed(platform)
    second = observed(platform, state=first)
    assert second.version == first.version
    assert second.observation.pods[0] is first.observation.pods[0]
