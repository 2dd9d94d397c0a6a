"""Vendors' device plugins, as personas, behind the relay."""

import asyncio
import json
import os
from collections.abc import AsyncIterator
from dataclasses import replace

import grpc
import pytest
from daemon_site import GPU, VF, Site, http_anywhere, pod, until
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.core.model.device import Device
from numaplace.core.model.names import ResourceName
from personas import AMD, INTEL, NVIDIA, SMARTER, SQUAT, SRIOV, Exit, Vendor
from relay_site import QUICK, SILENT_SECONDS, RelaySite, relay_site, soon

REPAIRED = "a vendor's device plugin lists invalid devices, which were removed"
ALL = (NVIDIA, AMD, INTEL, SRIOV, SQUAT, SMARTER)


@pytest.fixture
async def relay(site: Site) -> AsyncIterator[RelaySite]:
    async with relay_site(site) as made:
        yield made


def name(vendor: Vendor) -> ResourceName:
    return ResourceName(vendor.resource)


@pytest.mark.parametrize("vendor", ALL, ids=[one.name for one in ALL])
async def test_a_pod_gets_what_the_vendor_gives(relay: RelaySite, vendor: Vendor) -> None:
    async with relay.serving(vendor) as served:
        plugin = await relay.vendor(vendor)
        await relay.at_kubelet(vendor.resource)
        admission = await relay.site.admit("p", {name(vendor): 2})
        (ids,) = [held[name(vendor)] for held in admission.containers.values()]
        ((asked,),) = plugin.asked("Allocate")
        assert sorted(asked) == sorted(ids)
        assert plugin.service.streams == 1
        assert not plugin.asked("PreStartContainer"), "it is not announced"
        usual = {"PodResources List fails; decisions use the last known state"}
        if vendor is AMD:
            usual.add(REPAIRED)
        assert {line["event"] for line in served.log.troubles} <= usual


async def test_all_six_at_once(relay: RelaySite) -> None:
    async with relay.serving(*ALL, http=http_anywhere()):
        for vendor in ALL:
            await relay.vendor(vendor)
        for vendor in ALL:
            await relay.at_kubelet(vendor.resource)
        await relay.site.admit("p", {name(vendor): 1 for vendor in ALL})
        page = await relay.page()
        assert page["listening"]
        assert page["parked"] == []
        assert {one["resource"]: one["state"] for one in page["resources"]} == {
            vendor.resource: "serving" for vendor in ALL
        }


async def test_placement_follows_the_strategy(relay: RelaySite) -> None:
    async with relay.serving(NVIDIA, strategy="least-allocated"):
        await relay.vendor(NVIDIA)
        await relay.at_kubelet(NVIDIA.resource)
        landed = [await relay.site.nodes(f"p{number}", {GPU: 1}) for number in range(4)]
        assert sorted(landed, key=str) == [{0}, {0}, {1}, {1}]


async def test_a_lost_gpu_stops_no_pod(relay: RelaySite) -> None:
    """NVIDIA/k8s-device-plugin #2038: the plugin's own preference fails for every pod."""
    async with relay.serving(NVIDIA) as served:
        plugin = await relay.vendor(NVIDIA)
        await relay.at_kubelet(NVIDIA.resource)
        plugin.service.lose(plugin.service.devices[0].id)
        for number in range(3):
            await relay.site.admit(f"p{number}", {GPU: 2})
        assert served.count("numaplace_vendor_choices_total", result="failed") >= 1


async def test_numa_nodes_that_are_not_there_are_left_out(relay: RelaySite) -> None:
    async with relay.serving(AMD, SRIOV) as served:
        await relay.vendor(AMD)
        devices = [Device(f"0000:0{number}:00.0", (node,)) for number, node in enumerate((7, 0, 1))]
        await relay.vendor(SRIOV, devices=devices)
        await relay.at_kubelet(AMD.resource)
        await relay.at_kubelet(SRIOV.resource, 3)
        shown = served.service(SRIOV.resource).real_devices
        assert sorted(device.nodes for device in shown) == [(), (0,), (1,)]
        assert {device.nodes for device in served.service(AMD.resource).real_devices} == {()}, "all say -1"
        assert len(served.log.events(REPAIRED)) == 2, "each is said once"


