"""A daemon's replacement is bound only once the controller has deleted the pod that the kubelet refused."""

import pytest
from adapters.apiserver.cluster_tools import pod_json
from gate_site import REJECT, gate_site
from waiting import until

CAUSE = "Pod was rejected: The node had condition: [DiskPressure]."


def refuse(site, name="np-aaaaa", **metadata):
    pod = pod_json(name, node="n1", phase="Failed")
    pod["metadata"] |= {"namespace": "numaplace", "labels": {"app": "daemon"}, **metadata}
    pod["status"] |= {"reason": "Evicted", "message": f"{CAUSE} "}
    site.api.put(pod)


async def until_held(site, is_held):
    async def reached():
        return bool(await site.bind("np-bbbbb", namespace="numaplace")) == is_held

    await until(reached)


@pytest.mark.parametrize("is_listed_again", [False, True])
async def test_the_replacement_waits_until_the_failed_pod_is_deleted(tmp_path, is_listed_again):
    async with gate_site(tmp_path) as site:

        def change(action):
            # Under the server's lock, the watch cannot send the change before the history is gone.
            with site.api.changed:
                action()
                if is_listed_again:
                    site.api.forget_history()

        change(lambda: refuse(site))
        await until_held(site, True)
        assert (await site.bind("np-bbbbb", namespace="numaplace")).endswith(f"is deleted: {CAUSE}")
        change(lambda: site.api.delete("numaplace", "np-aaaaa"))
        await until_held(site, False)


async def test_other_nodes_and_other_pods_of_the_namespace_do_not_wait(tmp_path):
    async with gate_site(tmp_path, nodes=("n1", "n2")) as site:
        site.daemons["n1"].response = REJECT
        site.pod("users", metadata={"namespace": "numaplace"})
        refuse(site)
        await until_held(site, True)
        others = [("np-bbbbb", "n2"), ("np-gpus-bbbbb", "n1"), ("np-gate-7d9f-bbbbb", "n1"), ("users", "n1")]
        assert [await site.bind(*one, namespace="numaplace") for one in others] == [""] * 4
        assert not site.daemons["n1"].turns


async def test_a_failed_pod_that_a_finalizer_keeps_holds_back_nothing(tmp_path):
    async with gate_site(tmp_path) as site:
        refuse(site)
        await until_held(site, True)
        refuse(site, deletionTimestamp="2027-01-01T00:00:00Z")
        await until_held(site, False)
