"""Attaching under the rules of kubelets before 1.37. e2e/test_hand_back.py has real ones, and real kills."""

from __future__ import annotations

import asyncio
import os
import socket
from contextlib import AsyncExitStack, contextmanager
from dataclasses import replace

import pytest
from attach_site import attach_site
from daemon_site import GPU, until
from numaplace.adapters.kubelet.attach_records import RecordFile, pending_records, record_files
from numaplace.adapters.kubelet.constants import ATTACH_RECORDS, OWN_FOLDER
from numaplace.adapters.kubelet.hand_back import HandBack, begin_for_frozen_daemon, hand_back_abandoned
from numaplace.adapters.kubelet.plugin.server import PluginServer
from numaplace.daemon.features.relay.attach import attacher
from numaplace.daemon.watchdog import program
from personas import AMD, NVIDIA, SRIOV
from relay_site import QUICK

NEWER = replace(NVIDIA, socket="shared-gpu.sock")
KUBEVIRT = replace(NVIDIA, socket="kubevirt-nvidia.com-gpu.sock")


@pytest.fixture
async def node(site, api, monkeypatch):
    for name, value in {"TICK_SECONDS": 0.2, "UNCALLED_SECONDS": 0.2, "SCANS_PER_SECOND": 20}.items():
        monkeypatch.setattr(attacher, name, value)
    async with attach_site(site, api) as made:
        made.set_version("v1.34.3")
        yield made


@pytest.fixture
def losses(node, monkeypatch):
    """The resources whose devices the kubelet has marked as unhealthy, however briefly."""
    lost, manager = [], type(node.kubelet._node.devices)
    lose = manager.lose
    monkeypatch.setattr(manager, "lose", lambda self, resource: (lost.append(resource), lose(self, resource)))
    return lost


def closed_streams(plugin):
    return [call.method for call in plugin.service.calls].count("ListAndWatch") - plugin.service.streams


async def assert_serves_alone(node, plugin):
    """The kubelet calls the plugin, has closed none of its streams, and notices its exit."""
    await until(lambda: node.kubelet.allocatable(plugin.resource))
    before = len(plugin.asked("Allocate"))
    await node.site.admit("alone", {plugin.resource: 1})
    assert len(plugin.asked("Allocate")) == before + 1
    assert closed_streams(plugin) == 0
    assert not record_files(node.kubelet.device_plugins_dir)
    await plugin.kill()
    await until(lambda: not node.kubelet.allocatable(plugin.resource))


@contextmanager
def as_if_killed():
    """A daemon that leaves in this context only ends its stream, and unlocks its record."""

    async def nothing(_):
        return False

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(HandBack, "begin", nothing)
        patch.setattr(HandBack, "finish", nothing)
        yield


async def abandon(node):
    with as_if_killed():
        async with node.serving():
            await node.attached(GPU)
    await until(lambda: not node.kubelet.allocatable(GPU))
    return node.kubelet.device_plugins_dir


async def newer_plugin(node, old, suffix):
    new = await node.vendor(NEWER, [replace(one, id=one.id + suffix) for one in old.service.devices])
    await until(lambda: new.service.lists_sent and new.service.devices[0].id in node.kubelet.allocatable(GPU))
    return new


@pytest.mark.parametrize("version", ["v1.31.4", "v1.37.2"])
@pytest.mark.parametrize("vendor", [NVIDIA, SRIOV], ids=lambda one: one.name)
async def test_an_exit_leaves_no_gap(node, losses, vendor, version):
    node.set_version(version)
    plugin = await node.vendor(vendor)
    async with node.serving():
        await node.attached(vendor.resource)
        homes = [await node.site.nodes(f"p{n}", {vendor.resource: 1}) for n in range(4)]
    assert (homes, losses) == ([{0}, {1}, {0}, {1}], [])
    assert not list((node.kubelet.device_plugins_dir / OWN_FOLDER).glob("*.sock"))
    await assert_serves_alone(node, plugin)


