"""docs/examples/bind-rank, run with this machine's CPUs. e2e/guest runs it in a pod, on real NUMA nodes."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

WRAPPER = Path(__file__).resolve().parents[2] / "docs/examples/bind-rank"
IN_DIRECTORY = [
    "bash",
    "--norc",
    "-c",
    re.sub("/(?=sys/|dev/(?!null))", "", WRAPPER.read_text()),
    "bind-rank",
]
ALL = os.sched_getaffinity(0)
FIRST, LAST = min(ALL), max(ALL)
TWO_GPUS = {
    "NUMAPLACE_GPU_IDS": "GPU-a GPU-b",
    "NUMAPLACE_GPU_PCI": "0000:19:00.0 0000:9b:00.0",
    "NUMAPLACE_GPU_CPUS": f"{FIRST} {LAST}",
    "NUMAPLACE_GPU_NIC_PCI": "0000:1a:00.0 0000:9c:00.0,0000:9c:00.1",
    "NUMAPLACE_GPU_NIC_RDMA": "mlx5_0 mlx5_4,mlx5_5",
}

PCI = "sys/bus/pci/devices/0000"

pytestmark = pytest.mark.skipif(FIRST == LAST, reason="needs two CPUs")


def write(path, text=""):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(text)


@pytest.fixture(autouse=True)
def devices(tmp_path, monkeypatch):
    """Create the devices in the working directory, where ``IN_DIRECTORY`` lets the script look for them."""
    monkeypatch.chdir(tmp_path)
    for address in ("19:00.0", "9b:00.0"):
        write(f"{PCI}:{address}/class", "0x030200")
        write(f"{PCI}:{address}/vendor", "0x10de")
    for address, number in (("1a:00.0", 0), ("9c:00.0", 4), ("9c:00.1", 5)):
        write(f"{PCI}:{address}/infiniband/mlx5_{number}/ports/1/state", "4: ACTIVE")
        write(f"{PCI}:{address}/infiniband_verbs/uverbs{number}/dev")
        write(f"dev/infiniband/uverbs{number}")


def wrapped(placement=TWO_GPUS, **more):
    """Return the CPUs of the wrapped command, the variables that the wrapper changed, and its message."""
    given = {"PATH": os.environ["PATH"], **placement, **more}
    command = [*IN_DIRECTORY, "sh", "-c", "sed -n 's/^Cpus_allowed:\\s*/MASK=/p' /proc/self/status; env"]
    done = subprocess.run(command, env=given, capture_output=True, text=True, check=True)
    seen = dict(line.split("=", 1) for line in done.stdout.splitlines())
    mask = int(seen.pop("MASK").replace(",", ""), 16)
    changed = {
        name: value for name, value in seen.items() - given.items() if name not in ("PWD", "SHLVL", "_")
    }
    return {cpu for cpu in ALL if mask >> cpu & 1}, changed, done.stderr


@pytest.mark.parametrize("variable", ["LOCAL_RANK", "OMPI_COMM_WORLD_LOCAL_RANK", "MPI_LOCALRANKID"])
@pytest.mark.parametrize(
    ("rank", "cpu", "nics"), [("0", FIRST, "mlx5_0:1"), ("1", LAST, "mlx5_4:1,mlx5_5:1")]
)
def test_a_rank_gets_the_cpus_and_nics_of_its_gpu(variable, rank, cpu, nics):
    cpus, changed, _ = wrapped(**{variable: rank})
    assert cpus == {cpu}
    assert changed == {
        "CUDA_DEVICE_ORDER": "PCI_BUS_ID",
        "NCCL_IB_HCA": "=mlx5_0,mlx5_4,mlx5_5",
        "UCX_NET_DEVICES": nics,
    }


@pytest.mark.parametrize(
    ("visible", "rank", "expected"),
    [
        ("1,0", "0", {LAST}),
        ("GPU-b,GPU-a", "1", {FIRST}),
        ("0", "1", {FIRST}),
        ("1", "0", {LAST}),
        ("GPU-other", "0", ALL),
        ("", "0", ALL),
    ],
)
def test_ranks_count_the_visible_devices(visible, rank, expected):
    assert wrapped(CUDA_VISIBLE_DEVICES=visible, LOCAL_RANK=rank)[0] == expected


def test_the_only_gpu_needs_no_rank():
    assert wrapped({name: value.split()[1] for name, value in TWO_GPUS.items()})[0] == {LAST}


def test_vllm_gets_one_nic_for_each_gpu():
    cpus, changed, _ = wrapped()
    assert cpus == ALL
    assert changed["VLLM_GPU_NIC_PCIE_MAPPING"] == "0000:19:00.0=0000:1a:00.0,0000:9b:00.0=0000:9c:00.0"
    assert changed["VLLM_NIC_SELECTION_VARS"] == "UCX_NET_DEVICES:1"
    assert "UCX_NET_DEVICES" not in changed


@pytest.mark.parametrize("rank", ["", "1"])
@pytest.mark.parametrize("names", ["mlx5_0 -", "mlx5_4 mlx5_0,mlx5_5"], ids=["unknown", "renamed"])
def test_a_doubtful_nic_restricts_no_library(rank, names):
    assert wrapped(NUMAPLACE_GPU_NIC_RDMA=names, LOCAL_RANK=rank)[1].keys() == {"CUDA_DEVICE_ORDER"}


@pytest.mark.parametrize("rank", ["", "1"])
def test_the_pods_own_settings_stay(rank):
    assert wrapped(NCCL_IB_HCA="", UCX_NET_DEVICES="all", LOCAL_RANK=rank)[1].keys() == {"CUDA_DEVICE_ORDER"}


@pytest.mark.parametrize(
    ("variables", "reason"),
    [
        ({"LOCAL_RANK": "2"}, "any of 2 GPUs"),
        ({"LOCAL_RANK": "-1"}, "any of 2 GPUs"),
        ({"CUDA_DEVICE_ORDER": "FASTEST_FIRST"}, "any of 2 GPUs"),
        ({"NUMAPLACE_GPU_PCI": "0000:19:00.0 -"}, "placement is unknown"),
        ({"NUMAPLACE_GPU_CPUS": f"- {LAST}"}, "too few"),
        ({"NUMAPLACE_GPU_CPUS": f"8000-8001 {LAST}"}, "too few"),
        ({"NUMAPLACE_GPU_CPUS": f"{FIRST} {FIRST}", "OMP_NUM_THREADS": "8"}, "too few"),
    ],
)
def test_a_rank_that_cannot_be_bound_still_runs(variables, reason):
    cpus, _, message = wrapped(**{"LOCAL_RANK": "0", **variables})
    assert cpus == ALL
    assert reason in message


@pytest.mark.parametrize(
    ("file", "text"), [("dev/kfd", ""), (f"{PCI}:19:00.0/vendor", "0x1da3")], ids=["AMD", "Gaudi"]
)
def test_vllm_gets_no_mapping_for_gpus_that_it_cannot_look_up(file, text):
    write(file, text)
    assert wrapped()[1].keys() == {"CUDA_DEVICE_ORDER", "NCCL_IB_HCA"}


@pytest.mark.parametrize("rank", ["", "0", "1"])
def test_a_gpu_without_an_rdma_device_node_restricts_no_library(rank):
    Path("dev/infiniband/uverbs0").unlink()
    assert wrapped(LOCAL_RANK=rank)[1].keys() == {"CUDA_DEVICE_ORDER"}


@pytest.mark.parametrize("fault", ["no device node", "link down"])
def test_an_unusable_nic_beside_a_usable_one_is_left_out(fault):
    if fault == "link down":
        write(f"{PCI}:9c:00.0/infiniband/mlx5_4/ports/1/state", "1: DOWN")
    else:
        Path("dev/infiniband/uverbs4").unlink()
    cpus, changed, _ = wrapped(LOCAL_RANK="1")
    assert (cpus, changed["NCCL_IB_HCA"], changed["UCX_NET_DEVICES"]) == (
        {LAST},
        "=mlx5_0,mlx5_5",
        "mlx5_5:1",
    )
    assert wrapped()[1]["VLLM_GPU_NIC_PCIE_MAPPING"].endswith("=0000:9c:00.1")


@pytest.mark.parametrize("other_class", ["", "0x060400"], ids=["no such address", "a bridge at the address"])
def test_in_a_virtual_machine_nothing_changes(other_class):
    shutil.rmtree(f"{PCI}:9b:00.0")
    if other_class:
        write(f"{PCI}:9b:00.0/class", other_class)
    assert wrapped(LOCAL_RANK="0")[:2] == (ALL, {})


def test_without_numaplace_nothing_changes():
    assert wrapped({}, LOCAL_RANK="0")[:2] == (ALL, {})


@pytest.mark.parametrize("wrapper", [IN_DIRECTORY, [WRAPPER]], ids=["bound", "not bound"])
def test_arguments_and_the_exit_code_pass_through(wrapper):
    command = [*wrapper, "sh", "-c", 'echo "$1"; exit 7', "name", "two  words *"]
    env = os.environ | TWO_GPUS | {"LOCAL_RANK": "0"}
    done = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (7, "two  words *\n")
