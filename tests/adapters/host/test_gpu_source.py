import errno
import os
from collections import Counter
from typing import Any

import pytest
from device_cases import cases
from numaplace.adapters.host.files import collecting_read_errors
from numaplace.adapters.host.gpu.cdi import CdiCatalog
from numaplace.adapters.host.gpu.table import VENDORS

GPU = "0000:5e:00.0"


@pytest.mark.parametrize("case", cases("gpu_allocate.yaml"))
def test_what_a_container_gets_or_why_the_gpu_is_left_out(case: Any, host: Any, source: Any) -> None:
    options = dict(case["gpu"])
    vendor = options.pop("vendor")
    host.gpu(vendor, GPU, numa=1, **options)
    for kind, names in case.get("cdi", ()):
        host.cdi_spec(kind, names)
    for name in case.get("remove", ()):
        host.tree.remove(name)
    if "file" in case:
        host.tree.file(case["file"], "")
    scan = source("gpu", vendor=vendor).scan()
    assert [offer(device) for device in scan.devices] == case.get("offered", [])
    assert [device.nodes for device in scan.devices] == [(1,)] * len(scan.devices)
    assert {device.group for device in scan.devices} <= {GPU}
    if "reason" in case:
        assert [entry.id for entry in scan.left_out] == [GPU]
        assert scan.left_out[0].reason.startswith(case["reason"])
    else:
        assert scan.left_out == ()


def offer(device: Any) -> dict[str, Any]:
    """A device as the case file writes it."""
    edits = device.edits
    found = {
        "id": device.id,
        "env": dict(edits.env),
        "nodes": [node.host_path for node in edits.device_nodes],
        "mounts": [mount.container_path for mount in edits.mounts],
        "cdi": list(edits.cdi_devices),
    }
    assert all(node.host_path == node.container_path for node in edits.device_nodes)
    return {key: value for key, value in found.items() if value}


@pytest.mark.parametrize("replaced", [[], ["GPU-replaced"]])
def test_a_gpu_that_the_cdi_file_omits_is_offered_with_a_warning(
    replaced: list[str], host: Any, source: Any
) -> None:
    """It may have been added later, or be in MIG mode without an instance."""
    first, added, _ = (host.gpu("nvidia", address) for address in ("0000:17:00.0", GPU, "0000:e1:00.0"))
    host.tree.file("proc/driver/nvidia/capabilities/gpu2/mig/gi1/access", "")
    host.cdi_spec("nvidia.com/gpu", ["all", "0", first, *replaced])
    scan = source("gpu", vendor="nvidia").scan()
    assert [device.id for device in scan.devices] == [first, added]
    assert [one.partition(":")[0] for one in scan.warnings] == [f"the CDI files omit {added}"]

    host.cdi_spec("nvidia.com/gpu", ["all", "0", "1", first, added])
    assert source("gpu", vendor="nvidia").scan().warnings == ()


def test_two_vendors_on_one_host_do_not_mix(host: Any, source: Any) -> None:
    nvidia = [host.gpu("nvidia", f"0000:{bus}:00.0", numa=0) for bus in ("17", "2a")]
    amd = [host.gpu("amd", f"0000:{bus}:00.0", numa=1) for bus in ("9c", "d8")]
    intel = [host.gpu("intel", "0001:03:00.0", numa=1)]
    host.pf("0000:3b:00.0", "ens1f0", vfs=2)
    offered = {vendor: [d.id for d in source("gpu", vendor=vendor).scan().devices] for vendor in VENDORS}
    assert offered == {"nvidia": nvidia, "amd": amd, "intel": intel}


def test_partitions_belong_to_their_own_gpu(host: Any, source: Any) -> None:
    for address in ("0000:9c:00.0", "10001:d8:1f.1"):
        host.gpu("amd", address, partitions=2)
    groups = {device.id: device.group for device in source("gpu", vendor="amd").scan().devices}
    assert groups == {
        "0000:9c:00.0": "0000:9c:00.0",
        "amdgpu_xcp_0": "0000:9c:00.0",
        "10001:d8:1f.1": "10001:d8:1f.1",
        "amdgpu_xcp_1": "10001:d8:1f.1",
    }


@pytest.mark.parametrize(("shift", "mark"), [(0, "_"), (28, "_"), (28, ".")])
def test_all_partitions_of_eight_gpus_are_found(shift: int, mark: str, host: Any, source: Any) -> None:
    """MI300X in CPX mode: KFD writes the partition's number into the location's low or high bits.

    The driver names the partitions with a dot or without (ROCm/k8s-device-plugin#157).
    """
    gpus = [f"0000:{bus}:00.0" for bus in ("05", "26", "46", "65", "85", "a6", "c6", "e5")]
    for address in gpus:
        host.gpu("amd", address, partitions=8, partition_shift=shift, partition_mark=mark)
    scan = source("gpu", vendor="amd").scan()
    assert len(scan.devices) == 64
    assert Counter(device.group for device in scan.devices) == dict.fromkeys(gpus, 8)
    assert scan.left_out == ()


def test_partitions_that_are_not_in_use_are_named(host: Any, source: Any) -> None:
    host.gpu("amd", GPU, partitions=2)
    host.tree.remove("sys/class/kfd/kfd/topology/nodes/1")
    scan = source("gpu", vendor="amd").scan()
    assert [device.id for device in scan.devices] == [GPU]
    assert [(one.id, one.reason) for one in scan.left_out] == [
        ("amdgpu_xcp_0", "a compute partition that is not in use")
    ]


