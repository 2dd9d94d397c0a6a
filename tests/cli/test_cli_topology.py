"""``numaplace topology`` on a machine with two PCIe switches, each with a GPU and a NIC."""

import json
from pathlib import Path

import pytest
from cli_runner import Runner
from doubles.host import FakeHost
from numaplace.api.codec import decode
from numaplace.api.topology import PciTopology
from numaplace.cli.node.inspect_output import pairs_section
from numaplace.cli.node.matrix import as_document, as_text, matrix_of
from numaplace.core.model.topology import NumaTopology

PAGE = (Path(__file__).parents[2] / "docs/cli.md").read_text()


@pytest.fixture
def host(tmp_path: Path) -> FakeHost:
    return FakeHost(tmp_path)


@pytest.fixture
def machine(host: FakeHost) -> FakeHost:
    host.numa_node(0, cpus="0-31")
    host.numa_node(1, cpus="32-63")
    for number, bus in enumerate((0x10, 0x50)):
        bridges = (f"pci0000:{bus:02x}", f"0000:{bus:02x}:01.0", f"0000:{bus + 1:02x}:00.0")
        gpu, nic = f"0000:{bus + 3:02x}:00.0", f"0000:{bus + 4:02x}:00.0"
        host.put_below(gpu, *bridges, f"0000:{bus + 2:02x}:00.0")
        host.put_below(nic, *bridges, f"0000:{bus + 2:02x}:01.0")
        host.gpu("nvidia", gpu, numa=number)
        host.pf(nic, f"ens{number}np0", numa=number, vfs=4)
    return host


def test_the_machine_without_a_daemon(machine: FakeHost, run: Runner) -> None:
    result = run("topology", "--sysfs", str(machine.roots.sysfs))
    assert (result.code, result.err) == (0, "")
    rows = [line.split() for line in result.out.splitlines()]
    assert rows[:5] == [
        ["DEVICE", "GPU0", "GPU1", "NIC0", "NIC1", "NUMA", "NODE", "CPUS"],
        ["GPU0", "X", "SYS", "PIX", "SYS", "0", "0-31"],
        ["GPU1", "SYS", "X", "SYS", "PIX", "1", "32-63"],
        ["NIC0", "PIX", "SYS", "X", "SYS", "0", "0-31"],
        ["NIC1", "SYS", "PIX", "SYS", "X", "1", "32-63"],
    ]
    assert ["NIC1", "-", "0000:54:00.0", "ens1np0"] in rows
    assert result.out.strip() in PAGE, "docs/cli.md shows this"


def test_json(machine: FakeHost, run: Runner) -> None:
    result = run("topology", "--sysfs", str(machine.roots.sysfs), "-o", "json")
    first = json.loads(result.out)["devices"][0]
    assert first == {
        "name": "GPU0",
        "kind": "gpu",
        "resource": None,
        "ids": ["0000:13:00.0"],
        "numaNodes": [0],
        "cpus": list(range(32)),
        "levels": {"GPU1": "SYS", "NIC0": "PIX", "NIC1": "SYS"},
    }


def test_gpus_are_numbered_by_their_bus(host: FakeHost, run: Runner) -> None:
    """As nvidia-smi does: a DGX A100 has them on the buses 07, 0f, 47, 4e, 87, 90, b7 and bd."""
    buses = ("bd", "0f", "90", "4e", "07", "87", "b7", "47")
    for bus in buses:
        host.gpu("nvidia", f"0000:{bus}:00.0")
    devices = json.loads(run("topology", "--sysfs", str(host.roots.sysfs), "-o", "json").out)["devices"]
    assert [one["ids"] for one in devices] == [[f"0000:{bus}:00.0"] for bus in sorted(buses)]
    assert [one["name"] for one in devices] == [f"GPU{number}" for number in range(len(buses))]


@pytest.mark.parametrize(
    ("vendor", "device", "pci_class"),
    [
        ("1a03", "2000", "030000"),  # ASPEED: the management chip of most servers
        ("102b", "0536", "030000"),  # Matrox: that of Dell's
        ("1414", "5353", "030000"),  # Hyper-V: Azure's virtual machines
        ("1d0f", "1111", "030000"),  # Amazon EC2
        ("8086", "0d5c", "120000"),  # Intel ACC100: forward error correction
    ],
)
def test_what_is_no_gpu_is_not_shown_as_one(
    vendor: str, device: str, pci_class: str, host: FakeHost, run: Runner
) -> None:
    host.pci("0000:05:00.0", vendor=vendor, device=device, pci_class=pci_class)
    host.gpu("nvidia", "0000:17:00.0")
    devices = json.loads(run("topology", "--sysfs", str(host.roots.sysfs), "-o", "json").out)["devices"]
    assert [one["ids"] for one in devices] == [["0000:17:00.0"]]


def test_a_folder_that_is_no_sysfs(run: Runner, tmp_path: Path) -> None:
    result = run("topology", "--sysfs", str(tmp_path))
    assert result.code == 2
    assert f"{tmp_path}/bus/pci/devices: not a readable directory" in result.err


def test_a_daemon_that_was_named_has_to_answer(run: Runner) -> None:
    result = run("topology", "--daemon", "http://127.0.0.1:1")
    assert result.code == 2
    assert "--daemon http://127.0.0.1:1" in result.err


DAEMON = """{"devices": [
 {"resource": "nvidia.com/gpu", "kind": "gpu", "ids": ["GPU-b"], "place": ["b", "s", "r", "h", "NUMA 2"]},
 {"resource": "intel.com/vf", "kind": "nic", "ids": ["v10", "v9", "v1", "v2"],
  "place": ["c", "s", "r", "h", "NUMA 2"]}],
 "containers": [{"namespace": "ns", "pod": "p", "container": "main",
  "pairs": [{"ids": ["GPU-b", "v1"], "level": "PIX"}]}]}"""


def test_what_a_daemon_knows() -> None:
    page = decode(DAEMON, PciTopology)
    assert page is not None
    matrix = matrix_of(page.devices, NumaTopology((0, 1), {1: frozenset({4, 5})}))
    rows = [line.split() for line in as_text(matrix).splitlines()]
    assert rows[1] == ["GPU0", "X", "PIX", "1", "4-5"]
    assert ["NIC0", "intel.com/vf", "v1", "v2", "v9", "and", "1", "more"] in rows
    assert as_document(matrix)["devices"][1]["ids"] == ["v10", "v9", "v1", "v2"]
    assert pairs_section(page).splitlines()[1].split() == ["ns/p", "main", "GPU-b", "v1", "PIX"]


@pytest.mark.parametrize("text", ["", "[]", '{"devices": [{"ids": 1}]}'])
def test_a_page_that_is_none(text: str) -> None:
    assert decode(text, PciTopology) is None


def test_a_daemon_without_devices_does_not_hide_the_machine(machine, run, monkeypatch):
    async def read(*_):
        return PciTopology((), ())

    monkeypatch.setattr("numaplace.api.client.DaemonClient.read", read)
    run.env["NUMAPLACE_HOST_SYSFS"] = str(machine.roots.sysfs)
    devices = json.loads(run("topology", "-o", "json").out)["devices"]
    assert [device["name"] for device in devices] == ["GPU0", "GPU1", "NIC0", "NIC1"]
