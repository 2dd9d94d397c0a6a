"""The command of docs/examples/dpdk.yaml. e2e/guest runs it with real DPDK, but only on a few CPUs."""

import os
import subprocess
from pathlib import Path

import pytest
import yaml

EXAMPLE = Path(__file__).resolve().parents[2] / "docs/examples/dpdk.yaml"
VF = "0000:41:10.1"


def arguments_of_testpmd(cpuset: str, folder: Path) -> list[str]:
    (pod,) = (one for one in yaml.safe_load_all(EXAMPLE.read_text()) if one["kind"] == "Pod")
    (container,) = pod["spec"]["containers"]
    (folder / "cpuset.cpus.effective").write_text(f"{cpuset}\n")
    (folder / "dpdk-testpmd").write_text('#!/bin/sh\necho "$@"\n')
    (folder / "dpdk-testpmd").chmod(0o755)
    arguments = [one.replace("/sys/fs/cgroup", str(folder)) for one in container["args"]]
    env = {"PATH": f"{folder}:{os.environ['PATH']}", "PCIDEVICE_INTEL_COM_SRIOV_DPDK": VF}
    return subprocess.check_output([*container["command"], *arguments], env=env, text=True).split()


@pytest.mark.parametrize(
    ("cpuset", "lcores"),
    [
        ("160-163", "0@160,1@161,2@162,3@163"),
        ("2-3,130-131", "0@2,1@3,2@130,3@131"),
        ("2,4,130,132", "0@2,1@4,2@130,3@132"),
    ],
)
def test_each_cpu_gets_a_core_numbered_from_0(cpuset: str, lcores: str, tmp_path: Path) -> None:
    assert arguments_of_testpmd(cpuset, tmp_path)[:4] == ["--lcores", lcores, "-a", VF]


def test_testpmd_does_not_wait_for_its_standard_input(tmp_path: Path) -> None:
    arguments = arguments_of_testpmd("2-5", tmp_path)
    assert any(one.startswith("--stats-period=") for one in arguments[arguments.index("--") :])
