"""Commands and metrics report the node as the daemon sees it, including NRI's CPUs and memory."""

import asyncio
import io
import json
from dataclasses import replace

import pytest
import yaml
from daemon_site import GPU, MACHINE, VF, build_site, http_anywhere, pod, total, until
from doubles.runtime import FakeRuntime
from nri_site import PATIENT_RUNTIME, Node
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.demo.emulator import ContainerSpec

GIB = 1 << 30
STRICT = {"policy": "single-numa-node"}


@pytest.fixture
async def node(root):
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    site.pods_api = True
    runtime = FakeRuntime(root / "nri.sock", PATIENT_RUNTIME)
    async with site.kubelet, runtime.running():
        yield Node(site, runtime)


async def command(served, site, *argv):
    """Run a command with the daemon's configuration, after a fresh List."""
    await served.poller.live(timeout_seconds=60)
    out = io.StringIO()
    argv = (*argv, "--config", str(site.root / "config.yaml"))
    code = await asyncio.to_thread(main, argv, Console(out=out, err=io.StringIO(), env={}))
    assert code in (0, 1)
    return out.getvalue()


async def result(served, site, *argv):
    return json.loads(await command(served, site, *argv, "-o", "json"))


async def fit(served, site, request):
    return (await result(served, site, "fit", request))["nodes"][0]


def guaranteed(name, cpus, devices=None, memory=GIB):
    return pod(name, containers=(ContainerSpec("main", devices or {}, cpus=cpus, memory_bytes=memory),))


async def test_fit_counts_pinned_memory(node):
    async with node.serving("exclusive", nri={"memory": True}, placement=STRICT) as served:
        for name in ("a", "b"):
            spec = guaranteed(name, 1, {GPU: 1}, 20 * GIB)
            await node.run_pod(spec, cores=1, memory_limit_bytes=20 * GIB)
        answer = await fit(served, node.site, f"{GPU}=1,cpu=2,memory=16Gi")
        text = await command(served, node.site, "simulate", "--from-node")
        admission = await node.site.kubelet.admit(guaranteed("c", 2, {GPU: 1}, 16 * GIB))
    assert (answer["aligns"], answer["uncounted"], admission.admitted) == ("after", [], False)
    assert answer["leaving"][0]["holds"]["memory"] == 20 * GIB
    held = [entry["holds"][0]["memory"] for entry in yaml.safe_load(text)["running"]]
    assert held == [[{"numa": 0, "memory": "20Gi"}], [{"numa": 1, "memory": "20Gi"}]]
    assert "starts in a different state" not in text


async def test_fit_follows_the_placement_policy_and_counts_planned_pods(node):
    async with node.serving("exclusive", placement=STRICT) as served:
        assert (await fit(served, node.site, f"{VF}=1,cpu=9"))["aligns"] == "no"
        assert (await fit(served, node.site, f"{VF}=1,cpu=7"))["aligns"] == "now"
        [shown] = (await result(served, node.site, "nodes"))["nodes"]
        assert shown["topologyManagerPolicy"] == "single-numa-node"
        for name in ("a", "b"):
            assert (await node.site.kubelet.admit(guaranteed(name, 4, {VF: 1}))).admitted
        answer = await fit(served, node.site, f"{VF}=1,cpu=7")
    assert (answer["aligns"], [entry["name"] for entry in answer["leaving"]]) == ("after", ["a"])


async def test_a_container_with_cpus_of_two_numa_nodes_is_misaligned_everywhere(node):
    async with node.serving("exclusive") as served:
        for name in ("a", "b"):
            await node.run_whole(guaranteed(name, 5), 5)
        await node.run_whole(guaranteed("wide", 4, {GPU: 1}), 4)
        report = await result(served, node.site, "report")
        inspected = await result(served, node.site, "inspect")
        metrics = await served.scrape()
    assert [case["pod"] for case in report["containers"]] == ["wide"]
    assert total(metrics, "numaplace_misaligned_containers") == 1
    assert total(metrics, "numaplace_allocated", resource="cpu") == 14
    [wide] = inspected["pods"][2]["containers"]
    assert (wide["numaNodes"], wide["cpus"]) == ([0, 1], [6, 7, 14, 15])


async def test_fit_rejects_more_than_the_machine_has_without_any_manager(node):
    async with node.site.serving(http=http_anywhere()) as served:
        requests = ("cpu=16,memory=64Gi", "cpu=17", f"{GPU}=1,memory=65Gi")
        answers = [(await fit(served, node.site, request))["aligns"] for request in requests]
    assert answers == ["now", "no", "no"]


async def test_an_unhealthy_device_in_use_does_not_hide_a_free_one(site):
    file, resource = site.root / "devices.yaml", "example.com/card"

    def declare(unhealthy=None):
        devices = [{"id": id_, "numaNode": 0, "healthy": id_ != unhealthy} for id_ in "abcd"]
        site.write({"devices": devices}, file.name)

    declare()
    resources = [{"name": resource, "declared": {"file": str(file)}}]
    async with site.serving(http=http_anywhere(), resources=resources) as served:
        admissions = [await site.admit(name, {resource: 1}) for name in "xyz"]
        declare(*admissions[2].containers["main"][resource])
        await served.rescan(resource)
        await until(lambda: served.count("numaplace_devices", health="unhealthy") == 1)
        [shown] = (await result(served, site, "nodes"))["nodes"]
        answer = await fit(served, site, f"{resource}=1")
    assert [entry["free"] for entry in shown["resources"] if entry["name"] == resource] == [1]
    assert answer["aligns"] == "now"
