"""GPUs of KubeVirt's plugins and Gaudi's lead their VFs, although their names and ids are unusual."""

import threading
from dataclasses import replace

import msgspec
import pytest
import servers
from daemon_site import until
from numaplace.api.state import State
from numaplace.core.model.device import Device
from numaplace.core.model.vendors import socket_patterns
from numaplace.core.scheduling.labels import fit_labels
from numaplace.daemon.features.pairs import feature
from personas import SRIOV
from vendor_server import OBSERVE, vendor_server

LAYOUT = ["(GN) (GN)"] * 2
CARDS = [one for one in servers.functions(LAYOUT) if one.letter == "G"]
MODEL, VF = "nvidia.com/GH100_H100", SRIOV.resource
KUBEVIRT = replace(SRIOV, name="kubevirt", resource=MODEL, socket="kubevirt-nvidia.com-GH100_H100.sock")
NVIDIAS = replace(KUBEVIRT, socket="kubevirt-GH100_H100.sock")
GAUDI = replace(SRIOV, name="gaudi", resource="habana.ai/gaudi", socket="gaudi_habanalabs.sock")


def iommu_groups(tree):
    """The numbers run against the order of the cards, so that the first ids form no pair."""
    for number, card in enumerate(CARDS):
        address = card.path[-1]
        tree.link(f"sys/kernel/iommu_groups/{99 - number}/devices/{address}", tree.pci(address))
    return [Device(str(99 - number), (card.numa,)) for number, card in enumerate(CARDS)]


async def attach(server, vendor, devices, *, located=True):
    await server.vendor(vendor, devices)
    await server.attached(vendor.resource)
    state = server.relay.served.node.services.state
    await until(lambda: not located or state.now.located[vendor.resource].sites, "the PCI paths")


@pytest.mark.parametrize("vendor", [KUBEVIRT, NVIDIAS], ids=["virt-handler", "NVIDIA's"])
async def test_each_gpu_of_a_virtual_machine_gets_the_vf_of_its_switch(root, api, vendor):
    async with vendor_server(root, api, LAYOUT) as server, server.serving(strategy="most-allocated"):
        gpus = iommu_groups(server.site.host.tree)
        await attach(server, vendor, gpus)
        await attach(server, SRIOV, server.nics)
        beside = {gpu.id: vf.id for gpu, vf in zip(gpus, server.nics, strict=True)}
        for name, order in (("a", (VF, MODEL)), ("b", (MODEL, VF)), ("c", (MODEL, VF))):
            given = (await server.site.admit(name, {MODEL: 1, VF: 1}, resource_order=order)).containers[
                "main"
            ]
            assert [beside[gpu] for gpu in given[MODEL]] == list(given[VF])
        assert "pci-path-unknown" not in await server.text("doctor", "-o", "json")


async def test_the_variables_have_the_address_behind_an_iommu_group(root, api):
    async with vendor_server(root, api, LAYOUT) as server, server.serving(variables=True):
        await attach(server, KUBEVIRT, iommu_groups(server.site.host.tree))
        env = (await server.site.admit("all", {MODEL: 4})).edits["main"][MODEL].env
    assert env["NUMAPLACE_GPU_IDS"] == "99 98 97 96"
    assert env["NUMAPLACE_GPU_PCI"].split() == [card.path[-1] for card in CARDS]


@pytest.mark.parametrize(
    ("socket", "goal"), [("kubevirt-example.com-large.sock", "pack"), ("counters.sock", "spread")]
)
async def test_assess_packs_numbered_devices_only_if_they_are_gpus(root, api, socket, goal):
    async with vendor_server(root, api, LAYOUT) as server:
        await server.vendor(
            replace(KUBEVIRT, resource="example.com/large", socket=socket),
            iommu_groups(server.site.host.tree),
        )
        await server.vendor(SRIOV, server.nics)
        async with server.serving(**OBSERVE):
            await server.sees(resources=2)
            assert f"goal: {goal}" in await server.text("assess")


