"""Remedies for the findings of ``doctor`` that report the daemon's history.

A restart alone removes such a finding, so each test repeats the fault on the node that has the remedy.
"""

from dataclasses import replace

import pytest
from daemon_site import GPU, SOURCES
from described_node import assert_remedied, described_node
from nri_site import Node
from numaplace.demo.emulator import Faults
from numaplace.doctor.checks.relay import REPEATED_BYPASSES
from numaplace.metrics.incidents import REPEATED
from personas import NVIDIA
from waiting import until

OWN_GPUS = {"plugins": {GPU: None}, "config": {"resources": [{"name": GPU, **SOURCES[GPU]}]}}
REDIRECTED = {"plugins": {GPU: {"redirected": True}}}
ACCEPTED = {"config": {"relay": {"accept": ["nvidia.com/*"]}}}
NAMED = {"config": {"resources": [{"name": GPU, "relay": {}}]}}

SMALL, LARGE = {GPU: 1, "cpu": 1}, {GPU: 1, "cpu": 5}
# The strategy prefers NUMA node 1 for its GPUs, but only NUMA node 0 has the CPUs for LARGE.
UNEVEN = {
    "kubelet": {
        "topologyManagerPolicy": "single-numa-node",
        "cpuManagerPolicy": "static",
        "reservedSystemCPUs": "0",
    },
    "config": {"strategy": "least-allocated", "weights": "cpu=0,memory=0"},
    "pods": {"first": {GPU: 3, "cpu": 1}, "second": {GPU: 1, "cpu": 4}},
}


async def test_a_longer_deadline_outlasts_a_slow_kubelet(root):
    async def after_slow_admissions(deadline):
        async with described_node(root, OWN_GPUS, {"config": {"deadline": deadline}}) as node:
            node.kubelet.faults = Faults(delays_seconds={"List": 1.0})
            for number in range(REPEATED):
                await node.site.admit(f"slow-{number}", {GPU: 1})
            node.kubelet.faults = Faults()
            return await node.warnings()

    before, after = await after_slow_admissions("100ms"), await after_slow_admissions("10s")
    assert_remedied("daemon fallbacks-used", "raise deadline", before=before, after=after)


async def test_only_one_component_sets_cpusets(root):
    async def after_a_container(mode, **set_by_another_plugin):
        async with described_node(root, OWN_GPUS, {"config": {"nri": {"mode": mode}}}) as node:
            await Node(node.site, node.runtime).run("train", {GPU: 1}, cores=1, **set_by_another_plugin)
            return await node.warnings()

    finding, before = "nri cpuset-conflict", await after_a_container("follow", cpus="2-5")
    alone = await after_a_container("follow")
    assert_remedied(finding, "remove it and restart the daemon", before=before, after=alone)
    assert_remedied(finding, "nri.mode: off", before=before, after=await after_a_container("off", cpus="2-5"))


async def test_a_redirected_plugin_cannot_bypass_numaplace(root):
    async def admit_after_a_third_endpoint(node, name):
        """When an endpoint leaves, the emulated kubelet turns to the oldest remaining one."""
        third = await node.vendor(replace(NVIDIA, socket="third.sock"), node.plugins[GPU].service.devices)
        await third.kill()
        await until(lambda: third.endpoint not in node.endpoints(GPU), "the third endpoint to leave")
        await node.create(name, {GPU: 1})

    async with described_node(root) as node:
        for number in range(REPEATED_BYPASSES):
            front = await node.attached(GPU)
            await node.served.listed(2)
            await admit_after_a_third_endpoint(node, f"pod-{number}")
            await node.attached(GPU, but=front)
        before = await node.warnings()
    async with described_node(root, REDIRECTED, ACCEPTED) as node:
        for number in range(REPEATED_BYPASSES):
            await admit_after_a_third_endpoint(node, f"pod-{number}")
        assert node.served.count("numaplace_decisions_total", resource=GPU) == REPEATED_BYPASSES
        after = await node.warnings()
    assert_remedied("relay bypassed-repeatedly", "redirect the plugin", before=before, after=after)


@pytest.mark.parametrize(("key", "relayed"), [("resources", NAMED), ("relay.accept", ACCEPTED)])
async def test_a_plugin_that_has_left_the_relay_is_attached_or_redirected_again(root, key, relayed):
    finding, unattached = "relay plugin-left-relay", {"config": {"relay": {"attach": False}}}
    async with described_node(root, REDIRECTED, relayed, unattached) as node:
        devices = node.plugins[GPU].service.devices
        await node.plugins[GPU].kill()

        def is_withdrawn():
            node.served.clock.skip(1)
            return not node.kubelet.allocatable(GPU)

        await until(is_withdrawn, "the relay to withdraw the devices")
        at_the_kubelet = await node.vendor(NVIDIA, devices)
        before = await node.warnings()

        await at_the_kubelet.kill()
        await until(is_withdrawn, "the kubelet to notice the plugin's exit")
        await node.relay.vendor(NVIDIA, devices=devices)
        await node.relay.at_kubelet(GPU)
        await until(lambda: node.served.node.resources.registered.get(GPU))
        assert_remedied(finding, "redirect it again", before=before, after=await node.warnings())
    async with described_node(root) as node:
        words = f"from {key}, and set relay.attach"
        assert_remedied(finding, words, before=before, after=await node.warnings())


async def admit_large_pod_without_a_turn(node):
    if not await node.try_to_admit("large", LARGE):
        await node.served.shows(1, "numaplace_steering_breaker_trips_total")


async def test_steering_with_the_gate_spares_a_larger_pod(root):
    async def after_a_large_pod_in_the_turn_of_another(**steering):
        async with described_node(root, OWN_GPUS, UNEVEN, {"config": {"steering": steering}}) as node:
            await node.open_turn("small", SMALL)
            await admit_large_pod_without_a_turn(node)
            return await node.warnings()

    finding, before = "steering circuit-breaker-open", await after_a_large_pod_in_the_turn_of_another()
    async with described_node(root, OWN_GPUS, UNEVEN, {"pods": {"small": SMALL, "large": LARGE}}) as node:
        assert_remedied(finding, "do not bypass the gate", before=before, after=await node.warnings())
    with_headroom = await after_a_large_pod_in_the_turn_of_another(headroom={"cpu": 4})
    assert_remedied(finding, "steering.headroom", before=before, after=with_headroom)
