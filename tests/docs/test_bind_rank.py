"""docs/examples/bind-rank, run with this machine's CPUs. e2e/guest runs it in a pod, on real NUMA nodes."""

import os
import subprocess
from pathlib import Path

import pytest

WRAPPER = Path(__file__).resolve().parents[2] / "docs/examples/bind-rank"
ALL = os.sched_getaffinity(0)
FIRST, LAST = min(ALL), max(ALL)
TWO_GPUS = {
    "NUMAPLACE_GPU_IDS": "GPU-a GPU-b",
    "NUMAPLACE_GPU_PCI": "0000:19:00.0 0000:9b:00.0",
    "NUMAPLACE_GPU_CPUS": f"{FIRST} {LAST}",
    "NUMAPLACE_GPU_NIC_PCI": "0000:1a:00.0 0000:9c:00.0,0000:9c:00.1",
    "NUMAPLACE_GPU_NIC_RDMA": "mlx5_0 mlx5_4,mlx5_5",
}

pytestmark = pytest.mark.skipif(
    FIRST == LAST or Path("/dev/kfd").exists(), reason="needs two CPUs, and a machine without AMD GPUs"
)


@pytest.fixture(autouse=True)
def sysfs(tmp_path, monkeypatch):
    """Create the NICs in the working directory, where ``wrapped`` lets the script look for them."""
    monkeypatch.chdir(tmp_path)
    for address, name in (("1a:00.0", "mlx5_0"), ("9c:00.0", "mlx5_4"), ("9c:00.1", "mlx5_5")):
        Path(f"sys/bus/pci/devices/0000:{address}/infiniband/{name}").mkdir(parents=True)


def wrapped(placement=TWO_GPUS, **more):
    """Return the CPUs of the wrapped command, the variables that the wrapper changed, and its message."""
    given = {"PATH": os.environ["PATH"], **placement, **more}
    wrapper = ["bash", "--norc", "-c", WRAPPER.read_text().replace("/sys/", "sys/"), "bind-rank"]
    command = [*wrapper, "sh", "-c", "sed -n 's/^Cpus_allowed:\\s*/MASK=/p' /proc/self/status; env"]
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


def test_without_numaplace_nothing_changes():
    assert wrapped({}, LOCAL_RANK="0")[:2] == (ALL, {})


def test_arguments_and_the_exit_code_pass_through():
    command = [WRAPPER, "sh", "-c", 'echo "$1"; exit 7', "name", "two  words *"]
    env = os.environ | TWO_GPUS | {"LOCAL_RANK": "0"}
    done = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (7, "two  words *\n")