async def test_an_empty_first_list_does_not_reach_the_kubelet(relay: RelaySite) -> None:
    async with relay.serving(INTEL) as served:
        plugin = await relay.vendor(INTEL)
        await relay.at_kubelet(INTEL.resource)
        seen: list[int] = []
        broadcaster = served.service(INTEL.resource).broadcaster
        watching = asyncio.ensure_future(_lengths(broadcaster, seen))
        plugin.crash(Exit(1, "restarted"))
        await until(lambda: plugin.exited)
        plugin.start()
        await until(lambda: plugin.service.lists_sent >= 2)
        await relay.site.admit("p", {name(INTEL): 1})
        watching.cancel()
        assert set(seen) <= {8}


async def _lengths(broadcaster, seen):
    current = broadcaster.current
    while True:
        current = await broadcaster.wait_change(current.version)
        seen.append(len(current.devices))


@pytest.mark.parametrize("vendor", ALL, ids=[one.name for one in ALL])
async def test_a_kubelet_restart_does_not_reach_the_vendor(relay: RelaySite, vendor: Vendor) -> None:
    async with relay.serving(vendor):
        plugin = await relay.vendor(vendor)
        await relay.at_kubelet(vendor.resource)
        registered = plugin.registered
        await relay.site.kubelet.restart()
        await relay.at_kubelet(vendor.resource)
        await relay.site.admit("p", {name(vendor): 1})
        assert plugin.registered == registered
        assert plugin.exited is None
        assert plugin.service.streams == 1


@pytest.mark.parametrize("vendor", ALL, ids=[one.name for one in ALL])
@pytest.mark.parametrize("end", ["terminate", "kill"])
async def test_a_pod_waits_for_a_vendor_that_restarts(relay: RelaySite, vendor: Vendor, end: str) -> None:
    async with relay.serving(vendor) as served:
        plugin = await relay.vendor(vendor)
        await relay.at_kubelet(vendor.resource)
        await getattr(plugin, end)()
        admitting = asyncio.ensure_future(relay.site.kubelet.admit(pod("p", {name(vendor): 1})))
        await until(lambda: served.log.events("a vendor's device plugin has disconnected"))
        assert relay.allocatable(vendor.resource) == 8
        plugin.start()
        assert (await admitting).admitted
        assert served.count("numaplace_vendor_outages_total") == 1


async def test_a_vendor_that_stays_away_fails_its_pods_after_the_grace(relay: RelaySite) -> None:
    async with relay.serving(SQUAT, relay_times=QUICK, http=http_anywhere()):
        plugin = await relay.vendor(SQUAT)
        await relay.at_kubelet(SQUAT.resource)
        await plugin.terminate()
        refused = await relay.site.kubelet.admit(pod("p", {name(SQUAT): 1}))
        assert not refused.admitted
        await soon(lambda: not relay.site.kubelet.endpoints)
        (resource,) = (await relay.page())["resources"]
        assert (resource["state"], resource["devices"], resource["healthy"]) == ("away", 8, 0)
        plugin.start()
        await relay.at_kubelet(SQUAT.resource)
        await soon(lambda: relay.allocatable(SQUAT.resource) == 8)
        await relay.site.admit("q", {name(SQUAT): 1})


async def test_a_plugin_that_is_let_go_is_not_away(relay: RelaySite) -> None:
    async with relay.serving(SQUAT) as served:
        await relay.vendor(SQUAT)
        await relay.at_kubelet(SQUAT.resource)
    assert not served.log.events("a vendor's device plugin has disconnected")
    assert served.count("numaplace_vendor_outages_total") == 0
    assert served.count("numaplace_vendor_connected") == 1


