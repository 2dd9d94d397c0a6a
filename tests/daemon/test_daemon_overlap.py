"""Hardware that several entries select, or that pods hold under another id, is offered only once."""

import pytest
from daemon_site import GPU, VF, VFS_PER_NODE
from demo.emulator.smallplugin import SmallPlugin, device

DPDK = "intel.com/dpdk"
FOR_DPDK = {"name": DPDK, "sriov": {"pfNames": ["ens0"], "drivers": ["vfio-pci"]}}
THE_REST = {"name": VF, "sriov": {"pfNames": ["ens0"]}}
SCANS_UNTIL_REMOVED = 6


async def settle(served, *resources):
    """Let each resource scan until it has confirmed a change, and return the devices that it then offers."""
    await served.listed(2)
    for resource in (*resources, *resources):
        await served.rescan(resource, SCANS_UNTIL_REMOVED)
    return {name: {one.id for one in served.service(name).real_devices} for name in resources}


@pytest.fixture(autouse=True)
async def used_node(site):
    """A List without any pod would show a kubelet that has just started, and would free no device."""
    site.poll_seconds = 0.05
    await site.admit("bystander", {})


@pytest.mark.parametrize("scans_first", [(DPDK, VF), (VF, DPDK)])
async def test_a_rebound_vf_moves_to_the_first_entry(site, scans_first):
    vf = site.host.vf("0000:1b:00.0", 0)
    async with site.serving(resources=[FOR_DPDK, THE_REST], rescanInterval="1h", wait=False) as served:
        await site.kubelet.wait_registered(VF, count=VFS_PER_NODE)
        twice = []
        site.kubelet.on_publish = lambda _: twice.extend(
            set(site.kubelet.published(DPDK)) & set(site.kubelet.published(VF))
        )
        site.host.bind(vf, "vfio-pci")
        offered = await settle(served, *scans_first)
        await site.kubelet.wait_registered(DPDK, count=1)
    assert (offered[DPDK], len(offered[VF]), twice) == ({vf}, VFS_PER_NODE - 1, [])


async def test_a_rebound_vf_stays_with_the_first_entry_if_that_has_it_already(site):
    vf = site.host.vf("0000:1b:00.0", 0)
    async with site.serving(resources=[THE_REST, FOR_DPDK], rescanInterval="1h", wait=False) as served:
        await site.kubelet.wait_registered(VF, count=VFS_PER_NODE)
        site.host.bind(vf, "vfio-pci")
        offered = await settle(served, DPDK, VF)
    assert (offered[DPDK], len(offered[VF])) == (set(), VFS_PER_NODE)


async def test_a_held_vf_moves_only_after_its_pod_even_across_a_restart(site):
    """A restarted kubelet fails a pod whose device is missing from the pod's resource."""
    async with site.serving(resources=[THE_REST], wait=False):
        await site.kubelet.wait_registered(VF, count=VFS_PER_NODE)
        [vf] = (await site.admit("holder", {VF: 1})).containers["main"][VF]
    site.host.bind(vf, "vfio-pci")
    async with site.serving(resources=[FOR_DPDK, THE_REST], rescanInterval="1h", wait=False) as served:
        await site.kubelet.wait_until(lambda: {one.resource for one in site.kubelet.endpoints} == {DPDK, VF})
        offered = await settle(served, DPDK, VF)
        assert (offered[DPDK], len(offered[VF])) == (set(), VFS_PER_NODE)
        site.kubelet.end(("default", "holder"))
        offered = await settle(served, DPDK, VF)
        assert (offered[DPDK], len(offered[VF])) == ({vf}, VFS_PER_NODE - 1)


async def test_an_entry_whose_new_source_cannot_be_scanned_leaves_its_vfs_to_the_next(site):
    (broken := site.root / "devices.yaml").write_text("- {")
    resources = [{"name": DPDK, "sriov": {"pfNames": ["ens0"], "drivers": ["iavf"]}}, THE_REST]
    async with site.serving(resources=resources, rescanInterval="1h", wait=False) as served:
        await site.kubelet.wait_registered(DPDK, count=VFS_PER_NODE)
        resources[0] = {"name": DPDK, "declared": {"file": str(broken)}}
        assert await served.node.apply(site.config(resources=resources, rescanInterval="1h"))
        assert len((await settle(served, DPDK, VF))[VF]) == VFS_PER_NODE


async def test_a_failed_scan_of_the_first_entry_does_not_return_its_device(site):
    files = {name: site.root / f"{name[-2:]}.yaml" for name in (DPDK, VF)}
    files[DPDK].write_text("[]")
    files[VF].write_text("[{id: a, numaNode: 0}]")
    resources = [{"name": name, "declared": {"file": str(file)}} for name, file in files.items()]
    async with site.serving(resources=resources, rescanInterval="1h", wait=False) as served:
        await site.kubelet.wait_registered(VF, count=1)
        files[DPDK].write_text(files[VF].read_text())
        await served.rescan(DPDK)
        files[DPDK].write_text("- {")
        assert await settle(served, DPDK, VF) == {DPDK: set(), VF: set()}


async def test_a_reload_that_only_reorders_the_entries_moves_the_vfs(site):
    resources = [{"name": DPDK, "sriov": {"pfNames": ["ens0"], "drivers": ["iavf"]}}, THE_REST]
    async with site.serving(resources=resources, rescanInterval="1h", wait=False) as served:
        await site.kubelet.wait_registered(DPDK, count=VFS_PER_NODE)
        assert await served.node.apply(site.config(resources=resources[::-1], rescanInterval="1h"))
        offered = await settle(served, VF, DPDK)
    assert (offered[DPDK], len(offered[VF])) == (set(), VFS_PER_NODE)


@pytest.mark.parametrize("former_name", [GPU, "nvidia.com/gpu.shared"])
async def test_a_gpu_is_not_offered_while_a_pod_holds_a_time_slice_of_it(site, former_name):
    gpu = next(id_ for id_ in site.truth if id_.startswith("GPU-"))
    slices = [device(f"{gpu}::{number}", [0]) for number in range(2)]
    async with SmallPlugin(site.kubelet.device_plugins_dir, former_name, slices) as plugin:
        await plugin.register()
        await site.kubelet.wait_registered(former_name, count=2)
        await site.admit("holder", {former_name: 1})
    resources = [{"name": GPU, "gpu": {"vendor": "nvidia"}}]
    async with site.serving(resources=resources, rescanInterval="1h", wait=False) as served:
        assert gpu not in (await settle(served, GPU))[GPU]
        site.kubelet.end(("default", "holder"))
        assert gpu in (await settle(served, GPU))[GPU]
