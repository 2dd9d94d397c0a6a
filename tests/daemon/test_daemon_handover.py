"""Two daemons on one node: the second one waits, and takes over without a gap."""

import asyncio
import json
import shutil
import signal
import socket
from contextlib import AsyncExitStack, closing
from dataclasses import replace

import pytest
from attach_site import attach_site
from cluster_site import env_of, free
from daemon_site import GPU, MACHINE, SOURCES, VF, build_site, fetch, http_anywhere, pod, until
from demo.emulator.smallplugin import SmallPlugin, device
from doubles.runtime import FakeRuntime
from forked_daemon import forked_daemon
from nri_site import PATIENT_RUNTIME, Node
from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.kubelet.sockets import socket_name
from numaplace.daemon import handover
from numaplace.util.file_lock import FileLocks, any_locked
from personas import NVIDIA
from relay_site import SPREAD, relay_site
from turn_requests import turn
from waiting import LIMIT_SECONDS

ONLY_VF = [{"name": VF, **SOURCES[VF]}]
ONLY_GPU = [{"name": GPU, **SOURCES[GPU]}]


@pytest.fixture(autouse=True)
def times(monkeypatch):
    monkeypatch.setattr(handover, "SUCCESSOR_SECONDS", LIMIT_SECONDS)
    monkeypatch.setattr(handover, "RECONNECT_SECONDS", 0)
    monkeypatch.setattr(handover, "CHECK_SECONDS", 0.02)


@pytest.fixture
async def old():
    """Holds the first daemon, so that a test can stop it before the second one."""
    async with AsyncExitStack() as stack:
        yield stack


def state(served):
    [found] = [one for one in handover.HandoverState if served.count("numaplace_handover_state", state=one)]
    return found


class Pods:
    """Admits and removes one pod after the other."""

    def __init__(self, site, devices):
        self._kubelet, self._devices, self._over = site.kubelet, devices, False
        self.admitted, self.rejected = 0, []

    async def _run(self):
        while not self._over:
            spec = pod(f"p{self.admitted + len(self.rejected)}", self._devices)
            admission = await self._kubelet.admit(spec)
            if admission.admitted:
                self.admitted += 1
                await self._kubelet.remove(spec)
            else:
                self.rejected.append(admission.message)
            await asyncio.sleep(0.01)

    async def __aenter__(self):
        self._task = asyncio.create_task(self._run())
        return self

    async def __aexit__(self, *_):
        before = self.admitted
        await until(lambda: self.admitted > before or self.rejected)
        self._over = True
        await self._task


async def test_the_second_daemon_is_ready_and_changes_nothing_until_the_first_one_stops(site, old):
    gate = {"serviceAccount": "numaplace/gate"}
    await old.enter_async_context(site.serving())
    before = site.kubelet.endpoints
    async with site.serving(wait=False, http=http_anywhere(), gate=gate) as new:
        await new.listed(1)
        assert await new.says() == "ready; waiting for the other daemon on this node to stop\n"
        assert [one["part"] for one in json.loads((await new.page("/state"))[1])["off"]] == ["handover"]
        assert (state(new), site.kubelet.endpoints) == ("waiting", before)
        for devices, verdict in (({VF: 1}, "unavailable"), ({}, "allow")):
            response = await turn(new, pod("gated", devices))
            assert (response["verdict"], response["reason"]) == (verdict, "unavailable")
        async with Pods(site, {VF: 1, GPU: 1}) as pods:
            await old.aclose()
        assert (pods.rejected, state(new), new.log.troubles) == ([], "serving", [])
        assert new.count("numaplace_decisions_total") > 0
        assert await new.says() == "ready\n"


async def test_the_second_daemon_is_not_ready_before_it_can_use_the_api_server(site, api, monkeypatch):
    may_import, do_import = asyncio.Event(), ApiClient.load

    async def import_slowly(self):
        await may_import.wait()
        await do_import(self)

    monkeypatch.setattr(ApiClient, "load", import_slowly)
    async with site.serving(), site.serving(wait=False, http=http_anywhere(), env=env_of(site, api)) as new:
        status, text = await new.page("/readyz")
        assert (status, text.partition(":")[0]) == (503, "the kubelet's configuration is not known yet")
        may_import.set()
        await new.says()
        assert new.node.services.cluster.client.is_imported