async def test_a_vendor_that_dies_in_the_middle_of_allocate_is_asked_again(relay: RelaySite) -> None:
    async with relay.serving(SQUAT):
        plugin = await relay.vendor(SQUAT)
        await relay.at_kubelet(SQUAT.resource)

        async def die(_request):
            plugin.service.allocate_hook = None
            plugin.crash(Exit(1, "in the middle"))

        plugin.service.allocate_hook = die
        admitting = asyncio.ensure_future(relay.site.kubelet.admit(pod("p", {name(SQUAT): 1})))
        await until(lambda: plugin.exited)
        plugin.start()
        assert (await admitting).admitted


async def test_a_stopped_vendor_holds_up_nobody_for_long(relay: RelaySite) -> None:
    async with relay.serving(NVIDIA, SQUAT, relay_times=replace(QUICK, silent=SILENT_SECONDS)) as served:
        stopped, other = await relay.vendor(NVIDIA), await relay.vendor(SQUAT)
        await relay.at_kubelet(NVIDIA.resource)
        await relay.at_kubelet(SQUAT.resource)
        stopped.stop()
        assert not (await relay.site.kubelet.admit(pod("p", {GPU: 8}))).admitted
        await relay.site.admit("q", {name(SQUAT): 1})
        assert other.asked("Allocate")
        assert len(served.log.events("a vendor's device plugin hangs")) == 1
        stopped.cont()
        await soon(lambda: served.log.events("a vendor's device plugin responds again"))
        await relay.at_kubelet(NVIDIA.resource)
        await relay.site.admit("r", {GPU: 1})


async def test_a_slow_vendor_is_given_its_time(relay: RelaySite) -> None:
    async with relay.serving(SQUAT, relay_times=QUICK):
        plugin = await relay.vendor(SQUAT)
        await relay.at_kubelet(SQUAT.resource)

        async def slow(_request):
            await asyncio.sleep(QUICK.slow * 5)

        plugin.service.allocate_hook = slow
        await relay.site.admit("p", {name(SQUAT): 1})


async def test_a_restarted_daemon_finds_its_vendors_again(relay: RelaySite) -> None:
    async with relay.serving(NVIDIA, SQUAT, accept=["squat.ai/*"]):
        plugins = [await relay.vendor(NVIDIA), await relay.vendor(SQUAT)]
        await relay.at_kubelet(NVIDIA.resource)
        await relay.at_kubelet(SQUAT.resource)
        memory = relay.folder / "relay.json"
        await soon(lambda: memory.exists() and len(json.loads(memory.read_text())["vendors"]) == 2)
    await soon(lambda: not any(one.service.streams for one in plugins))
    async with relay.serving(NVIDIA, SQUAT) as served:
        connected = "connected to a vendor's device plugin"
        await soon(lambda: len(served.log.events(connected)) >= 2)
        await relay.at_kubelet(NVIDIA.resource)
        await relay.at_kubelet(SQUAT.resource)
        await relay.site.admit("p", {GPU: 1, name(SQUAT): 1})


async def test_what_is_accepted_by_a_pattern_is_served(relay: RelaySite) -> None:
    async with relay.serving(accept=["nvidia.com/*"], resources=[], http=http_anywhere()) as served:
        await relay.vendor(NVIDIA)
        squat = await relay.vendor(SQUAT)
        await relay.at_kubelet(NVIDIA.resource)
        await relay.site.admit("p", {GPU: 1})
        await soon(lambda: squat.registered)
        (parked,) = (await relay.page())["parked"]
        assert parked["resource"] == SQUAT.resource
        assert "relay.accept" in parked["reason"]
        wanted = relay.site.config(
            resources=[],
            relay={"directory": str(relay.directory), "accept": ["*"]},
            http={"address": f"127.0.0.1:{served.node.port}"},
        )
        assert await served.node.apply(wanted)
        await relay.at_kubelet(SQUAT.resource)
        assert (await relay.page())["parked"] == []


async def test_a_resource_of_our_own_stays_ours(relay: RelaySite) -> None:
    own = {"name": VF, "sriov": {"drivers": ["iavf"]}}
    async with relay.serving(SQUAT, more=[own], accept=["*"], http=http_anywhere()):
        await relay.listening()
        await relay.vendor(SRIOV, resource=VF)
        await relay.vendor(SQUAT)
        await relay.at_kubelet(SQUAT.resource)
        (parked,) = await _parked(relay)
        assert "serves this resource itself" in parked["reason"]