@pytest.mark.parametrize(("vendor", "offered"), [("intel", ["0000:5e:00.1"]), ("amd", [])])
def test_a_gpu_with_vfs_is_not_offered_itself(
    vendor: str, offered: list[str], host: Any, source: Any
) -> None:
    host.gpu(vendor, GPU)
    host.tree.file(f"{host.tree.pci(GPU)}/sriov_numvfs", "1")
    host.gpu(vendor, "0000:5e:00.1")
    host.tree.link(f"{host.tree.pci('0000:5e:00.1')}/physfn", host.tree.pci(GPU))
    scan = source("gpu", vendor=vendor).scan()
    assert [device.id for device in scan.devices] == offered
    assert {entry.id for entry in scan.left_out} == {GPU, "0000:5e:00.1"} - set(offered)


def test_a_gpu_that_could_have_vfs_and_has_none_is_offered(host: Any, source: Any) -> None:
    host.gpu("nvidia", GPU)
    host.tree.file(f"{host.tree.pci(GPU)}/sriov_numvfs", "0")
    assert len(source("gpu", vendor="nvidia").scan().devices) == 1


def test_neighbours_of_the_vendor_are_not_gpus(host: Any, source: Any) -> None:
    host.pci("0000:01:00.0", vendor="10de", device="22a3", pci_class="068000", driver="nvidia-nvswitch")
    host.pci("0000:01:00.1", vendor="10de", device="10f7", pci_class="040300", driver="snd_hda_intel")
    host.pci("0000:01:00.2", vendor="8086", device="09c4", pci_class="120000", driver="dfl-pci")
    for vendor in ("nvidia", "intel"):
        scan = source("gpu", vendor=vendor).scan()
        assert scan.matched_nothing
        assert scan.left_out == ()


@pytest.mark.parametrize(
    "text",
    [
        "",
        ": [",
        "devices: 3",
        "- a",
        "kind: 3\ndevices: [1, {name: []}]",
        "&a [*a]",
        "!!bool x",
        '!!int ""',
        "!!timestamp x",
    ],
)
def test_a_useless_cdi_file_is_passed_over(text: str, host: Any, source: Any) -> None:
    uuid = host.gpu("nvidia", GPU)
    host.tree.file("etc/cdi/broken.yaml", text)
    host.cdi_spec("nvidia.com/gpu", [uuid])
    (device,) = source("gpu", vendor="nvidia").scan().devices
    assert device.edits.cdi_devices == (f"nvidia.com/gpu={uuid}",)


def test_only_the_files_that_a_runtime_reads_count(tmp_path):
    for suffix in ("yaml", "yml", "json"):
        (tmp_path / f"spec.{suffix}").write_text(f'{{"kind": "a/b", "devices": [{{"name": "{suffix}"}}]}}')
    assert CdiCatalog((tmp_path,)).names() == {"a/b=yaml", "a/b=json"}


def test_a_cdi_file_that_could_not_be_read_is_read_again(
    host: Any, source: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The file itself did not change, so nothing else would cause another reading."""
    uuid = host.gpu("nvidia", GPU)
    host.cdi_spec("nvidia.com/gpu", ["all", uuid])
    gpus, real_open = source("gpu", vendor="nvidia"), os.open

    def refuse(path: Any, *more: Any, **options: Any) -> int:
        if "cdi" in str(path):
            raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))
        return real_open(path, *more, **options)

    with monkeypatch.context() as patched, collecting_read_errors() as trouble:
        patched.setattr(os, "open", refuse)
        gpus.scan()
    assert len(set(trouble)) == 1
    assert gpus.scan().devices[0].edits.cdi_devices


def test_a_cdi_file_that_comes_later_is_seen(host: Any, source: Any) -> None:
    uuid = host.gpu("nvidia", GPU)
    gpus = source("gpu", vendor="nvidia")
    assert not gpus.scan().devices[0].edits.cdi_devices
    host.cdi_spec("nvidia.com/gpu", ["all", uuid])
    assert gpus.scan().devices[0].edits.cdi_devices
    assert gpus.scan().devices[0].edits.cdi_devices
    host.cdi_spec("nvidia.com/gpu", ["all"])
    assert not gpus.scan().devices[0].edits.cdi_devices


def test_the_operators_own_cdi_file_alone_is_warned_of(host: Any, source: Any) -> None:
    uuid = host.gpu("nvidia", GPU)
    gpus = source("gpu", vendor="nvidia")
    assert gpus.scan().warnings == ()
    host.cdi_spec("management.nvidia.com/gpu", ["all"])
    (warning,) = gpus.scan().warnings
    assert "runtime class nvidia do not start" in warning
    host.cdi_spec("nvidia.com/gpu", ["all", uuid])
    assert gpus.scan().warnings == ()


def test_a_missing_pci_bus_is_a_failed_scan(host: Any, source: Any) -> None:
    host.tree.remove("sys/bus")
    assert source("gpu", vendor="amd").scan().failed


def test_watch_paths_are_existing_directories(host: Any, source: Any) -> None:
    host.gpu("amd", GPU)
    bus, devfs = host.roots.sysfs / "bus/pci/devices", host.roots.devfs
    assert source("gpu", vendor="amd").watch_paths == (bus, devfs / "dri")
    assert source("gpu", vendor="nvidia").watch_paths == (bus, devfs)


@pytest.mark.parametrize(
    ("kind", "name", "expected"),
    [
        ("a/b", "[*long, *long]", {"a/b=0"}),
        ("a/b", "*long", {"a/b=0"}),
        ("*long", "x", set()),
        ("[*long]", "x", set()),
    ],
)
def test_cdi_names_are_short_texts(kind, name, expected, tmp_path):
    text = f"long: &long {'x' * 20_000}\nkind: {kind}\ndevices: [{{name: {name}}}, {{name: 0}}]"
    (tmp_path / "spec.yaml").write_text(text)
    assert CdiCatalog((tmp_path,)).names() == expected
