"""``doctor`` can gate a pipeline: after months of ordinary trouble it is silent, unless a fault lasts."""

import pytest
from daemon_site import GPU, SOURCES, until
from described_node import described_node
from nri_site import Node
from numaplace.demo.emulator import Faults
from numaplace.metrics.incidents import HOUR_SECONDS, RECOVERED, REPEATED
from personas import NVIDIA

DAY_SECONDS = 24 * HOUR_SECONDS
FALLBACKS = "daemon fallbacks-used"
WRITES = {"config": {"variables": True, "cluster": {"fitLabels": True, "nodeResourceTopology": True}}}
OWN_GPUS = {"plugins": {GPU: None}, "config": {"resources": [{"name": GPU, **SOURCES[GPU]}]}}
STEERED = {"kubelet": {"topologyManagerPolicy": "single-numa-node"}}
PINNED = {"config": {"nri": {"mode": "follow"}}}
SLOW = Faults(errors={"List": "DEADLINE_EXCEEDED"})
THROTTLED = Faults(errors={"List": "RESOURCE_EXHAUSTED"})


async def advice(node):
    """Return each finding that asks for something, once the daemon has a fresh List."""
    await node.served.listed(2)
    findings = (await node.document("doctor"))["findings"]
    return {
        f"{one['check']} {one['code']}": one["detail"]
        for one in findings
        if one["level"] in ("warning", "problem") or (one["level"] == "ok" and one["advice"])
    }


async def pass_by_the_gate(node, name, faults):
    """Run a short pod that the gate has not announced, while PodResources has these faults."""
    node.kubelet.faults = faults
    await node.admit_unseen(name, {GPU: 2})
    node.kubelet.faults = Faults()
    await node.kubelet.remove(("default", name))
    await node.served.listed(2)


async def a_bad_day(node):
    for _ in range(3):
        await node.create("job", {GPU: 2})
        await node.fail("job")
    await node.kubelet.restart()
    await node.settle()
    if plugin := node.plugins.get(GPU):
        front = await node.attached(GPU)
        await plugin.kill()
        await until(lambda: not node.endpoints(GPU), "the kubelet to lose the plugin")
        node.plugins[GPU] = await node.vendor(NVIDIA, plugin.service.devices)
        await node.attached(GPU, but=front)
    # These come last, so that no healthy pod shows that they are over.
    for number, faults in enumerate((SLOW, THROTTLED, SLOW, THROTTLED)):
        await pass_by_the_gate(node, f"unlucky-{number}", faults)


@pytest.mark.parametrize(
    ("patches", "warnings"),
    [
        pytest.param([], {FALLBACKS}, id="recommended"),
        pytest.param([{"version": "v1.34.3"}], {FALLBACKS}, id="older kubelet"),
        pytest.param([OWN_GPUS, STEERED], {FALLBACKS, "steering unannounced-pods"}, id="steered"),
    ],
)
async def test_nothing_is_left_of_months_of_ordinary_trouble(root, patches, warnings):
    async with described_node(root, WRITES, *patches) as node:
        assert await advice(node) == {}
        for month in range(3):
            if month == 1:
                await node.upgrade()
            node.served.clock.skip(30 * DAY_SECONDS)
            await node.settle()
            await a_bad_day(node)
            assert (await advice(node)).keys() >= warnings
            node.served.clock.skip(HOUR_SECONDS)
            await node.settle()
            assert await advice(node) == {}


async def test_a_new_fault_shows_at_once_after_many_pods_and_healthy_ones_end_it(root):
    async with described_node(root, OWN_GPUS) as node:
        for _ in range(10_000):
            node.served.metrics.decided(
                GPU, strategy="none", outcome="one-node", score_decided=False, duration_seconds=0.001
            )
        for number in range(REPEATED):
            assert FALLBACKS not in await advice(node)
            await pass_by_the_gate(node, f"slow-{number}", SLOW)
        assert (await advice(node))[FALLBACKS].endswith(f"{GPU} stale: {REPEATED}")
        for number in range(RECOVERED):
            await node.admit_unseen(f"healthy-{number}", {GPU: 1})
            await node.kubelet.remove(("default", f"healthy-{number}"))
        assert FALLBACKS not in await advice(node)


async def test_a_lasting_fault_shows_between_the_rare_pods_of_a_quiet_node(root):
    async with described_node(root, OWN_GPUS) as node:
        for number in range(REPEATED):
            await pass_by_the_gate(node, f"slow-{number}", SLOW)
            node.served.clock.skip(2 * DAY_SECONDS)
        assert FALLBACKS in await advice(node)
        await node.create("healthy", {GPU: 1})
        assert await advice(node) == {}


async def test_another_plugins_cpuset_is_reported_for_a_week(root):
    async with described_node(root, OWN_GPUS, PINNED) as node:
        await Node(node.site, node.runtime).run("train", {GPU: 1}, cores=1, cpus="2-5")
        node.served.clock.skip(6 * DAY_SECONDS)
        assert await advice(node) == {
            "nri cpuset-conflict": "they had a cpuset already when numaplace was called"
        }
        node.served.clock.skip(2 * DAY_SECONDS)
        assert await advice(node) == {}


async def test_a_plugins_failed_choice_is_reported_for_an_hour_if_no_pod_follows(root):
    async with described_node(root, {"plugins": {GPU: {"ids": "shares"}}}) as node:
        plugin = node.plugins[GPU].service
        plugin.lose(plugin.devices[0].id)
        await node.create("train", {GPU: 2})
        assert "relay plugin-fault" in await advice(node)
        node.served.clock.skip(HOUR_SECONDS)
        assert await advice(node) == {}