async def _parked(relay: RelaySite, count: int = 1) -> list:
    for _ in range(2000):
        if len(parked := (await relay.page())["parked"]) >= count:
            return parked
        await asyncio.sleep(0.01)
    raise AssertionError(parked)


@pytest.mark.parametrize("resource", ["cpu", "memory", "kubernetes.io/batch", "hugepages-2Mi"])
async def test_a_forbidden_name_is_parked(relay: RelaySite, resource: str) -> None:
    async with relay.serving(SQUAT, accept=["*"], http=http_anywhere()):
        await relay.listening()
        await relay.register(resource_name=resource)
        (parked,) = await _parked(relay)
        assert parked["resource"] == resource


@pytest.mark.parametrize(
    "request_",
    [
        {"version": "v1alpha", "resource_name": "a.b/c"},
        {"endpoint": "../../x.sock", "resource_name": "a.b/c"},
        {"endpoint": "", "resource_name": "a.b/c"},
        {"endpoint": "kubelet.sock", "resource_name": "a.b/c"},
        {"endpoint": "x\0y", "resource_name": "a.b/c"},
        {"endpoint": "x" * 300, "resource_name": "a.b/c"},
        {"resource_name": ""},
        {"resource_name": "a b/c"},
        {"resource_name": "a.b/" + "c" * 5000},
    ],
)
async def test_a_malformed_registration_is_refused_and_said_once(relay: RelaySite, request_: dict) -> None:
    async with relay.serving(SQUAT, accept=["*"]) as served:
        await relay.listening()
        for _ in range(3):
            with pytest.raises(grpc.aio.AioRpcError) as refused:
                await relay.register(**request_)
            assert refused.value.code() is grpc.StatusCode.INVALID_ARGUMENT
        (line,) = served.log.events("a vendor's device plugin cannot register")
        assert len(json.dumps(line)) < 600
        await relay.vendor(SQUAT)
        await relay.at_kubelet(SQUAT.resource)


async def test_a_living_vendor_keeps_its_resource(relay: RelaySite) -> None:
    """The generic plugin's sockets have another name at each start."""
    async with relay.serving(SQUAT, http=http_anywhere()):
        first = await relay.vendor(SQUAT)
        await relay.at_kubelet(SQUAT.resource)
        second = await relay.vendor(SQUAT, started=1_800_000_000)
        (parked,) = await _parked(relay)
        assert "when the other exits" in parked["reason"]
        await relay.site.admit("p", {name(SQUAT): 1})
        assert first.asked("Allocate")
        await first.terminate()
        await relay.site.admit("q", {name(SQUAT): 1})
        assert second.asked("Allocate")


async def test_of_one_socket_the_newest_process_wins(relay: RelaySite) -> None:
    async with relay.serving(NVIDIA) as served:
        first = await relay.vendor(NVIDIA)
        await relay.at_kubelet(NVIDIA.resource)
        second = await relay.vendor(NVIDIA)
        await soon(lambda: len(served.log.events("connected to a vendor's device plugin")) == 2)
        assert first.service.streams == 1, "its stream stays open"
        await relay.site.admit("p", {GPU: 1})
        assert second.asked("Allocate")
        assert not first.asked("Allocate")
        await first.kill()
        await relay.site.admit("q", {GPU: 1})


async def test_options_that_change_reach_the_kubelet(relay: RelaySite) -> None:
    async with relay.serving(SQUAT) as served:
        plugin = await relay.vendor(SQUAT)
        await relay.at_kubelet(SQUAT.resource)
        await relay.site.admit("p", {name(SQUAT): 1})
        plugin.service.options = pb.DevicePluginOptions(pre_start_required=True)
        await plugin.terminate()
        plugin.start()
        await soon(lambda: len(served.log.events("registered")) == 2)
        await relay.at_kubelet(SQUAT.resource)
        await soon(lambda: len(relay.site.kubelet.endpoints) == 1)
        async with relay.site.plugin(name(SQUAT)) as stub:
            options = await stub.GetDevicePluginOptions(pb.Empty())
            assert options.pre_start_required
            await stub.PreStartContainer(pb.PreStartContainerRequest(devices_ids=["d"]))
        prepared = [call.request for call in plugin.service.calls if call.method == "PreStartContainer"]
        assert [list(request.devices_ids) for request in prepared] == [["d"]]


