"""Following the advice of ``report`` or of the Event ``NUMASplit`` aligns the new pod."""

import json
import platform

import pytest
from daemon_site import GPU
from described_node import described_node
from numaplace.api.turn import WAIT_LABEL

NEURON = "aws.amazon.com/neuron"
BEST_EFFORT = {"kubelet": {"topologyManagerPolicy": "best-effort"}}


def with_gpus(**amounts):
    return {"pods": {name: {GPU: amount} for name, amount in amounts.items()}}


async def assert_aligned(node, limits):
    await node.create("new", limits)
    assert (await node.document("report"))["containers"] == []


async def test_explain_says_that_a_running_pod_is_split(root):
    async with described_node(root, with_gpus(a=3, b=3, old=2)) as node:
        for name in ("a", "old"):
            running = {"containers": [{"name": "main"}], "nodeName": platform.node()}
            pod = {"kind": "Pod", "metadata": {"name": name}, "spec": running, "status": {"phase": "Running"}}
            (root / "pod.json").write_text(json.dumps({"apiVersion": "v1", **pod}))
            text = await node.text("explain", "-f", str(root / "pod.json"))
            assert ("It is split; kubectl numaplace report" in text) == (name == "old")


async def test_evicting_the_listed_pods_makes_room(root):
    async with described_node(root, with_gpus(a=3, b=3, old=2)) as node:
        event = await node.split_event("old")
        assert WAIT_LABEL in event
        assert "report lists the pods to evict" in event
        [row] = (await node.document("report"))["containers"]
        for name in ("old", *(one["name"] for one in row["leaving"])):
            await node.delete(name)
        await assert_aligned(node, {GPU: 2})


async def test_a_replacement_that_waits_gets_the_old_pods_devices(root):
    async with described_node(root, with_gpus(a=2, filler=2, b=2)) as node:
        await node.delete("filler")
        await node.create("old", {GPU: 4})
        for name in "ab":
            await node.delete(name)
        assert "numaplace.io/wait-for-alignment" in await node.text("report")
        assert await node.would_wait("new", {GPU: 4})
        await node.delete("old")
        assert not await node.would_wait("new", {GPU: 4})
        await assert_aligned(node, {GPU: 4})


async def test_an_aligning_policy_brings_the_kubelets_cpus_to_the_gpus(root):
    static_cpus = {"kubelet": {"cpuManagerPolicy": "static", "reservedSystemCPUs": "0"}}
    limits = {GPU: 1, "cpu": 2}
    async with described_node(root, static_cpus, with_gpus(a=4)) as node:
        await node.create("old", limits)
        event, report = await node.split_event("old"), " ".join((await node.text("report")).split())
    # Only report knows whether a policy would stall this kubelet.
    assert "follow the advice of kubectl numaplace report" in event
    assert "policy" not in event
    assert "topologyManagerPolicy: best-effort" in report
    assert "nri.mode" not in event + report
    async with described_node(root, static_cpus, with_gpus(a=4), BEST_EFFORT) as node:
        await assert_aligned(node, limits)


@pytest.mark.parametrize("resources", [[], [{"name": NEURON, "relay": {"socket": "neuron.sock"}}]])
async def test_an_aligning_policy_helps_where_numaplace_cannot_attach(root, resources):
    unattached = {
        "version": "v1.34.3",
        "plugins": {GPU: None, NEURON: {"socket": "neuron.sock", "ids": "opaque"}},
        "config": {"resources": resources},
    }
    async with described_node(root, unattached) as node:
        await node.create("old", {NEURON: 4})
        assert "follow the advice of kubectl numaplace doctor" in await node.split_event("old")
        assert "best-effort" in (await node.warnings())["relay not-attached"]["advice"]
        assessment = " ".join((await node.text("assess")).split())
    assert "An aligning Topology Manager policy works" in assessment
    async with described_node(root, unattached, BEST_EFFORT) as node:
        await assert_aligned(node, {NEURON: 4})
