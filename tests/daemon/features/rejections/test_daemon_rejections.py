"""The Event for a rejected pod, and ``explain -f`` against a running daemon."""

import asyncio
import io
import json
from contextlib import asynccontextmanager
from dataclasses import replace

import msgspec
import pytest
import yaml
from cluster_site import NODE, connected
from daemon_site import GPU, SOURCES, http_anywhere, pod, until
from numaplace.adapters.apiserver.objects import read_pod
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.core.model.prices import DELETION_PRICE
from numaplace.core.topology_manager.options import PolicyName
from numaplace.daemon.apiserver.node_resources import FRESH_SECONDS
from numaplace.daemon.features.rejections.reporter import OWNER_BURST
from numaplace.demo.emulator import ContainerSpec, Faults
from steering_site import GIB, steering, steering_site
from turn_requests import manifest, turn

AFFINITY = "TopologyAffinityError"
BRIDGE = "bridge.network.kubevirt.io/br1"


def spec(name, gpus, *, namespace="default", cpus=1):
    container = ContainerSpec("main", {GPU: gpus}, cpus=cpus, memory_bytes=GIB)
    return replace(pod(name, containers=(container,)), namespace=namespace)


def stored(of, *, owner="", **status):
    """Return the pod as the API server has it on this node."""
    found = manifest(of)
    found["metadata"] |= {"ownerReferences": [{"uid": owner}]} if owner else {}
    return {**found, "spec": {**found["spec"], "nodeName": NODE}, "status": status}


def causes(api):
    events = (event for event in api.events.values() if event["reason"] == "NUMARejected")
    return {event["involvedObject"]["name"]: event["message"] for event in events}


async def cause_of(api, of, reason=AFFINITY):
    api.put(stored(of, phase="Failed", reason=reason))
    await until(lambda: of.name in causes(api))
    return causes(api)[of.name]


@asynccontextmanager
async def observing(site, api):
    """A daemon without resources beside another plugin. Each NUMA node has one free GPU."""
    async with (
        site.kubelet,
        site.serving(resources=[{"name": GPU, **SOURCES[GPU]}], steering={"mode": "off"}),
        connected(
            site,
            api,
            wait=False,
            **steering(site, resources=[], http=http_anywhere()),
        ) as served,
    ):
        assert (await site.kubelet.admit(spec("secret", 3, namespace="other"))).admitted
        assert (await site.kubelet.admit(spec("mine", 3, cpus=4))).admitted
        served.poller.refresh_allocatable()
        await served.listed(2)
        yield served


async def explain(site, served, document, *more):
    file = site.root / "manifest.json"
    file.write_text(json.dumps(document))
    return await command(site, served, "explain", "-f", str(file), *more)


async def command(site, served, *arguments):
    config = site.root / "cli.json"
    config.write_text(json.dumps({"http": {"address": f"127.0.0.1:{served.node.port}"}}))
    console = Console(out=io.StringIO(), err=io.StringIO(), env={"NODE_NAME": NODE})
    code = await asyncio.to_thread(main, [*arguments, "--config", str(config)], console)
    return code, console.out.getvalue() + console.err.getvalue()


async def test_the_event_has_the_cause_without_other_namespaces(root, api):
    site = steering_site(root)
    async with observing(site, api) as served:
        assert await cause_of(api, spec("p", 2)) == (
            f"{AFFINITY}: for container main {GPU} (2) fits nowhere (free: 1 on NUMA 0, 1 on NUMA 1),"
            " cpu (1) fits on NUMA 0 or 1, memory (1Gi) fits on NUMA 0 or 1."
            " The policy single-numa-node needs it on one NUMA node."
            f" It would be admitted with {GPU}: 1 for container main."
            f" It would be admitted without 1 pod of another namespace. {DELETION_PRICE}."
        )
        assert [event["type"] for event in api.events.values()] == ["Warning"]
        assert served.count("numaplace_rejections_total", reason=AFFINITY, result="explained") == 1


async def test_a_denial_has_the_cause_without_other_namespaces(root, monkeypatch):
    monkeypatch.setattr("numaplace.daemon.explainer.DENIAL_SECONDS", 60)
    site = steering_site(root)
    settings = steering(site, steering={"mode": "off"}, http=http_anywhere(), gate={"serviceAccount": "a/b"})
    async with site.kubelet, site.serving(**settings) as served:
        for name in ("secret-1", "secret-2"):
            assert (await site.kubelet.admit(spec(name, 3, namespace="other"))).admitted
        await served.node.services.probe.read()
        await served.listed(2)
        denial = (await turn(served, spec("p", 2)))["cause"]
        assert denial.endswith(f"It would be admitted without 1 pod of another namespace. {DELETION_PRICE}.")
        assert "secret" not in denial


