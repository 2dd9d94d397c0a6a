"""The daemon says why a pod with its only data in an emptyDir has no marker, and how it can get one."""

import json

from cluster_site import env_of
from daemon_site import until
from gated_site import bound, box, ended, gated, spec
from numaplace.core.model.marker import INJECT_LABEL, SPARED
from numaplace.core.model.names import MARKER
from numaplace.core.model.prices import DELETION_PRICE
from pod_volumes import CLAIM, DATA
from steering_site import gpu_site
from turn_requests import manifest, turn


async def test_the_event_and_the_endpoints_name_the_data(root, api):
    site, pods = gpu_site(root), {"first": [], "cache": [DATA], "database": [DATA, CLAIM]}
    async with gated(site, marker=True, env=env_of(site, api)) as served:
        for number, (name, volumes) in enumerate(pods.items(), 1):
            pod = spec(name, box(cpus=2, devices={} if volumes else {MARKER: 1}))
            assert (await turn(served, pod))["verdict"] == "allow"
            document = manifest(pod)
            document["metadata"]["ownerReferences"] = [{"kind": "StatefulSet", "controller": True}]
            document["spec"]["volumes"] = volumes
            api.put(document | bound(document))
            await until(lambda name=name: served.knows(name))
            assert (await site.kubelet.admit(pod)).admitted
            await ended(served, "admitted", number)

        def told():
            events = (one for one in list(api.events.values()) if one["reason"] == "NUMANotSteered")
            return {one["involvedObject"]["name"]: one["message"] for one in events}

        await until(lambda: len(told()) == 2)
        cache, database = told()["cache"], told()["database"]
        assert all(one in cache for one in (f"{MARKER}: 1", SPARED, DELETION_PRICE, "[nothing-steerable]"))
        assert f"{INJECT_LABEL}=true" in database
        assert not any(one in database for one in (SPARED, DELETION_PRICE))

        groups = json.loads((await served.page("/steering"))[1])["gate"]["unsteered"]
        remedies = {
            tuple(one["pods"]): (SPARED in one["remedy"], INJECT_LABEL in one["remedy"]) for one in groups
        }
        assert remedies == {("default/cache",): (True, False), ("default/database",): (False, True)}
        state = json.loads((await served.page("/state"))[1])
        assert state["optedOut"] == [["default", "cache"]]
        assert ["default", "cache"] not in state["comingBack"]
