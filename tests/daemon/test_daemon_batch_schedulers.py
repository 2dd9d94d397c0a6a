"""The daemon reports the batch schedulers of its pods, so that ``assess`` can point to their settings."""

import json

import servers
from cluster_site import known
from daemon_site import GPU, pod
from gated_site import bound
from personas import NVIDIA
from turn_requests import manifest
from vendor_server import OBSERVE, vendor_server

RECIPE = "scheduler.md#batch-schedulers"


async def start_pod(server, name, devices, *, scheduler="default-scheduler", labels=None):
    admission = await server.site.admit(name, devices)
    document = manifest(pod(name, devices))
    document["metadata"] |= {"uid": admission.uid, "labels": labels or {}}
    document["spec"]["schedulerName"] = scheduler
    server.api.put(document | bound(document))
    await known(server.relay.served, name)
    await server.relay.served.listed(2)


async def test_assess_points_to_the_recipe_for_the_schedulers_of_pods_with_devices(root, api):
    async with vendor_server(root, api, servers.XE9680) as server:
        await server.vendor(NVIDIA, server.gpus)
        async with server.serving(**OBSERVE) as served:
            await server.sees(resources=1)
            await start_pod(server, "ordinary", {GPU: 1})
            await start_pod(server, "without-devices", {}, scheduler="kai-scheduler")
            assert RECIPE not in await server.text("assess")

            await start_pod(server, "gang", {GPU: 1}, scheduler="volcano")
            await start_pod(server, "queued", {GPU: 1}, labels={"kueue.x-k8s.io/queue-name": "team"})
            _, state = await served.page("/state")
            assert json.loads(state)["batchSchedulers"] == ["Kueue", "Volcano"]
            assert RECIPE in await server.text("assess")
