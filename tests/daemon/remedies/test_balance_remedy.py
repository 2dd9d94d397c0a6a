"""``doctor`` and ``report`` on a daemon whose pods have missed the goal ``spread``."""

import re

import pytest
from cluster_site import known
from daemon_site import GPU
from described_node import assert_remedied, described_node
from numaplace.core.model.names import MARKER
from numaplace.core.model.prices import DELETION_PRICE

FINDING = "numa pods-not-spread"
POD = {"cpu": 1, MARKER: 1}
SPREAD = {
    "kubelet": {
        "topologyManagerPolicy": "single-numa-node",
        "cpuManagerPolicy": "static",
        "reservedSystemCPUs": "0",
    },
    "config": {"strategy": "least-allocated"},
    "controllers": {f"db-{number}": "StatefulSet" for number in range(6)},
}


async def without_gate(node, pods):
    for name, limits in pods.items():
        assert await node.try_to_admit(name, limits)
        await known(node.served, name)


async def named(node):
    (balance,) = (await node.document("report"))["balance"]
    return [one["name"] for one in balance["recreate"]]


async def test_recreating_the_named_pods(root):
    async with described_node(root, SPREAD, {"optedOut": ["db-5"]}) as node:
        await without_gate(node, {f"db-{number}": POD for number in range(6)})
        before, pods = await node.warnings(), await named(node)
        assert pods == ["db-4", "db-3", "db-2"]
        assert before[FINDING]["detail"].endswith(": default/db-4, default/db-3, default/db-2")
        for name in pods:
            await node.delete(name)
            await node.create(name, POD)
        assert_remedied(FINDING, "recreate these 3 pods", before=before, after=await node.warnings())
        (balance,) = (await node.document("report"))["balance"]
        assert (balance["imbalancePercent"], balance["recreate"]) == ({"cpu": 5.4}, [])


async def test_younger_pods_that_would_not_come_back_count_and_stay(root):
    others = {"job": "Job", "vm": "VirtualMachineInstance", "bare": ""}
    async with described_node(root, SPREAD, {"controllers": others}) as node:
        await without_gate(node, dict.fromkeys(("db-0", "db-1", "db-2", *others), POD))
        assert await named(node) == ["db-2", "db-1", "db-0"]
        assert (await node.warnings())[FINDING]["detail"].endswith(
            ": default/db-2, default/db-1, default/db-0"
        )


async def test_fit_and_report_mark_the_pods_that_would_not_come_back(root):
    pods = {"service": {GPU: 3}, "job": {GPU: 3}, "bare": {GPU: 2}}
    async with described_node(
        root, {"pods": pods, "controllers": {"service": "ReplicaSet", "job": "Job"}}
    ) as node:
        fit, report = await node.text("fit", f"{GPU}=8"), await node.text("report")
        assert re.findall(r"default/(\w+) \(.*\)( \*)?", fit) == [
            ("bare", " *"),
            ("job", " *"),
            ("service", ""),
        ]
        assert "default/bare * " in report
        assert all(DELETION_PRICE in " ".join(text.split()) for text in (fit, report))
        (answer,) = (await node.document("fit", f"{GPU}=8"))["nodes"]
        assert [one["name"] for one in answer["notComingBack"]] == ["bare", "job"]
        (split,) = (await node.document("report"))["containers"]
        lost = {"bare", *(one["name"] for one in split["leaving"])} - {"service"}
        assert {one["name"] for one in split["notComingBack"]} == lost


@pytest.mark.parametrize(("controller", "is_warned"), [("ReplicaSet", False), ("Job", True)])
async def test_the_event_of_a_split_pod_says_if_the_pod_would_not_come_back(root, controller, is_warned):
    pods = {"left": {GPU: 3}, "right": {GPU: 3}, "split": {GPU: 2}}
    async with described_node(root, {"pods": pods, "controllers": {"split": controller}}) as node:
        assert (DELETION_PRICE in await node.split_event("split")) == is_warned


async def test_pods_that_have_all_opted_out_cause_no_warning(root):
    pods = {f"db-{number}": POD for number in range(6)}
    async with described_node(root, SPREAD, {"optedOut": list(pods)}) as node:
        await without_gate(node, pods)
        assert (await named(node), FINDING in await node.warnings()) == ([], False)


@pytest.mark.parametrize(
    "limits",
    [{"cpu": 1}, POD | {GPU: 1, "init": {"cpu": 1, GPU: 1}}],
    ids=["without the marker", "placed by an init container"],
)
async def test_pods_whose_replacements_would_not_be_steered_are_not_named(root, limits):
    async with described_node(root, SPREAD) as node:
        await without_gate(node, {f"db-{number}": limits for number in range(4)})
        assert await named(node) == []
        assert "not steered: 4 running pods" in await node.text("report")
