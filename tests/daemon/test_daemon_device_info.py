"""Device-info files of ``sriov`` resources, as Multus reads them."""

import json
import threading

import pytest
from daemon_site import GPU, VF, until
from numaplace.adapters.host.sriov.device_info import DeviceInfoFiles
from numaplace.daemon.resources import sriov_supply

FAILED = "numaplace_device_info_failed"
HTTP = {"address": "127.0.0.1:0"}


def file_of(site, id_, resource="intel.com-vf"):
    return site.root / "devinfo" / f"{resource}-{id_}-device.json"


async def test_an_allocated_vf_has_a_file_that_outlives_the_daemon(site):
    async with site.serving():
        admission = await site.admit("p", {VF: 2, GPU: 1})
    assert {file: json.loads(file.read_text()) for file in (site.root / "devinfo").iterdir()} == {
        file_of(site, id_): {"type": "pci", "version": "1.1.0", "pci": {"pci-address": id_}}
        for id_ in admission.containers["main"][VF]
    }


@pytest.mark.parametrize("in_a_namespace", [False, True])
async def test_the_rdma_device_is_named_and_an_old_file_replaced(site, in_a_namespace):
    (vf,) = site.host.pf("0000:c1:00.0", "ib0", numa=0, vfs=1, rdma=True)
    if in_a_namespace:
        site.host.tree.remove(f"{site.host.tree.pci(vf)}/infiniband")
    file = file_of(site, vf)
    file.parent.mkdir()
    file.write_text("old")
    file.chmod(0o444)
    async with site.serving(wait=False, resources=[{"name": VF, "sriov": {"rdma": True}}]):
        await site.kubelet.wait_registered(VF, count=1)
        await site.admit("p", {VF: 1})
    assert json.loads(file.read_text())["pci"] == {"pci-address": vf, "rdma-device": "mlx5_0"}


async def test_only_this_resources_files_of_devices_that_have_gone_are_removed(site):
    gone = "0000:ee:00.1"
    stale = file_of(site, gone)
    offered = file_of(site, site.host.vf("0000:1b:00.0", 0))
    others = [
        file_of(site, gone, "intel.com-vf-2"),
        file_of(site, gone, "example.com-vf"),
        file_of(site, "sf.1"),
    ]
    stale.parent.mkdir()
    for file in (stale, offered, *others):
        file.write_text("{}")
    async with site.serving(rescanInterval="1s"):
        await until(lambda: not stale.exists())
    assert set(stale.parent.iterdir()) == {offered, *others}


async def test_a_directory_that_cannot_be_written_fails_no_pod(site):
    blocker = site.root / "devinfo"
    blocker.write_text("")
    async with site.serving(http=HTTP) as served:
        await served.shows(1, FAILED, resource=VF)
        assert (await site.admit("first", {VF: 1})).admitted
        await served.shows(1, FAILED, resource=VF)
        blocker.unlink()
        await site.admit("second", {VF: 1})
        await served.shows(0, FAILED, resource=VF)
    assert len(served.log.events("device-info files cannot be written")) == 1


async def test_a_write_that_hangs_fails_no_pod(site, monkeypatch):
    released = threading.Event()
    monkeypatch.setattr(DeviceInfoFiles, "write", lambda *_: released.wait())
    async with site.serving(http=HTTP) as served:
        monkeypatch.setattr(sriov_supply, "FILES_SECONDS", 0.01)
        try:
            assert (await site.admit("p", {VF: 1})).admitted
        finally:
            released.set()
        await served.shows(1, FAILED, resource=VF)
