"""``assess``, ``report`` and ``doctor`` name what the daemon cannot see, instead of reporting it as good."""

import shutil
from dataclasses import replace

import pytest
import servers
from daemon_site import total, until
from numaplace.core.model.device import Device
from personas import NVIDIA, SRIOV
from vendor_server import OBSERVE, vendor_server

SWITCHES, GRACE = ["(GN) (GN)"] * 2, ["G G N N"] * 2
FLAT, NO_PATH, NO_NODE = "pci-bus-flat", "pci-path-unknown", "devices-without-numa-node"


async def unknown(server):
    """Return the codes, on which the three commands must agree."""
    (group,) = (await server.document("assess"))["groups"]
    assert (await server.document("report"))["unknown"] == group["unknown"]
    codes = {one["code"] for one in group["unknown"]}
    findings = (await server.document("doctor"))["findings"]
    assert {one["code"] for one in findings} & {FLAT, NO_PATH, NO_NODE} == codes
    return codes


async def observed(server, **settings):
    await server.vendor(NVIDIA, server.gpus)
    await server.vendor(SRIOV, server.nics)
    async with server.serving(**OBSERVE, **settings):
        await server.sees(resources=2)
        return await unknown(server)


@pytest.mark.parametrize(
    ("layout", "port_vendor", "codes"),
    [(GRACE, "10de", set()), (GRACE, "1b36", {FLAT}), (SWITCHES, "1b36", set())],
    ids=["Grace", "QEMU", "QEMU with switches"],
)
async def test_only_a_hypervisor_hides_switches(root, api, layout, port_vendor, codes):
    async with vendor_server(root, api, layout) as server:
        for bridge, port in {one.path[:2] for one in servers.functions(layout)}:
            server.site.host.put_below(port, bridge)
            server.site.host.pci(port, vendor=port_vendor, device="000c", pci_class="060400")
        assert await observed(server) == codes


async def test_a_flat_bus_is_not_reported_as_perfect(root, api):
    async with vendor_server(root, api, SWITCHES, flat=True) as server, server.serving():
        for vendor, devices in ((NVIDIA, server.gpus), (SRIOV, server.nics)):
            await server.vendor(vendor, devices)
            await server.attached(vendor.resource)
        await until(lambda: unknown_to_report(server, [FLAT]))
        assert await unknown(server) == {FLAT}
        assert "change nothing" not in await server.text("assess")
        for command in ("assess", "report", "doctor"):
            assert "host.topologyFile" in await server.text(command)


@pytest.mark.parametrize(("flat", "expected"), [(False, [1, 0]), (True, [0, 1])])
async def test_the_metric_counts_no_nic_of_a_flat_bus_as_near(root, api, flat, expected):
    async with vendor_server(root, api, SWITCHES, flat=flat) as server, server.serving() as served:
        for vendor, devices in ((NVIDIA, server.gpus), (SRIOV, server.nics)):
            await server.vendor(vendor, devices)
            await server.attached(vendor.resource)
        await server.sees(resources=2)
        await server.site.admit("pair", {NVIDIA.resource: 1, SRIOV.resource: 1})
        await served.listed(2)
        page = await served.scrape()
    assert [total(page, "numaplace_gpus_with_nics", link=one) for one in ("near", "unknown")] == expected


@pytest.mark.parametrize(("has_procfs", "near"), [(True, "4 of 4 (100 %)"), (False, "unknown")])
async def test_an_observing_daemon_has_the_figures_that_its_mounts_allow(root, api, has_procfs, near):
    async with vendor_server(root, api, SWITCHES) as server:
        if not has_procfs:
            shutil.rmtree(server.site.host.roots.procfs / "driver")
        await server.vendor(NVIDIA, server.gpus)
        await server.vendor(SRIOV, server.nics)
        await server.site.admit("all", {NVIDIA.resource: 4, SRIOV.resource: len(server.nics)})
        async with server.serving(**OBSERVE) as served:
            await server.sees(resources=2, pods=1)
            text, page = await server.text("report"), await served.scrape()
    assert f"GPUs with a near NIC: {near}.\nEmpty GPU nodes: 0 of 1 " in text
    assert "Split containers: 0 of 1 " in text
    assert total(page, "numaplace_gpus_with_nics") == (4 if has_procfs else 0)


async def unknown_to_report(server, codes):
    return [one["code"] for one in (await server.document("report"))["unknown"]] == codes


@pytest.mark.parametrize(("fits", "codes"), [(True, set()), (False, {FLAT})])
async def test_a_topology_file_must_fit_the_flat_bus(root, api, fits, codes):
    cards = "".join(f'<pci busid="{one.path[-1]}"/>' for one in servers.functions(SWITCHES) if fits)
    (root / "topo.xml").write_text(f"<system><cpu>{cards}</cpu></system>")
    async with vendor_server(root, api, SWITCHES, flat=True) as server:
        host = server.site.document()["host"] | {"topologyFile": str(root / "topo.xml")}
        assert await observed(server, host=host) == codes


async def test_gpus_that_cannot_be_located_are_named(root, api):
    async with vendor_server(root, api, SWITCHES) as server:
        shutil.rmtree(server.site.host.roots.procfs / "driver")
        assert await observed(server) == {NO_PATH}


async def test_shared_rdma_devices_have_no_position_to_know(root, api):
    async with vendor_server(root, api, SWITCHES) as server:
        server.nics = [Device(str(number), ()) for number in range(4)]
        assert await observed(server) == set()


async def test_gpus_without_numa_nodes_lead_to_numa_from_and_not_to_pinning(root, api):
    async with vendor_server(root, api, SWITCHES) as server:
        await server.vendor(NVIDIA, [replace(gpu, id=f"{gpu.id}-0", nodes=()) for gpu in server.gpus])
        async with server.serving(**OBSERVE):
            await server.sees(resources=1)
            assert await unknown(server) == {NO_NODE}
            assert "numaFrom: gpuUuid" in await server.text("doctor", "-o", "json")
            assert (await server.document("assess"))["groups"][0]["recommended"] is None
        async with server.serving(resources=[{"name": NVIDIA.resource, "relay": {"numaFrom": "gpuUuid"}}]):
            await server.attached(NVIDIA.resource)
            await until(lambda: unknown_to_report(server, []))
            assert await unknown(server) == set()