@pytest.mark.parametrize(("version", "meanwhile"), [("v1.34.3", "unavailable"), ("v1.37.2", "allow")])
async def test_no_pod_is_allowed_while_the_old_daemons_exit_would_reject_it(
    site, api, old, monkeypatch, version, meanwhile
):
    passed_on, may_exit, pass_on = asyncio.Event(), asyncio.Event(), handover.Handover.pass_on

    async def pass_on_and_stay(self):
        await pass_on(self)
        passed_on.set()
        await may_exit.wait()

    async def verdict(devices):
        return (await turn(new, pod("gated", devices), check=True))["verdict"]

    async def is_allowed():
        return await verdict({VF: 1}) == "allow"

    monkeypatch.setattr(handover.Handover, "pass_on", pass_on_and_stay)
    async with attach_site(site, api) as node:
        node.set_version(version)
        await old.enter_async_context(site.serving(resources=ONLY_VF))
        kubelet = {**site.document()["kubelet"], "configFile": str(site.kubelet_file())}
        async with node.serving(resources=ONLY_VF, kubelet=kubelet, gate={"serviceAccount": "gate"}) as new:
            await until(lambda: new.node.services.probe.latest.version)
            exiting = asyncio.create_task(old.aclose())
            await passed_on.wait()
            verdicts = [await verdict({VF: 1}), await verdict({})]
            may_exit.set()
            await exiting
            assert verdicts == [meanwhile, "allow"]
            await until(is_allowed)
            assert (len(site.kubelet.registrations) > 2) == (meanwhile == "unavailable")


async def test_a_vendor_plugin_is_passed_on_with_its_health_events(site, old):
    async with relay_site(site) as relay:
        await old.enter_async_context(relay.serving(accept=["*"]))
        # A plugin that starts together with the relay may register twice.
        await relay.listening()
        plugin = await relay.vendor(NVIDIA)
        memory = relay.folder / "relay.json"
        await until(lambda: memory.exists() and plugin.service.devices[0].id in memory.read_text())
        async with relay.serving(accept=["*"]) as new:
            async with Pods(site, {GPU: 1}) as pods:
                assert not new.relay.listening
                await old.aclose()
                await until(lambda: plugin.registered > 1 and new.relay.resources[GPU].connected)
            assert pods.rejected == []
            plugin.service.set_health(plugin.service.devices[0].id, healthy=False)
            await until(lambda: relay.allocatable(GPU) == len(SPREAD) - 1)


async def test_exclusive_cpus_and_node_resource_topology_have_one_writer(root, api):
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    node = Node(site, FakeRuntime(root / "nri.sock", PATIENT_RUNTIME))
    settings = {"env": env_of(site, api), "cluster": {"nodeResourceTopology": True}}
    writes = "numaplace_node_resource_topology_writes_total"
    async with site.kubelet, node.runtime.running(), AsyncExitStack() as old:
        await old.enter_async_context(node.serving("exclusive", **settings))
        async with node.serving("exclusive", wait=False, **settings) as new:
            [first] = await node.run_whole(pod("first", {GPU: 1}), 2)
            await until(lambda: sum(free(api, GPU)) == 7)
            assert (new.count("numaplace_nri_connected"), new.count(writes)) == (0, 0)
            await old.aclose()
            assert new.count("numaplace_nri_connected") == 1
            [second] = await node.run_whole(pod("second", {GPU: 1}), 2)
            await until(lambda: sum(free(api, GPU)) == 6)
            assert new.count(writes) == new.count(writes, result="written") > 0
    assert node.now(first).cpus == first.resources.cpus
    assert len(parse_cpulist(first.resources.cpus) | parse_cpulist(second.resources.cpus)) == 4


async def test_a_waiting_daemon_that_stops_leaves_no_trace(site):
    async with site.serving() as first:
        before = site.kubelet.registrations
        async with site.serving(wait=False) as second:
            assert state(second) == "waiting"
        await site.admit("p", {VF: 1})
    assert site.kubelet.registrations == before
    assert not first.log.events("handing over to the next daemon")


