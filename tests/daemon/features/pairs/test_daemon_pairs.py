"""GPU and NIC under one PCIe switch, from the host's sysfs to the page, the Event's data and the metric."""

import json
import threading
from collections.abc import AsyncIterator
from typing import Any

import pytest
from attach_site import attach_site
from daemon_site import GPU, MACHINE, VF, Served, Site, until
from demo.emulator.smallplugin import SmallPlugin, device
from doubles.host import FakeHost
from in_memory import short_folder
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId
from numaplace.daemon.features.pairs import feature
from numaplace.demo.emulator import KubeletEmulator
from personas import NVIDIA, SRIOV, Persona
from relay_site import relay_site

SWITCHES = 4
PAGES: dict[str, Any] = {"http": {"address": "127.0.0.1:0"}}


@pytest.fixture
async def four_switches() -> AsyncIterator[Site]:
    """Two switches on each NUMA node, each with a GPU and a NIC of four VFs. ``truth``: id -> its switch."""
    with short_folder() as root:
        host = FakeHost(root / "host")
        truth = {}
        for node in (0, 1):
            host.numa_node(node, cpus=f"{node * 8}-{node * 8 + 7}", memory_bytes=32 << 30)
        for number in range(SWITCHES):
            bus = 0x10 + 0x20 * number
            gpu, pf = f"0000:{bus + 3:02x}:00.0", f"0000:{bus + 4:02x}:00.0"
            bridges = (f"pci0000:{bus:02x}", f"0000:{bus:02x}:01.0", f"0000:{bus + 1:02x}:00.0")
            host.put_below(gpu, *bridges, f"0000:{bus + 2:02x}:00.0")
            host.put_below(pf, *bridges, f"0000:{bus + 2:02x}:01.0")
            truth[host.gpu("nvidia", gpu, numa=number // 2)] = number
            truth |= dict.fromkeys(host.pf(pf, f"ens{number}", numa=number // 2, vfs=4), number)
        kubelet = KubeletEmulator(root, MACHINE, seed=7)
        async with kubelet:
            yield Site(root, host, kubelet, truth)


@pytest.mark.parametrize("order", [(VF, GPU), (GPU, VF)])
@pytest.mark.parametrize("strategy", ["none", "most-allocated", "least-allocated"])
async def test_four_pods_get_four_switches(four_switches: Site, strategy: str, order: Any) -> None:
    """Whichever the kubelet asks for first: what it asks for next is learnt from the first pod."""
    site = four_switches
    async with site.serving(wait=False, strategy=strategy) as served:
        await site.kubelet.wait_registered(VF, count=16, timeout_seconds=30.0)
        await site.kubelet.wait_registered(GPU, count=4, timeout_seconds=30.0)
        switches = []
        for number in range(SWITCHES):
            admission = await site.admit(f"p{number}", {GPU: 1, VF: 1}, resource_order=order)
            (switch,) = site.nodes_of(admission)
            switches.append(switch)
        assert sorted(switches) == [0, 1, 2, 3]
        levels = [pair["level"] for line in served.log.events("decision") for pair in line["pairs"]]
        assert set(levels) == {"PIX"}


async def test_a_late_lookup_keeps_the_positions_of_discovered_devices(site: Site, monkeypatch) -> None:
    """The lookup is for the devices of the plugin that served the resource before."""
    site.poll_seconds = 0.2
    discovered, lookups, find_places = threading.Event(), [], feature.classify

    def slowly(*arguments, **keywords):
        lookups.append(threading.current_thread())
        discovered.wait(30)
        return find_places(*arguments, **keywords)

    async with site.serving():
        assert await site.nodes("running", {GPU: 2, VF: 2}) == {0}
    monkeypatch.setattr(feature, "classify", slowly)
    gpus = [one for one in site.document()["resources"] if one["name"] == GPU]
    async with site.serving(resources=gpus) as served:
        async with SmallPlugin(site.kubelet.device_plugins_dir, VF, [device("other", [0])]) as plugin:
            await plugin.register()
            await until(lambda: lookups)
        await served.node.apply(site.config())
        await site.registered()
        discovered.set()
        await until(lambda: len(lookups) > 1 or not lookups[0].is_alive())
        await served.listed(1)
        assert await site.nodes("new", {GPU: 1, VF: 1}, resource_order=(GPU, VF)) == {1}


async def topology(served: Served) -> dict[str, Any]:
    status, text = await served.page("/topology")
    assert status == 200
    page: dict[str, Any] = json.loads(text)
    return page


async def test_the_page_and_the_metric(four_switches: Site) -> None:
    site = four_switches
    async with site.serving(wait=False, **PAGES) as served:
        await site.kubelet.wait_registered(VF, count=16, timeout_seconds=30.0)
        await site.kubelet.wait_registered(GPU, count=4, timeout_seconds=30.0)
        admission = await site.admit("p", {GPU: 1, VF: 1})
        held = admission.containers["main"]
        await served.listed(1)
        page = await topology(served)
        assert [(one["resource"], one["kind"], len(one["ids"])) for one in page["devices"]] == [
            *[(VF, "nic", 4)] * SWITCHES,
            *[(GPU, "gpu", 1)] * SWITCHES,
        ]
        (container,) = page["containers"]
        assert container["pairs"] == [{"ids": [*held[GPU], *held[VF]], "level": "PIX"}]
        await served.shows(1, "numaplace_paired_containers", level="PIX")
        await served.shows(0, "numaplace_paired_containers", level="NODE")


def gpus_of(site: Site) -> list[Device]:
    return [Device(DeviceId(one), (switch // 2,)) for one, switch in site.truth.items() if "GPU" in one]


async def located(served: Served, resource: str) -> None:
    """Wait until it is known where the resource's devices are."""
    while not any(one["resource"] == resource for one in (await topology(served))["devices"]):
        await served.listed(1)


async def test_the_vf_follows_a_gpu_of_a_plugin_that_registers_with_the_kubelet(four_switches: Site) -> None:
    """NVIDIA's plugin beside numaplace's VFs: its ids lead to the GPUs."""
    site = four_switches
    site.poll_seconds = 0.2
    own = [one for one in site.document()["resources"] if one["name"] == VF]
    async with (
        Persona(NVIDIA, site.kubelet.device_plugins_dir, gpus_of(site)),
        site.serving(wait=False, resources=own, **PAGES) as served,
    ):
        await site.kubelet.wait_registered(VF, count=16, timeout_seconds=30.0)
        await site.kubelet.wait_registered(GPU, count=SWITCHES, timeout_seconds=30.0)
        await located(served, GPU)
        for number in range(SWITCHES):
            admission = await site.admit(f"p{number}", {GPU: 1, VF: 1}, resource_order=(GPU, VF))
            assert len(site.nodes_of(admission)) == 1


async def test_relayed_gpus_and_own_vfs_form_pairs(four_switches: Site) -> None:
    four_switches.poll_seconds = 0.2
    async with relay_site(four_switches) as relay:
        own = [one for one in four_switches.document()["resources"] if one["name"] == VF]
        switches = dict(four_switches.truth)
        async with relay.serving(NVIDIA, more=own, **PAGES) as served:
            await relay.vendor(NVIDIA, devices=gpus_of(four_switches))
            await relay.at_kubelet(GPU, SWITCHES)
            await relay.at_kubelet(VF, 16)
            await located(served, GPU)
            for number in range(SWITCHES):
                order = (GPU, VF) if number % 2 else (VF, GPU)
                admission = await four_switches.admit(f"p{number}", {GPU: 1, VF: 1}, resource_order=order)
                held = admission.containers["main"]
                assert len({switches[one] for ids in held.values() for one in ids}) == 1


async def test_relayed_gpus_get_the_numa_nodes_of_the_topology_file(four_switches: Site) -> None:
    """As on AWS's g5: sysfs has no NUMA node for them, so the vendor's plugin publishes none."""
    site = four_switches
    file = site.root / "topo.xml"
    file.write_text('<system><cpu numaid="1"><pci busid="0000:13:00.0"/></cpu></system>')
    site.host.set_numa("0000:13:00.0", -1)
    host = site.document()["host"] | {"topologyFile": str(file)}
    async with relay_site(site) as relay, relay.serving(NVIDIA, host=host, **PAGES) as served:
        await relay.vendor(NVIDIA, devices=[Device(DeviceId("nvidia0")), Device(DeviceId("42"))])
        await relay.at_kubelet(GPU, 2)
        published = {id_: device.nodes for id_, device in site.kubelet.published(GPU).items()}
        assert published == {"nvidia0": (1,), "42": ()}
        await served.shows(1, "numaplace_devices_without_pci_path", resource=GPU)
        await until(lambda: served.log.events("host.topologyFile does not describe this host"))


async def test_attached_devices_keep_their_pci_paths_when_their_plugins_restart(
    four_switches: Site, api
) -> None:
    site = four_switches
    async with attach_site(site, api) as node, node.serving(strategy="most-allocated") as served:
        plugins = []
        for vendor in (NVIDIA, SRIOV):
            ids = [one for one in site.truth if one.startswith("GPU-") == (vendor is NVIDIA)]
            plugins.append(await node.vendor(vendor, [Device(one, (site.truth[one] // 2,)) for one in ids]))
        for number in range(SWITCHES):
            fronts = [await node.attached(plugin.resource) for plugin in plugins]
            await until(
                lambda: sum(len(one.sites) for one in served.node.services.state.now.located.values()) == 20
            )
            order = (GPU, SRIOV.resource)
            assert len(await site.nodes(f"p{number}", dict.fromkeys(order, 1), resource_order=order)) == 1
            if number == 1:
                for plugin, front in zip(plugins, fronts, strict=True):
                    await plugin.kill()
                    plugin.start()
                    await node.attached(plugin.resource, but=front)