async def test_an_upgrade_and_a_reload_leave_no_gap(node, losses):
    plugin = await node.vendor(NVIDIA)
    async with AsyncExitStack() as old:
        await old.enter_async_context(node.serving())
        first = await node.attached(GPU)
        async with node.serving() as served:
            await old.aclose()
            await node.attached(GPU, but=first)
            http = {"address": served.node.services.config().http.address}
            assert await served.node.apply(node.site.config(**node.settings({"exclude": [GPU]}, http=http)))
            await until(lambda: not record_files(node.kubelet.device_plugins_dir))
            assert not losses
            await assert_serves_alone(node, plugin)


async def test_an_exit_during_the_registration_leaves_no_gap(node, losses, monkeypatch):
    plugin, published, publish = await node.vendor(NVIDIA), asyncio.Event(), PluginServer.publish
    monkeypatch.setattr(PluginServer, "publish", lambda self: (publish(self), published.set()))
    async with node.serving():
        await published.wait()
    assert not losses
    await assert_serves_alone(node, plugin)


@pytest.mark.parametrize("vendor", [AMD, KUBEVIRT, NEWER], ids=lambda one: one.socket)
async def test_a_plugin_that_may_not_bear_several_streams_is_left_alone(node, vendor):
    plugin = await node.vendor(vendor)
    async with node.serving(resources=[{"name": vendor.resource, "relay": {"socket": plugin.endpoint}}]):
        assert "needs kubelet 1.37" in (await node.obstacle(vendor.resource, "kubelet-too-old"))["reason"]
    assert len(node.kubelet.registrations) == 1


async def test_a_redirected_plugin_returns_to_the_kubelet_without_a_gap(node, losses):
    async with node.serving(relay={"accept": [GPU]}, relay_times=replace(QUICK, grace=1000)) as served:
        await node.relay.listening()
        redirected = await node.relay.vendor(NVIDIA)
        await node.relay.at_kubelet(GPU)
        await redirected.terminate()
        plugin = await node.vendor(NVIDIA)
        [_, former] = node.endpoints(GPU)
        relayed = served.node.resources[GPU].supply._relayed
        await until(lambda: relayed.away)
        served.clock.skip(1000)
        relayed.changed.notify()
        await node.attached(GPU, but=former)
    assert not losses
    await assert_serves_alone(node, plugin)


async def test_numaplace_does_not_attach_without_a_record(node):
    await node.vendor(NVIDIA)
    (own := node.kubelet.device_plugins_dir / OWN_FOLDER).mkdir()
    (own / ATTACH_RECORDS).touch()
    async with node.serving():
        assert "cannot be written" in (await node.obstacle(GPU, "unreachable"))["reason"]
        assert len(node.kubelet.registrations) == 1
        (own / ATTACH_RECORDS).unlink()
        await node.attached(GPU)


async def test_the_devices_stay_away_after_the_plugin_has_ended_its_stream(node):
    plugin = await node.vendor(NVIDIA)
    async with node.serving():
        await node.attached(GPU)
        plugin.service.end_streams()
        await until(lambda: not record_files(node.kubelet.device_plugins_dir))
    assert len(node.kubelet.registrations) == 2
    assert not node.kubelet.allocatable(GPU)


@pytest.mark.parametrize("returns", [False, True], ids=["exits", "restarts"])
async def test_the_kubelet_learns_the_state_of_a_plugin_that_exits_between_the_steps(
    node, monkeypatch, returns
):
    plugin, finish_calls = await node.vendor(NVIDIA), PluginServer.finish_calls

    async def after_step_two(server):
        await plugin.kill()
        await until(lambda: len(node.kubelet.endpoints) == 1)
        assert node.kubelet.allocatable(GPU), "the kubelet has missed the exit"
        if returns:
            plugin.start()
            await until(lambda: plugin.registered == 2)
        await finish_calls(server)

    monkeypatch.setattr(PluginServer, "finish_calls", after_step_two)
    async with node.serving():
        await node.attached(GPU)
    await until(lambda: bool(node.kubelet.allocatable(GPU)) is returns)
    if returns:
        await node.site.admit("p", {GPU: 1})