@pytest.mark.parametrize("finishing", [0, 1], ids=["starved", "hanging"])
async def test_a_late_lookup_still_locates_the_devices(root, api, monkeypatch, finishing):
    look_up, releases = feature.classify, []

    def blocking(roots, masks, **options):
        if masks.get(VF):
            releases.append(release := threading.Event())
            release.wait()
        return look_up(roots, masks, **options)

    monkeypatch.setattr(feature, "classify", blocking)
    monkeypatch.setattr(feature, "LIMIT_SECONDS", 0.02)
    async with vendor_server(root, api, LAYOUT) as server:
        await server.vendor(SRIOV, server.nics)
        try:
            async with server.serving(**OBSERVE):
                state = server.relay.served.node.services.state
                await until(lambda: len(releases) > 1, "the repeated lookup")
                releases[finishing].set()
                await until(lambda: VF in state.now.located and state.now.located[VF].sites, "the PCI paths")
        finally:
            for release in releases:
                release.set()


async def test_vgpus_are_not_stacked_on_one_card(root, api, monkeypatch):
    """The host is read only once a pod waits for that, as if the pod had come with the plugin."""
    is_awaited, classify, classified = threading.Event(), feature.classify, feature.PairsFeature.classified

    def late(*arguments, **options):
        is_awaited.wait(60)
        return classify(*arguments, **options)

    def awaited(self):
        is_awaited.set()
        return classified(self)

    monkeypatch.setattr(feature, "classify", late)
    monkeypatch.setattr(feature.PairsFeature, "classified", awaited)
    async with vendor_server(root, api, LAYOUT) as server, server.serving(strategy="most-allocated"):
        tree = server.site.host.tree
        card_of = {f"{number:08d}-0000-4000-8000-00000000000a": CARDS[number // 4] for number in range(16)}
        for uuid, card in card_of.items():
            tree.link(f"sys/bus/mdev/devices/{uuid}", tree.directory(f"{tree.pci(card.path[-1])}/{uuid}"))
        await attach(
            server, NVIDIAS, [Device(uuid, (card.numa,)) for uuid, card in card_of.items()], located=False
        )
        given = [(await server.site.admit(name, {MODEL: 1})).containers["main"][MODEL] for name in "abcd"]
        served = server.relay.served
        assert not [key for key in fit_labels(served.node.services.view()) if ".pack." in key]
        assert served.steerer.context.probe.model.shared == {MODEL}
    assert {card_of[uuid] for (uuid,) in given} == set(CARDS)


async def test_vfs_follow_gaudis_to_both_numa_nodes(root, api):
    async with vendor_server(root, api, ["N N"] * 2) as server, server.serving(strategy="most-allocated"):
        await attach(server, GAUDI, [Device("AM30032490", (0,)), Device("AM30032551", (1,))], located=False)
        await attach(server, SRIOV, server.nics)
        given = (await server.site.admit("p", {GAUDI.resource: 2, VF: 2})).containers["main"]
    assert {server.site.truth[vf] for vf in given[VF]} == {0, 1}


def test_kubevirts_devices_without_hardware_are_not_attached():
    assert "kubevirt-kvm.sock" not in socket_patterns("devices.kubevirt.io/kvm")


@pytest.mark.parametrize("order", [(VF, MODEL), (MODEL, VF)])
async def test_a_port_that_manages_nvswitches_is_allocated_last_and_forms_no_pair(root, api, order):
    layout = ["(GN) (G)", "N"]
    gpu, switch_port, other_gpu, nic = (
        Device(one.path[-1], (one.numa,)) for one in servers.functions(layout)
    )
    async with vendor_server(root, api, layout) as server:
        server.site.host.connectx(switch_port.id, manages_switches=True)
        server.site.host.connectx(nic.id)
        async with server.serving(strategy="most-allocated", variables=True):
            await attach(server, KUBEVIRT, [gpu, other_gpu])
            await attach(server, SRIOV, [switch_port, nic])
            for name, expected, listed in (("a", nic, nic.id), ("b", switch_port, None)):
                admitted = await server.site.admit(name, {MODEL: 1, VF: 1}, resource_order=order)
                assert list(admitted.containers["main"][VF]) == [expected.id]
                assert admitted.edits["main"][order[-1]].env.get("NUMAPLACE_GPU_NIC_PCI") == listed
            await server.sees(resources=2, pods=2)
            matrix = await server.text("topology", "-o", "json")
            assert (nic.id in matrix, switch_port.id in matrix) == (True, False)
            assert "pci-path-unknown" not in await server.text("doctor", "-o", "json")


@pytest.mark.parametrize("order", [(VF, MODEL), (MODEL, VF)])
async def test_each_gpu_gets_the_nic_whose_data_direct_function_is_beside_it(root, api, order):
    layout = ["(N(G)) (N(G)) N N", "N"]
    found = [Device(one.path[-1], (one.numa,)) for one in servers.functions(layout)]
    direct, gpus, nics = found[0:4:2], found[1:4:2], found[4:6]
    async with vendor_server(root, api, layout) as server:
        tree = server.site.host.tree
        for uuid, function, nic in zip((b"a", b"b"), direct, reversed(nics), strict=True):
            for address in (function.id, nic.id):
                server.site.host.connectx(address)
                tree.path(f"{tree.pci(address)}/vpd").write_bytes(b"\x90\4\0V3\1%s\x78" % uuid)
            tree.file(f"{tree.pci(function.id)}/device", "0x2100")
            tree.file(f"{tree.pci(function.id)}/class", "0x080100")
        async with server.serving(strategy="most-allocated", variables=True):
            await attach(server, KUBEVIRT, gpus)
            await attach(server, SRIOV, nics)
            pairs = {}
            for name in "ab":
                admitted = await server.site.admit(name, {MODEL: 1, VF: 1}, resource_order=order)
                (gpu,), (nic,) = (admitted.containers["main"][one] for one in (MODEL, VF))
                assert admitted.edits["main"][order[-1]].env["NUMAPLACE_GPU_NIC_PCI"] == nic
                pairs[gpu] = nic
    assert pairs == {gpus[0].id: nics[1].id, gpus[1].id: nics[0].id}


async def test_a_pod_without_gpus_gets_only_as_many_switch_ports_as_nics_are_missing(root, api):
    layout = ["N N N", "N N"]
    ports = [Device(one.path[-1], (one.numa,)) for one in servers.functions(layout)]
    nics = {port.id for port in ports[3:]}
    async with vendor_server(root, api, layout) as server:
        for port in ports:
            server.site.host.connectx(port.id, manages_switches=port.id not in nics)
        async with server.serving(strategy="least-allocated"):
            await attach(server, SRIOV, ports)
            for size in (1, 2):
                given = (await server.site.admit(f"p{size}", {VF: size})).containers["main"][VF]
                assert len(nics.intersection(given)) == 1


async def test_the_commands_know_the_hives_of_amds_gpus(root, api):
    amd = replace(SRIOV, name="amd", resource="amd.com/gpu", socket="amd.com_gpu")
    gpus = [Device(card.path[-1], (card.numa,)) for card in CARDS]
    async with vendor_server(root, api, LAYOUT) as server, server.serving(strategy="most-allocated"):
        for gpu, hive in zip(gpus, (2**64 - 1, 7, 7, 2**64 - 1), strict=True):
            server.site.host.xgmi_hive(gpu.id, hive)
        await attach(server, amd, gpus)
        await server.sees(resources=1)
        links = (await server.document("simulate", "--from-node"))["node"]["links"]
        _, state = await server.relay.served.page("/state")
    assert [one["ids"] for one in links] == [[gpus[0].id, gpus[3].id], [gpus[1].id, gpus[2].id]]
    there = msgspec.json.decode(state, type=State).view().located[amd.resource]
    assert [{there.masks[gpu] for gpu in hive} for hive in there.hives] == [{0b01, 0b10}] * 2