async def test_a_reloaded_waiting_daemon_replaces_a_killed_one(site):
    async def is_waiting():
        return "waiting" in (await fetch(int(http["address"].split(":")[1]), "/readyz"))[1]

    async with forked_daemon(site.write(site.document(resources=ONLY_VF), "first.yaml")) as first:
        await site.registered(VF)
        http = http_anywhere()
        async with forked_daemon(site.write(site.document(resources=ONLY_VF, http=http))) as second:
            await second.wait_line(lambda line: "waiting for" in line["event"], timeout_seconds=LIMIT_SECONDS)
            site.write(site.document(http=http))
            second.send(signal.SIGHUP)
            await second.wait_line(lambda line: line["event"] == "reloaded", timeout_seconds=LIMIT_SECONDS)
            await until(is_waiting)
            assert len(site.kubelet.registrations) == 1
            first.send(signal.SIGKILL)
            await until(lambda: len(site.kubelet.registrations) == 3)
            await site.registered()
            await site.admit("p", {VF: 1, GPU: 1})


async def test_a_handover_does_not_wait_for_a_resource_that_another_plugin_serves(site, old, monkeypatch):
    monkeypatch.setattr(handover, "SUCCESSOR_SECONDS", None)
    async with SmallPlugin(site.kubelet.device_plugins_dir, GPU, [device("g0", [1])]) as plugin:
        await plugin.register()
        await site.kubelet.wait_registered(GPU, count=1)
        await old.enter_async_context(site.serving(wait=False))
        await site.registered(VF)
        async with site.serving(wait=False) as new:
            await asyncio.wait_for(old.aclose(), LIMIT_SECONDS)
            assert new.node.resources.served_elsewhere == [GPU]
            await site.admit("p", {VF: 1})


async def test_a_successor_that_hangs_does_not_keep_the_old_daemon(site, monkeypatch):
    monkeypatch.setattr(handover, "SUCCESSOR_SECONDS", 0.05)
    with closing(FileLocks(shared=True)) as hanging:
        async with site.serving(resources=ONLY_VF) as served:
            [serve] = site.kubelet.device_plugins_dir.glob("numaplace/locks/*-serve")
            assert hanging.take([serve.with_name(serve.name.replace("serve", "next"))])
    assert served.log.events("handing over to the next daemon")
    assert not any_locked([serve])


@pytest.mark.parametrize(
    "name", [socket_name(VF, "0"), f"numaplace/{socket_name(VF, '0')}", "numaplace/kubelet.sock"]
)
async def test_a_daemon_without_locks_is_waited_for(site, name):
    path = site.kubelet.device_plugins_dir / name
    path.parent.mkdir(exist_ok=True)
    relay = {"directory": str(site.root / "np/plugins"), "accept": ["example.com/*"]}
    with socket.socket(socket.AF_UNIX) as released:
        released.bind(str(path))
        released.listen()
        async with site.serving(wait=False, resources=ONLY_VF, relay=relay) as served:
            await served.listed(1)
            assert (state(served), site.kubelet.registrations) == ("waiting", ())
            released.close()
            await site.registered(VF)


@pytest.mark.parametrize("resources", [ONLY_GPU, []], ids=["other resources", "observing"])
async def test_daemons_without_a_common_part_run_side_by_side(site, resources):
    async with (
        site.serving(resources=resources, wait=False) as first,
        site.serving(resources=ONLY_VF) as second,
    ):
        assert state(first) == state(second) == "serving"


async def test_unavailable_locks_are_reported_and_taken_later(site):
    folder = site.kubelet.device_plugins_dir / "numaplace/locks"
    folder.parent.mkdir()
    folder.touch()
    async with site.serving(http=http_anywhere()) as served:
        await site.admit("p", {VF: 1})
        [off] = [
            one for one in json.loads((await served.page("/state"))[1])["off"] if one["part"] == "handover"
        ]
        assert (state(served), str(folder) in off["why"]) == ("unlocked", True)
        folder.unlink()
        await until(lambda: state(served) == "serving")
        shutil.rmtree(folder)
        await until(lambda: any_locked(list(folder.glob("*-own"))))