def set_allocatable(api, served, amounts):
    status = {"nodeInfo": {"kubeletVersion": "v1.37.2"}, "allocatable": {"cpu": "15", **amounts}}
    api.objects.by_path[f"/api/v1/nodes/{NODE}"] = {"status": status}
    served.clock.skip(FRESH_SECONDS)


def on_bridge(name, gpus):
    return pod(name, containers=(ContainerSpec("main", {GPU: gpus, BRIDGE: 1}, cpus=1, memory_bytes=GIB),))


async def test_explain_and_fit_follow_a_resource_that_the_node_has_without_a_plugin(root, api, monkeypatch):
    monkeypatch.setattr("numaplace.daemon.apiserver.node_resources.WAIT_SECONDS", 60)
    site = steering_site(root)
    async with observing(site, api) as served:
        for amounts, code in ({}, 1), ({BRIDGE: "1k"}, 0), ({BRIDGE: "0"}, 1):
            set_allocatable(api, served, amounts)
            explained = await explain(site, served, manifest(on_bridge("vm", 1)))
            fitted = await command(site, served, "fit", f"{GPU}=1,{BRIDGE}=1")
            for found, text in explained, fitted:
                assert (found, f"has no {BRIDGE}" in text) == (code, bool(code))


async def test_the_event_and_the_denial_keep_their_advice_beside_such_a_resource(root, api, monkeypatch):
    monkeypatch.setattr("numaplace.daemon.apiserver.node_resources.WAIT_SECONDS", 60)
    monkeypatch.setattr("numaplace.daemon.explainer.DENIAL_SECONDS", 60)
    site, advice = steering_site(root), f"It would be admitted with {GPU}: 1 for container main."
    async with observing(site, api) as served:
        set_allocatable(api, served, {BRIDGE: "1k"})
        assert advice in await cause_of(api, on_bridge("vm", 2))
        set_allocatable(api, served, {})
        await command(site, served, "nodes")
        set_allocatable(api, served, {BRIDGE: "1k"})
        denied = read_pod(msgspec.Raw(json.dumps(manifest(on_bridge("vm", 2))).encode()))
        assert advice in await served.node.services.explainer.denial(denied, 60)


async def test_a_runaway_controller_gets_a_few_events(root, api):
    site = steering_site(root)
    async with observing(site, api) as served:
        for number in range(30):
            api.put(stored(spec(f"web-{number}", 2), owner="rs", phase="Failed", reason=AFFINITY))
        await cause_of(api, spec("another", 2))
        assert len(causes(api)) == OWNER_BURST + 1
        assert served.count("numaplace_rejections_total", result="suppressed") == 30 - OWNER_BURST


@pytest.mark.parametrize(
    ("gpus", "reason", "verdict"),
    [(1, AFFINITY, "admit the pod"), (2, "SMTAlignmentError", f"reject the pod with {AFFINITY}")],
)
async def test_a_rejection_that_the_model_does_not_repeat_is_said_and_counted(
    root, api, gpus, reason, verdict
):
    site = steering_site(root)
    async with observing(site, api) as served:
        text = await cause_of(api, spec("p", gpus), reason)
        assert f"is not known: numaplace's model of the kubelet would {verdict}." in text
        assert served.count("numaplace_rejections_total", reason=reason, result="mismatch") == 1


async def test_a_pod_that_fits_but_lacked_whole_cores_is_told_of_the_restart(root, api):
    async with observing(steering_site(root), api):
        text = await cause_of(api, spec("p", 1), "SMTAlignmentError")
        assert text.startswith("If the pod was running, a restart of the kubelet has stopped it")


async def test_a_pod_in_the_way_that_ends_just_after_the_rejection(root, api):
    site = steering_site(root)
    async with observing(site, api) as served:
        poller, listing = served.poller, served.poller.live_with_capacity

        async def after_a_deletion(**limit):
            await site.kubelet.remove(("default", "mine"))
            return await listing(**limit)

        poller.live_with_capacity = after_a_deletion
        text = await cause_of(api, spec("p", 2))
        assert text.startswith(f"The node changed at about that time. Before: {AFFINITY}: for container main")
        assert served.count("numaplace_rejections_total", result="changed") == 1


async def test_an_unknown_kubelet_configuration_is_named(root, api):
    site = steering_site(root)
    (root / "kubelet.yaml").unlink()
    async with observing(site, api) as served:
        assert "the kubelet's configuration is not known" in await cause_of(api, spec("p", 2))
        assert served.count("numaplace_rejections_total", result="unknown") == 1


