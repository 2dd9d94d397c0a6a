"""The values of ``assess`` leave nothing to change, and cause no finding of ``doctor``.

``test_assess_round_trip`` also compares the placement with the estimate.
"""

import pytest
from daemon_site import GPU
from described_node import described_node
from effort import sample

OBSERVE = {"config": {"strategy": "none", "relay": {"attach": False}, "gate": None}}
NO_PLUGIN = {"plugins": {GPU: None}}
ALIGNING = {"kubelet": {"topologyManagerPolicy": "single-numa-node"}}
PACK = {"goal": "pack"}
NODES = {
    "aligning policy": (ALIGNING, PACK),
    "claimed GPUs": (NO_PLUGIN | {"draDrivers": ["gpu.nvidia.com"]}, PACK),
    "claimed GPUs, aligning policy": (NO_PLUGIN | ALIGNING | {"draDrivers": ["gpu.nvidia.com"]}, PACK),
    "claimed GPUs and CPUs": (NO_PLUGIN | {"draDrivers": ["gpu.nvidia.com", "dra.cpu"]}, PACK),
    "claimed CPUs": ({"draDrivers": ["dra.cpu"]}, PACK),
    "a database without devices": (
        NO_PLUGIN | {"pods": {"db": {"cpu": 2}}},
        {"goal": "spread", "config": {"nri": {"mode": "exclusive"}}},
    ),
}


@pytest.mark.parametrize("name", sample(NODES))
async def test_the_values_leave_nothing_to_change(root, name):
    description, values = NODES[name]
    async with described_node(root, description, OBSERVE) as node:
        [group] = (await node.document("assess"))["groups"]
        before = await node.warnings()
    assert group["recommended"]["values"] == values
    applied = {"config": {"strategy": values["goal"], **values.get("config", {})}}
    async with described_node(root, description, applied) as node:
        text, after = await node.text("assess"), await node.warnings()
    assert "is already active." in text
    assert "helm upgrade" not in text
    assert after.keys() <= before.keys()


async def test_the_optional_values_cause_no_finding(root):
    async with described_node(root) as node:
        assert (await node.document("assess"))["optionalValues"] == {"gate": {"enabled": False}}
    async with described_node(root, {"config": {"gate": None}}) as node:
        assert (await node.document("assess"))["optionalValues"] == {}
        assert await node.warnings() == {}
