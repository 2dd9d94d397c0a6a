"""Init containers, which List does not show, under steering: what they hold goes on to the next container."""

from unittest.mock import AsyncMock

import pytest
from cluster_site import env_of, known
from daemon_site import GPU, VF, http_anywhere, until
from gated_site import TIMES, bind, bound, box, ended, gate_settings, gated, gated_daemon, in_turn, spec
from numaplace.core.managers.admission import Scope
from numaplace.core.state.ledger import GRANT_GRACE_SECONDS
from numaplace.core.topology_manager.options import PolicyName
from numaplace.demo.emulator import NO_FAULTS, ContainerSpec, Faults, PodSpec
from steering_site import GIB, gpu_site, home, placed, quiet_lists, reasons, steering_site, write_checkpoint
from turn_requests import manifest, turn


def container(name, devices, *, cpus=2, gib=2):
    return ContainerSpec(name, devices, cpus=cpus, memory_bytes=gib * GIB)


@pytest.mark.parametrize("policy", [PolicyName.SINGLE_NUMA_NODE, PolicyName.RESTRICTED])
@pytest.mark.parametrize("scope", list(Scope))
async def test_an_init_container_with_fewer_devices_than_its_app(root, policy, scope):
    """The app's container has to take the init container's device, and more beside it."""
    site = gpu_site(root, policy=policy, scope=scope)
    async with gated(site) as served:
        for number in range(3):
            of = spec(f"p{number}", container("main", {GPU: 2}), init=(container("init", {GPU: 1}),))
            assert await bind(site, served, of) == [number % 2] * 2


async def test_an_app_that_asks_for_another_resource_beside_its_init_containers(root):
    """Its GPU has to be where the init container's VFs are: they are handed on."""
    site = steering_site(root)
    async with gated(site) as served:
        await in_turn(site, served, "first", {VF: 1, GPU: 1}, cpus=1, gib=1)
        for number in range(2):
            of = spec(f"p{number}", box(devices={VF: 1, GPU: 1}), init=(box("init", devices={VF: 2}),))
            await turn(served, of)
            made = await site.kubelet.admit(of)
            assert made.admitted, made.reason
            assert len(home(site, made)) == 1


async def kept_by_an_init_container(site, *, faults=NO_FAULTS):
    """Admit a pod whose init container has three GPUs of NUMA node 1, of which its app takes over none."""
    await placed(site, "big", {GPU: 4}, cpus=1, gib=1)
    app, init = container("main", {}, cpus=0, gib=0), container("init", {GPU: 3}, cpus=0, gib=0)
    site.kubelet.faults = faults
    made = await site.kubelet.admit(PodSpec("default", "i", (app,), (init,)))
    site.kubelet.faults = NO_FAULTS
    held = made.containers["init"][GPU]
    assert {site.truth[one] for one in held} == {1}
    await site.kubelet.remove(("default", "big"))
    write_checkpoint(site, *held)


async def five_more(site, served):
    """NUMA node 1 looks empty, but has one free GPU. The kubelet would reject a second pod steered there."""
    made = [await in_turn(site, served, f"p{number}", {GPU: 1}, cpus=1, gib=1) for number in range(5)]
    assert sorted(min(home(site, one)) for one in made) == [0, 0, 0, 0, 1]


async def test_devices_that_init_containers_keep_are_not_free_after_a_daemon_restart(root):
    site = gpu_site(root)
    async with site.kubelet:
        async with gated_daemon(site, steering={"mode": "off"}):
            await kept_by_an_init_container(site)
        async with site.serving(times=TIMES, **gate_settings(site, http=http_anywhere())) as served:
            await served.listed(2)
            served.clock.skip(TIMES.restart_seconds)
            await served.listed(2)
            await five_more(site, served)
            await ended(served, "admitted", 5)
            await quiet_lists(served)
            (refusal,) = served.steering_status.decision.refusals
            assert (
                refusal.what
                == f"the kubelet may hold 3 {GPU} for a container that PodResources does not show"
            )
            for name in ("i", "p0", "p1", "p4"):
                await site.kubelet.remove(("default", name))
            write_checkpoint(site)
            await until(lambda: reasons(served) == {"gate-in-use"})
            assert home(site, await in_turn(site, served, "next", {GPU: 1})) == {1}


@pytest.mark.parametrize("is_ever_at_rest", [True, False])
async def test_devices_that_init_containers_keep_are_not_free_when_their_grant_is_forgotten(
    root, is_ever_at_rest
):
    site = gpu_site(root)
    async with gated(site) as served:
        if not is_ever_at_rest:
            served.steerer.review = AsyncMock()
        # Without a List it is not known whose the grant is.
        await kept_by_an_init_container(site, faults=Faults(errors={"List": "UNAVAILABLE"}))
        served.clock.skip(GRANT_GRACE_SECONDS)
        await quiet_lists(served)
        await five_more(site, served)


@pytest.mark.parametrize("source", ["API server", "Pods API"])
async def test_an_init_container_that_takes_cpus_before_its_app_asks_for_devices(root, api, source):
    """The app has to be where these CPUs are, so steering it elsewhere would get it rejected."""
    site = gpu_site(root)
    site.pods_api = source == "Pods API"
    async with gated(site, **({} if site.pods_api else {"env": env_of(site, api)})) as served:
        responses = []
        for number in range(4):
            of = spec(f"p{number}", init=(box("init", devices={}),))
            responses.append(await turn(served, of))
            if not site.pods_api:
                api.put(manifest(of) | bound(manifest(of)))
                await known(served, of.name)
            made = await site.kubelet.admit(of)
            assert made.admitted, made.reason
        assert [one["reason"] for one in responses[1:]] == ["placed-by-init-container"] * 3
        assert not served.count("numaplace_steering_lists_total")