async def test_explain_for_rejected_running_pending_and_new_pods(root, api):
    site = steering_site(root)
    async with observing(site, api) as served:
        await cause_of(api, spec("p", 2))
        rejected = stored(spec("p", 2), phase="Failed", reason=AFFINITY)
        code, text = await explain(site, served, rejected)
        assert (code, "changed" in text) == (0, False)
        assert "It would be admitted without pod other/secret." in text

        template = {"spec": manifest(spec("web", 2))["spec"]}
        deployment = {"kind": "Deployment", "metadata": {"name": "web"}, "spec": {"template": template}}
        code, text = await explain(site, served, deployment)
        assert (code, "0 of 1 nodes would admit one more pod" in text) == (1, True)

        running = stored(spec("mine", 3, cpus=4), phase="Running")
        (found,) = json.loads((await explain(site, served, running, "-o", "json"))[1])["pods"]
        assert (found["state"], found["containers"][0]["numaNodes"]) == ("running", [1])
        running["metadata"]["name"] = "shop"
        running["spec"]["containers"].append({"name": "proxy"})
        assert "because container proxy has no limit" in (await explain(site, served, running))[1]

        await site.kubelet.remove(("default", "mine"))
        await served.listed(2)
        text = (await explain(site, served, rejected))[1]
        assert "At the rejection: TopologyAffinityError" in text
        assert "The node has changed since the rejection. Now:\nIt would be admitted on NUMA 1." in text
        pending = {**manifest(spec("q", 2)), "status": {"phase": "Pending"}}
        assert "pending; 1 of 1 nodes would admit it now" in (await explain(site, served, pending))[1]
        rejected["metadata"]["uid"] = "earlier"
        assert "no record of the rejection" in (await explain(site, served, rejected))[1]


@pytest.mark.parametrize(
    ("amounts", "reason", "message"),
    [
        ({"cpus": 11}, "OutOfcpu", "not enough cpus available to satisfy request: requested=11, available=9"),
        (
            {"memory_bytes": 4096 * GIB},
            "OutOfmemory",
            "[memorymanager] failed to get the default NUMA affinity, no NUMA nodes with enough memory",
        ),
    ],
)
async def test_kubelet_1_38_rejects_for_a_manager_and_for_a_full_node_with_one_reason(
    root, api, amounts, reason, message
):
    api.objects.by_path[f"/api/v1/nodes/{NODE}"] = {"status": {"nodeInfo": {"kubeletVersion": "v1.38.0"}}}
    site = steering_site(root, policy=PolicyName.NONE)
    containers = (replace(ContainerSpec("main", {}, cpus=1, memory_bytes=GIB), **amounts),)
    full, rejected = (
        stored(pod(name, containers=containers), phase="Failed", reason=reason, message=text)
        for name, text in (
            ("full", f"Pod was rejected: Node didn't have enough resource: {reason.removeprefix('OutOf')}"),
            ("p", f"Pod was rejected: {message}"),
        )
    )
    async with observing(site, api) as served:
        api.put(full)
        api.put(rejected)
        await until(lambda: "p" in causes(api))
        assert causes(api).keys() == {"p"}
        assert causes(api)["p"].startswith(f"{reason}: ")
        (found,) = json.loads((await explain(site, served, rejected, "-o", "json"))[1])["pods"]
        assert (found["state"], found["nodes"][0]["cause"]["reason"]) == ("rejected", reason)
        assert "no resource manager rejected it" in (await explain(site, served, full))[1]


@pytest.mark.parametrize(("weights", "numa"), [("", 1), (f"{GPU}=1", 0)])
async def test_explain_and_fit_use_the_strategy_of_kubelet_1_38(root, api, weights, numa):
    """NUMA node 1 has more CPUs in use, and as many GPUs."""
    api.objects.by_path[f"/api/v1/nodes/{NODE}"] = {"status": {"nodeInfo": {"kubeletVersion": "v1.38.0"}}}
    site, file = steering_site(root), root / "kubelet.yaml"
    options = {"numa-allocation-strategy": "most-allocated", "numa-score-weights": weights}
    gates = {"TopologyManagerPolicyAlphaOptions": True}
    keys = {"topologyManagerPolicyOptions": options, "featureGates": gates}
    file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | keys))
    async with observing(site, api) as served:
        explained = json.loads((await explain(site, served, manifest(spec("p", 1)), "-o", "json"))[1])
        fitted = json.loads((await command(site, served, "fit", f"{GPU}=1,cpu=1", "-o", "json"))[1])
    assert explained["pods"][0]["nodes"][0]["numaNodes"] == fitted["nodes"][0]["numaNodes"] == [numa]


async def test_no_cause_is_taken_from_an_old_state_while_podresources_fails(root, api):
    site = steering_site(root)
    async with observing(site, api) as served:
        site.kubelet.faults = Faults(errors={"List": "INTERNAL"})
        text = await cause_of(api, spec("p", 2))
        assert text == "The cause is not known: the kubelet's PodResources API has not responded."
        assert served.count("numaplace_rejections_total", reason=AFFINITY, result="unknown") == 1
