"""A drained node's kubelet restarts, and the node is uncordoned at once."""

import asyncio

from cluster_site import env_of, known
from daemon_site import GPU, pod, until
from gated_site import bound, gated, spec
from steering_site import gpu_site, write_checkpoint
from turn_requests import manifest, turn


async def test_a_binding_waits_until_the_kubelet_has_its_remaining_pods_again(root, api):
    """Until then, the evicted pods' entries in the checkpoint could be those of the remaining pods."""
    site, agent = gpu_site(root), pod("agent")
    async with gated(site, env=env_of(site, api)) as served:
        api.put(manifest(agent) | bound(manifest(agent)))
        await known(served, "agent")
        write_checkpoint(site, min(site.kubelet.allocatable(GPU)))
        served.steerer.kubelet_lost()
        await until(lambda: "does not yet show" in str(served.steerer.status.decision))

        assert served.steerer.suspension.is_about_to_end(served.steerer.settings)
        response = asyncio.create_task(turn(served, spec("new")))
        # The agent has no devices, so its admission calls no plugin.
        assert (await site.kubelet.admit(agent)).admitted
        assert (await response)["numaNodes"] == [0]
