"""``doctor`` and ``assess`` on servers with more than 8 NUMA nodes."""

import pytest
from daemon_site import GPU
from described_node import described_node
from effort import sample
from numaplace.core.model.names import MARKER

OBSERVE = {"config": {"strategy": "none", "relay": {"attach": False}, "gate": None}}
JOB = {"pods": {"job": {GPU: 2}}}
SERVERS = {
    "7 without CPUs": {"numaNodes": 9},
    "GB200": {"numaNodes": 34},
    "GB200 with kubelet 1.34": {"numaNodes": 34, "version": "v1.34.3"},
    "EPYC with 12": {"numaNodes": 12, "allHaveCpus": True},
    "EPYC with 24": {"numaNodes": 24, "allHaveCpus": True},
    "NRI at its limit": {
        "numaNodes": 10,
        "allHaveCpus": True,
        "config": {"maxAllowableNUMANodes": 10, "nri": {"mode": "exclusive"}},
    },
}


@pytest.mark.parametrize("name", sample(SERVERS))
async def test_a_healthy_server_has_no_problem_and_gets_an_estimate(root, name):
    async with described_node(root, SERVERS[name], JOB) as node:
        assert await node.warnings() == {}
        assert "from a replay of 1 node" in await node.text("assess")
        assert not [line for line in node.served.log.troubles if "NUMA nodes" in line["event"]]


@pytest.mark.parametrize(("nodes", "is_steered"), [(9, True), (34, False)])
async def test_under_a_policy_assess_advises_the_marker_only_if_it_steers(root, nodes, is_steered):
    options = {"max-allowable-numa-nodes": str(nodes)}
    kubelet = {"topologyManagerPolicy": "single-numa-node", "topologyManagerPolicyOptions": options}
    async with described_node(root, {"numaNodes": nodes, "kubelet": kubelet}, OBSERVE, JOB) as node:
        text = await node.text("assess", "--verbose")
    assert "from a replay of 1 node" in text
    assert (MARKER in text) == is_steered
    assert ("docs/kubelet.md#more-than-8-numa-nodes" in text) != is_steered
