"""A snapshot that e2e/gpu took of a virtual machine with one H200, with the GPU's UUID replaced.

The expected values are those that NVML and nvidia-smi gave there. The firmware gives the GPU no NUMA node.
"""

import io
import shutil
from pathlib import Path

import pytest
from device_cases import record
from numaplace.adapters.host.host import read_topology
from numaplace.adapters.host.roots import HostRoots
from numaplace.adapters.host.source import make_source
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.core.model.names import ResourceName

SNAPSHOT = Path(__file__).parents[2] / "cases/machines/h200-vm.tar.gz"
UUID = "GPU-00000000-1111-2222-3333-444444444444"


@pytest.fixture
def machine(tmp_path):
    shutil.unpack_archive(SNAPSHOT, tmp_path)
    return HostRoots(sysfs=tmp_path / "sys", devfs=tmp_path / "dev", procfs=tmp_path / "proc", cdi=())


def test_the_gpu_is_offered_by_its_uuid_and_without_a_numa_node(machine):
    spec = record("gpu", {"vendor": "nvidia"})
    scan = make_source(spec, resource=ResourceName("nvidia.com/gpu"), roots=machine).scan()
    assert [(one.id, one.group, one.nodes) for one in scan.devices] == [(UUID, "0000:00:06.0", ())]
    assert scan.left_out == ()
    assert read_topology(machine.sysfs).cpus == {0: frozenset(range(16))}


@pytest.mark.usefixtures("machine")
@pytest.mark.parametrize("file", ["_topo-m.txt", "_topo-mp.txt"])
def test_simulate_reads_the_matrix(file, tmp_path):
    console = Console(out=io.StringIO(), err=io.StringIO(), env={})
    assert main(["simulate", "--from-topology", str(tmp_path / "nvidia-smi" / file)], console) == 0
    assert "{id: 0, cpus: 0-15," in console.out.getvalue()
    assert "ids: [GPU0]" in console.out.getvalue()
