"""While the host is unchanged only a scan's reads are repeated, and every change is still noticed at once."""

import shutil

import pytest
from doubles.host import FakeHost
from numaplace.adapters.host.source import make_source
from numaplace.adapters.host.spec import GpuSpec, SriovSelectors, SriovSpec
from numaplace.core.model.names import ResourceName
from numaplace.daemon.resources.host_scan import HostScanner

RESOURCE = ResourceName("example.com/device")
PF, GPU = "0000:3b:00.0", "0000:17:00.0"
VFS, GPUS = SriovSpec((SriovSelectors(),)), GpuSpec("nvidia")


def route_over_a_vf(host, _uuid):
    host.netdev(host.vf(PF, 0), "uplink")
    host.default_route("uplink")


CHANGES = {
    "a VF is unbound": (VFS, lambda host, _: host.bind(host.vf(PF, 0), None)),
    "a VF is bound to vfio-pci": (VFS, lambda host, _: host.bind(host.vf(PF, 0), "vfio-pci")),
    "a VF is removed": (VFS, lambda host, _: host.remove(host.vf(PF, 1))),
    "a VF's NUMA node is set": (VFS, lambda host, _: host.set_numa(host.vf(PF, 0), 0)),
    "a VF carries the default route": (VFS, route_over_a_vf),
    "a PF is added": (VFS, lambda host, _: host.pf("0000:5e:00.0", "ens2f0", vfs=1, numa=0)),
    "the bus is gone": (VFS, lambda host, _: shutil.rmtree(host.roots.sysfs / "bus/pci/devices")),
    "a GPU is unbound": (GPUS, lambda host, _: host.bind(GPU, None)),
    "a CDI file lists the GPU": (GPUS, lambda host, uuid: host.cdi_spec("nvidia.com/gpu", [uuid])),
}


@pytest.mark.parametrize(("spec", "change"), CHANGES.values(), ids=CHANGES)
async def test_the_next_scan_shows_a_change(tmp_path, spec, change):
    host = FakeHost(tmp_path)
    for node in (0, 1):
        host.numa_node(node, cpus=str(node), memory_bytes=1 << 30)
    host.pf(PF, "ens1f0", vfs=2, numa=1)
    uuid = host.gpu("nvidia", GPU, numa=1)
    scanner = HostScanner(make_source(spec, resource=RESOURCE, roots=host.roots), RESOURCE)
    await scanner.scan_once()
    settled = await scanner.scan_once()
    assert await scanner.scan_once() is settled

    change(host, uuid)

    changed = (await scanner.scan_once()).scan
    assert changed != settled.scan
    assert changed == make_source(spec, resource=RESOURCE, roots=host.roots).scan()
