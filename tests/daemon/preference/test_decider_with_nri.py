"""Only a strict ``placement.policy`` narrows the offer to a vendor's plugin."""

from dataclasses import replace

from attach_site import attach_site
from daemon_site import GPU, MACHINE, build_site, pod
from doubles.runtime import FakeRuntime
from numaplace.core.model.device import Device
from numaplace.demo.emulator import ContainerSpec
from personas import NVIDIA


async def test_the_plugin_may_choose_gpus_without_topology(root, api):
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    site.pods_api = True
    runtime = FakeRuntime(root / "nri.sock")
    vendor = replace(NVIDIA, prefer=lambda *_: ["GPU-b", "GPU-d"], start_seconds=0)
    async with (
        site.kubelet,
        runtime.running(),
        attach_site(site, api) as node,
        node.serving(nri={"mode": "exclusive", "socket": str(runtime.socket)}),
    ):
        await node.vendor(vendor, [Device(f"GPU-{letter}") for letter in "abcd"])
        await node.attached(GPU)
        await runtime.until_connected()
        main = ContainerSpec("main", {GPU: 2}, cpus=2, memory_bytes=1 << 30)
        admission = await site.kubelet.admit(pod("p", containers=(main,)))
    assert sorted(admission.containers["main"][GPU]) == ["GPU-b", "GPU-d"]