async def test_a_vendor_that_registered_while_the_kubelet_was_down(relay: RelaySite) -> None:
    await relay.site.kubelet.stop()
    async with relay.serving(SQUAT):
        plugin = await relay.vendor(SQUAT)
        await soon(lambda: plugin.service.streams)
        await relay.site.kubelet.start()
        await relay.at_kubelet(SQUAT.resource)


async def test_a_flood_of_registrations_holds_up_nobody_else(relay: RelaySite) -> None:
    async with relay.serving(SQUAT, accept=["*"], http=http_anywhere()) as served:
        await relay.listening()
        names = [{"resource_name": f"flood.example/r{number}"} for number in range(400)]
        flood = [asyncio.ensure_future(relay.register(*names[first::20])) for first in range(20)]
        await relay.vendor(SQUAT)
        await relay.at_kubelet(SQUAT.resource)
        await asyncio.gather(*flood)
        page = await relay.page()
        assert len(page["resources"]) <= 65
        assert len(page["parked"]) <= 256
        assert len(served.log.lines) < 400


async def test_a_list_that_is_too_large_changes_nothing(relay: RelaySite) -> None:
    async with relay.serving(SQUAT) as served:
        plugin = await relay.vendor(SQUAT)
        await relay.at_kubelet(SQUAT.resource)
        plugin.service.set_devices([Device(f"d{number:08d}".ljust(2000, "x")) for number in range(10_000)])
        await soon(lambda: served.count("numaplace_vendor_lists_refused_total"))
        assert len(served.service(SQUAT.resource).real_devices) == 8
        assert len(served.log.events("a vendor's device plugin sent an unusable list of devices")) == 1


async def test_the_folder_is_for_root_only(relay: RelaySite) -> None:
    relay.directory.mkdir(mode=0o755)
    relay.directory.chmod(0o755)
    async with relay.serving(SQUAT):
        await relay.listening()
        assert relay.directory.stat().st_mode & 0o777 == 0o700


async def test_a_socket_of_another_user_is_not_dialled(
    relay: RelaySite, monkeypatch: pytest.MonkeyPatch
) -> None:
    uid = os.geteuid()
    if uid == 0:
        monkeypatch.setattr("numaplace.adapters.kubelet.sockets.TRUSTED_USERS", frozenset())
    monkeypatch.setattr("numaplace.adapters.kubelet.sockets.os.geteuid", lambda: uid + 1)
    async with relay.serving(SQUAT) as served:
        await relay.vendor(SQUAT)
        (line,) = await soon(lambda: served.log.events("a vendor's device plugin cannot be reached"))
        assert "not root" in line["reason"]


async def test_the_sr_iov_plugin_is_found_in_the_registry(relay: RelaySite) -> None:
    async with relay.serving(SRIOV):
        await soon((relay.folder / "plugins_registry").is_dir)
        plugin = await relay.vendor(SRIOV, registry=True)
        await relay.at_kubelet(SRIOV.resource)
        await relay.site.admit("p", {name(SRIOV): 2})
        assert plugin.asked("Allocate")


async def test_numa_nodes_by_a_rule(relay: RelaySite) -> None:
    rule = {"numaFrom": "file", "numaFile": str(relay.folder / "numa.yaml")}
    (relay.folder / "numa.yaml").write_text('"*-a": 0\n"*-b": 1\n')
    resource = {"name": SQUAT.resource, "relay": rule}
    async with relay.serving(resources=[resource]) as served:
        await relay.vendor(SQUAT, devices=[Device("x-a"), Device("y-b"), Device("z")])
        await relay.at_kubelet(SQUAT.resource, 3)
        nodes = {one.id: one.nodes for one in served.service(SQUAT.resource).real_devices}
        assert nodes == {"x-a": (0,), "y-b": (1,), "z": ()}


