"""Devices where the memory and hugepages of their container can be.

Under policy ``none`` the request is known from the API server; e2e tells a real kubelet the same story. Under
the others the gate announces it, and steering follows the memory.
"""

from collections.abc import AsyncIterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from cluster_site import connected, created, known
from daemon_site import MACHINE, VF, Served, Site, build_site, pod
from doubles.apiserver import FakeApiServer
from gated_site import ended, gated, in_turn
from numaplace.core.model.names import MEMORY, ResourceName, is_memory
from numaplace.core.model.quantity import parse_quantity
from numaplace.core.topology_manager.options import PolicyName
from numaplace.demo.emulator import AdmissionResult, ContainerSpec
from steering_site import GIB, home, placed, steering_site
from yaml_text import read_yaml

PAGES = ResourceName("hugepages-2Mi")
STORY = read_yaml((Path(__file__).parents[1] / "cases/daemon/known_memory.yaml").read_text())


@pytest.fixture
async def bare(root: Path) -> AsyncIterator[Site]:
    machine = replace(
        MACHINE,
        static_cpus=False,
        memory_bytes={0: 30 * GIB, 1: 32 * GIB},
        hugepages_bytes={PAGES: {0: 8 * GIB, 1: 8 * GIB}},
    )
    site = build_site(root, machine=machine)
    async with site.kubelet:
        yield site


async def admitted(site: Site, name: str, limits: Mapping[str, Any]) -> AdmissionResult:
    amounts = {ResourceName(key): int(parse_quantity(str(amount))) for key, amount in limits.items()}
    container = ContainerSpec(
        "main",
        devices={key: amount for key, amount in amounts.items() if not is_memory(key)},
        memory_bytes=amounts.pop(MEMORY),
        hugepages_bytes={key: amount for key, amount in amounts.items() if is_memory(key)},
    )
    admission = await site.kubelet.admit(pod(name, containers=(container,)))
    assert admission.admitted, admission.message
    return admission


def lacking_of(served: Served, name: str) -> dict[str, int]:
    """What made the decision for a pod's first devices."""
    lines = [line for line in served.log.events("decision") if line["pod"] == f"default/{name}"]
    return dict(lines[0]["rest"])


async def test_devices_are_where_the_memory_can_be(bare: Site, api: FakeApiServer) -> None:
    async with connected(bare, api, strategy="most-allocated") as served:
        for step in STORY:
            name = step["id"]
            created(api, name, {**step["limits"], "cpu": "100m"})
            await known(served, name)
            admission = await admitted(bare, name, step["limits"])
            assert {node for one in admission.memory["main"] for node in one.nodes} == {step["memory"]}, name
            assert bare.nodes_of(admission) == ({step["devices"]} if "devices" in step else set()), name
            if "devices" in step:
                expected = {key: int(parse_quantity(one)) for key, one in step.get("lacking", {}).items()}
                assert lacking_of(served, name) == expected, name
    assert served.log.troubles == []


async def test_a_request_that_is_not_known_is_not_followed(bare: Site) -> None:
    async with bare.serving(strategy="most-allocated"):
        for step in STORY:
            admission = await admitted(bare, step["id"], step["limits"])
            if "lacking" in step:
                assert bare.nodes_of(admission) == {0}, step["id"]


@pytest.mark.parametrize("policy", [PolicyName.BEST_EFFORT, PolicyName.SINGLE_NUMA_NODE])
async def test_steering_follows_the_memory(root: Path, policy: PolicyName) -> None:
    """NUMA 1 has all of its VFs; it is wanted as soon as there is memory, and not before."""
    site = steering_site(root, policy=policy)
    async with gated(site, weights="cpu=0,memory=0") as served:
        for node in (0, 1):
            assert home(site, await placed(site, f"fills-{node}", {}, cpus=1, gib=29)) == {node}
        await site.kubelet.remove(("default", "fills-0"))
        for name in ("first", "second"):
            assert home(site, await in_turn(site, served, name, {VF: 1}, gib=4)) == {0}
        await ended(served, "admitted", 2)
        assert not served.count("numaplace_steering_lists_total")
        await site.kubelet.remove(("default", "fills-1"))
        assert home(site, await in_turn(site, served, "third", {VF: 1}, gib=4)) == {1}
    assert served.log.troubles == []