@pytest.mark.parametrize(
    ("suffix", "leaves"), [("::0", "at once"), ("::0", "killed"), ("", "after a pod"), ("", "killed")]
)
async def test_a_newer_plugin_keeps_the_resource_and_its_stream(node, losses, suffix, leaves):
    old = await node.vendor(NVIDIA)
    node.site.poll_seconds = 0.1
    async with AsyncExitStack() as stack, node.serving() as served:
        await node.attached(GPU)
        await served.listed(2)
        new = await newer_plugin(node, old, suffix)
        if not suffix:
            await node.site.admit("unseen", {GPU: 1})
        if leaves != "at once":
            await until(lambda: node.kubelet.registrations[-1].problem, "step 2")
        if leaves == "killed":
            stack.enter_context(as_if_killed())
    await hand_back_abandoned(node.kubelet.device_plugins_dir)
    await node.site.admit("p", {GPU: 1})
    assert (losses, closed_streams(new)) == ([], 0)
    assert not old.asked("Allocate")


async def test_the_plugin_gets_the_resource_back_when_the_newer_one_has_gone(node):
    old = await node.vendor(NVIDIA)
    async with node.serving():
        first = await node.attached(GPU)
        new = await newer_plugin(node, old, "::0")
        await until(lambda: node.kubelet.registrations[-1].problem, "step 2")
        await new.kill()
        await node.attached(GPU, but=first)
    await assert_serves_alone(node, old)


async def test_another_programs_new_socket_is_no_newer_plugin(node, losses):
    plugin = await node.vendor(NVIDIA)
    with socket.socket(socket.AF_UNIX) as other:
        async with node.serving():
            await node.attached(GPU)
            other.bind(str(node.kubelet.device_plugins_dir / "kvm.sock"))
            other.listen()
    assert not losses
    await assert_serves_alone(node, plugin)


async def test_a_daemon_that_does_not_attach_hands_an_abandoned_resource_back(node):
    plugin = await node.vendor(NVIDIA)
    directory = await abandon(node)
    assert [record.resource for record in pending_records(directory)] == [GPU]
    async with node.serving(relay={"attach": False}):
        await until(lambda: not record_files(directory))
    await assert_serves_alone(node, plugin)


async def test_the_record_of_a_running_daemon_is_left_alone(node):
    await node.vendor(NVIDIA)
    async with node.serving():
        await node.attached(GPU)
        directory = node.kubelet.device_plugins_dir
        assert await hand_back_abandoned(directory)
        assert RecordFile.of(directory, GPU).read().socket == NVIDIA.socket
        assert not pending_records(directory)
        await begin_for_frozen_daemon(directory, os.getppid())
        assert len(node.kubelet.registrations) == 2


async def test_the_record_stays_while_the_plugin_does_not_respond(node):
    plugin = await node.vendor(NVIDIA)
    directory = await abandon(node)
    plugin.stop()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("numaplace.adapters.kubelet.hand_back.CALL_SECONDS", 0.1)
        assert not await hand_back_abandoned(directory)
    plugin.cont()
    assert await hand_back_abandoned(directory)
    await assert_serves_alone(node, plugin)


@pytest.mark.parametrize("change", ["kubelet", "plugin", "newer plugin", "content"])
async def test_an_outdated_record_is_removed_without_a_registration(node, change):
    plugin = await node.vendor(NVIDIA)
    directory = await abandon(node)
    match change:
        case "kubelet":
            await node.kubelet.restart()
            await until(lambda: plugin.registered == 2)
        case "plugin":
            await plugin.kill()
            await node.vendor(NVIDIA)
        case "newer plugin":
            await newer_plugin(node, plugin, "::0")
        case "content":
            next((directory / OWN_FOLDER / ATTACH_RECORDS).iterdir()).write_text('{"resource": "nvi')
    before = node.kubelet.registrations
    assert await hand_back_abandoned(directory)
    assert (node.kubelet.registrations, record_files(directory)) == (before, [])


def test_the_watchdog_knows_the_directory_of_the_records():
    assert program.ATTACH_RECORDS.decode() == ATTACH_RECORDS
