"""The daemon denies the replacements of a pod that it allowed in doubt, and that the kubelet rejected."""

import os
import socket
import time

from cluster_site import env_of, known
from daemon_site import until
from gated_site import bound, box, ended, gated, spec
from numaplace.core.model.names import MARKER
from numaplace.core.steering.precedent import PRECEDENT_SECONDS
from steering_site import gpu_site, quiet
from turn_requests import manifest, turn


def replica(name):
    """Three of these leave one of the seven CPUs of NUMA node 0, or none if an init container has kept it."""
    return spec(name, box(cpus=2, devices={MARKER: 1}), init=(box("prepare", devices={}),))


async def bound_and_admitted(site, api, served, pod):
    assert (await turn(served, pod))["verdict"] == "allow"
    return await admitted(site, api, served, pod)


async def admitted(site, api, served, pod):
    document = manifest(pod) | bound(manifest(pod))
    api.put(document)
    await known(served, pod.name)
    admission = await site.kubelet.admit(pod)
    if not admission.admitted:
        api.put(document | {"status": {"phase": "Failed", "reason": admission.reason}})
        await until(lambda: not served.knows(pod.name))
    return admission.admitted


async def test_one_replica_is_rejected_and_its_replacements_are_denied_for_a_while(root, api):
    site = gpu_site(root)
    async with gated(site, marker=True, env=env_of(site, api)) as served:
        results = [await bound_and_admitted(site, api, served, replica(name)) for name in "abcd"]
        assert results == [True, True, True, False]
        await ended(served, "gone")
        for name in "ef":
            response = await turn(served, replica(name))
            assert (response["verdict"], response["reason"]) == ("reject", "TopologyAffinityError")
            assert "1 on NUMA 0" in response["cause"]
        assert (await turn(served, replica("g"), check=True))["verdict"] == "reject"
        served.clock.skip(PRECEDENT_SECONDS)
        await quiet(served)
        assert (await turn(served, replica("e")))["verdict"] == "allow"
        assert served.steerer.suspension.trips == 0


async def test_on_a_slow_node_no_replacement_passes_unchecked(root, api):
    """Two replicas pass as busy behind a pod that is not bound yet. The first rejection ends that."""
    site = gpu_site(root)
    async with gated(site, marker=True, env=env_of(site, api)) as served:
        for name in "abc":
            assert await bound_and_admitted(site, api, served, replica(name))
        await ended(served, "admitted", 3)
        assert (await turn(served, spec("slow", box(cpus=4))))["verdict"] == "allow"
        for name in "de":
            assert (await turn(served, replica(name), waitSeconds=0.01))["verdict"] == "busy"
        assert not await admitted(site, api, served, replica("d"))
        assert (await turn(served, replica("f"), waitSeconds=6))["verdict"] == "reject"
        assert served.steerer.turns.is_unaffected(("default", "f"))


async def fill_until_rejected(site, api, served):
    results = [await bound_and_admitted(site, api, served, replica(name)) for name in "abcd"]
    assert results == [True, True, True, False]
    await ended(served, "gone")
    assert (await turn(served, replica("e")))["verdict"] == "reject"


async def test_a_change_ends_the_precedent_even_if_it_is_undone(root, api):
    site = gpu_site(root)
    async with gated(site, marker=True, env=env_of(site, api)) as served:
        await fill_until_rejected(site, api, served)
        assert (await site.kubelet.admit(spec("visitor", box(cpus=4, devices={})))).admitted
        await served.listed(2)
        await site.kubelet.remove(("default", "visitor"))
        await served.listed(2)
        assert (await turn(served, replica("e"), check=True))["verdict"] == "allow"


async def test_a_plugin_that_has_restarted_unnoticed_ends_the_precedent(root, api):
    site = gpu_site(root)
    async with gated(site, marker=True, env=env_of(site, api)) as served:
        await fill_until_rejected(site, api, served)
        with socket.socket(socket.AF_UNIX) as plugin:
            plugin.bind(str(path := site.kubelet.device_plugins_dir / "vendor.sock"))
            # A socket's age follows the real clock. This one's stays 0, however long the test is paused.
            os.utime(path, (0, time.time() + 3600))
            assert (await turn(served, replica("e")))["verdict"] == "allow"
