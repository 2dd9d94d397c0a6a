"""``doctor``, ``nodes`` and ``assess`` name the pods without the marker, whatever the daemon has seen."""

from dataclasses import replace

import pytest
from daemon_site import until
from described_node import described_node
from gated_site import bound, box, spec
from numaplace.core.model.names import MARKER
from turn_requests import manifest

FINDING = "steering pods-without-marker"
LABEL = "numaplace.io/inject-marker"
STORY = {
    "kubelet": {
        "topologyManagerPolicy": "single-numa-node",
        "topologyManagerScope": "pod",
        "cpuManagerPolicy": "static",
        "reservedSystemCPUs": "0",
    },
    "config": {"strategy": "least-allocated"},
}
SKIPPED = {
    "daemon-set": {"ownerReferences": [{"kind": "DaemonSet"}]},
    "static": {"ownerReferences": [{"kind": "Node"}]},
    "node-name": {"managedFields": [{"fieldsV1": {"f:spec": {"f:nodeName": {}}}}]},
    "system": {"namespace": "kube-system"},
    "beside-the-gate": {"namespace": "infra"},
}


async def run_unannounced(node, name, **metadata):
    new = replace(spec(name, box(devices={})), namespace=metadata.get("namespace", "default"))
    document = manifest(new)
    document["metadata"] |= metadata
    node.api.put(document | bound(document))
    await until(lambda: (new.namespace, name) in node.served.steerer.context.announced.pods)
    assert (await node.kubelet.admit(new)).admitted
    await node.served.listed(2)
    return document | bound(document)


async def assert_named(node, *names):
    (listed,) = (await node.document("nodes"))["nodes"]
    assessed, last_line = await node.text("assess"), (await node.text("doctor")).splitlines()[-1]
    details = [one["detail"] for key, one in (await node.warnings()).items() if key == FINDING]
    assert details == [", ".join(f"default/{name}" for name in names)] * bool(names)
    assert "is off" not in assessed + await node.text("nodes")
    assert bool(listed["unsteered"]) == ("does not reach all pods" in assessed) == bool(names)
    assert last_line.endswith("no problem found") == (not names)


async def test_the_pods_are_the_same_after_a_restart(root):
    pods = {"by-chance": {"cpu": 1}, "missed": {"cpu": 1}, "marked": {"cpu": 1, MARKER: 1}}
    async with described_node(root, STORY, {"pods": pods}) as node:
        await run_unannounced(node, "older")
        await assert_named(node, "by-chance", "missed", "older")
        await node.forget_turns()
        await assert_named(node, "by-chance", "missed", "older")
        for name in ("by-chance", "missed", "older"):
            await node.delete(name)
        await assert_named(node)


async def test_pods_that_the_gate_skips_or_that_opt_out_are_not_named(root):
    async with described_node(root, STORY, {"pods": {"own": {"cpu": 1}}, "optedOut": ["own"]}) as node:
        for name, metadata in SKIPPED.items():
            await run_unannounced(node, name, **metadata)
        await assert_named(node)


@pytest.mark.parametrize("is_served", [True, False])
async def test_the_advice_names_a_marker_that_the_node_lacks(root, is_served):
    changes = {"config": {"gate": {"marker": is_served}}, "pods": {"first": {"cpu": 1}}}
    async with described_node(root, STORY, changes) as node:
        assert ("set gate.marker: true" in (await node.warnings())[FINDING]["advice"]) != is_served


async def test_the_label_acts_on_a_running_pod(root):
    async with described_node(root, STORY) as node:
        document, context = await run_unannounced(node, "web"), node.served.steerer.context
        for value, named in (("false", ()), ("true", ("web",))):
            before = context.announced.pods["default", "web"]
            node.api.put(document | {"metadata": document["metadata"] | {"labels": {LABEL: value}}})
            await until(lambda old=before: context.announced.pods["default", "web"] is not old)
            await assert_named(node, *named)


async def test_each_namespace_gets_a_command_on_one_line(root):
    names = [letter * 60 for letter in "ab"]
    async with described_node(root, STORY, {"pods": {name: {"cpu": 1} for name in names}}) as node:
        await run_unannounced(node, "proxy", namespace="ingress")
        lines = map(str.strip, (await node.text("doctor")).splitlines())
        assert [line for line in lines if line.startswith("kubectl")] == [
            f"kubectl label pod -n default {' '.join(names)} {LABEL}=false --overwrite",
            f"kubectl label pod -n ingress proxy {LABEL}=false --overwrite",
        ]


async def test_the_limit_0_still_opts_out_but_is_harmless_only_beside_a_marker(root):
    zero = {"cpu": 1, MARKER: 0}
    pods = {"zero": zero, "mixed": {"cpu": 1, MARKER: 1, "others": [zero]}}
    async with described_node(root, STORY, {"pods": pods}) as node:
        found = {key: one["detail"] for key, one in (await node.warnings()).items()}
        assert found == {"steering marker-limit-zero": "default/zero"}


@pytest.mark.parametrize(("opted_out", "empty"), [([], 0), (["a", "b"], 1)])
async def test_a_replay_steers_no_pod_that_has_opted_out(root, opted_out, empty):
    changes = {"pods": {"a": {"cpu": 2}, "b": {"cpu": 2}}, "optedOut": opted_out}
    async with described_node(root, STORY, changes) as node:
        (group,) = (await node.document("assess"))["groups"]
    (spread,) = (one for one in group["estimates"] if one["strategy"] == "least-allocated")
    assert spread["emptyNumaNodes"] == empty