async def test_numa_nodes_that_could_not_be_read_are_looked_up_again(
    relay: RelaySite, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("numaplace.daemon.features.relay.supply.LOOKUP_AGAIN_SECONDS", 0.05)
    file = relay.folder / "numa.yaml"
    file.write_text("[")
    resource = {"name": SQUAT.resource, "relay": {"numaFrom": "file", "numaFile": str(file)}}
    async with relay.serving(resources=[resource]) as served:
        await relay.vendor(SQUAT, devices=[Device("x-a")])
        await relay.at_kubelet(SQUAT.resource, 1)
        await soon(
            lambda: served.log.events("a vendor's device plugin has devices whose NUMA nodes are not found")
        )
        file.write_text('"x-a": 1\n')
        await soon(lambda: [one.nodes for one in served.service(SQUAT.resource).real_devices] == [(1,)])


async def test_readiness_waits_for_no_vendor(relay: RelaySite) -> None:
    async with relay.serving(SQUAT, http=http_anywhere()) as served:
        await relay.listening()
        status, text = await served.page("/readyz")
        assert status == 200
        assert f"no device plugin has registered {SQUAT.resource} yet" in text


async def test_a_plugin_that_looks_only_at_its_own_socket_comes_back_without_a_memory(
    relay: RelaySite,
) -> None:
    """It is registered, as far as it knows: a starting kubelet would have removed its socket."""
    async with relay.serving(SRIOV):
        plugin = await relay.vendor(SRIOV)
        await relay.at_kubelet(SRIOV.resource)
        await soon((relay.folder / "relay.json").exists)
    (relay.folder / "relay.json").unlink()
    async with relay.serving(SRIOV, relay_times=replace(QUICK, forgotten=0.2)) as served:
        await relay.at_kubelet(SRIOV.resource)
        await soon(lambda: served.log.events("connected to a vendor's device plugin"))
        assert plugin.exited is None
        await relay.site.admit("p", {name(SRIOV): 1})


async def test_the_devices_of_a_plugin_that_is_slow_to_list_are_remembered(relay: RelaySite) -> None:
    async with relay.serving(SQUAT):
        # At the vendor's own pace: it starts its server anew 5 s after ours.
        plugin = await relay.vendor(SQUAT, pace=1.0)
        await relay.at_kubelet(SQUAT.resource)
        memory = relay.folder / "relay.json"
        await soon(lambda: memory.exists() and json.loads(memory.read_text())["vendors"][0]["devices"])
    await soon(lambda: not plugin.service.streams)

    enter = plugin.service.enter

    async def no_list(method: str, request: object) -> None:
        await enter(method, request)
        if method == "ListAndWatch":
            await asyncio.Event().wait()

    plugin.service.enter = no_list
    async with relay.serving(SQUAT):
        await relay.at_kubelet(SQUAT.resource)
        await relay.site.admit("p", {name(SQUAT): 1})


async def test_a_restarted_daemon_is_ready_with_the_devices_of_plugins_that_are_not_back(
    relay: RelaySite,
) -> None:
    async with relay.serving(accept=["*"], resources=[]):
        plugin = await relay.vendor(INTEL)
        await relay.at_kubelet(INTEL.resource)
        memory = relay.folder / "relay.json"
        await soon(lambda: memory.exists() and json.loads(memory.read_text())["vendors"])
    await plugin.kill()
    async with relay.serving(accept=["*"], resources=[], http=http_anywhere()) as served:
        await served.says()
        # The list has been sent; on a busy machine the kubelet reads it a moment later.
        await relay.at_kubelet(INTEL.resource)
        await relay.listening()
        admitting = asyncio.ensure_future(relay.site.kubelet.admit(pod("p", {name(INTEL): 1})))
        plugin.start()
        assert (await admitting).admitted
