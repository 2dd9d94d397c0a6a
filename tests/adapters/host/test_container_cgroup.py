"""What a container may use, by its cgroup."""

import os
from pathlib import Path

import pytest
from numaplace.adapters.host.container_cgroup import Limits, cgroup_of, read_limits, read_memory_by_node


@pytest.mark.parametrize(
    ("path", "group"),
    [
        ("/kubepods/burstable/pod1/crio-c1", "kubepods/burstable/pod1/crio-c1"),
        (
            "kubepods-burstable-pod1_2.slice:crio:c1",
            "kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod1_2.slice/crio-c1.scope",
        ),
        ("/crio-c1", "crio-c1"),
        ("/", ""),
        ("", ""),
        ("/../../etc", ""),
        ("-.slice:crio:c1", "crio-c1.scope"),
    ],
)
def test_the_folder_of_a_containers_cgroup(path: str, group: str) -> None:
    assert cgroup_of(path) == group


def group(root: Path, name: str, files: dict[str, str]) -> None:
    folder = root / "fs/cgroup" / name
    folder.mkdir(parents=True)
    for file, text in files.items():
        (folder / file).write_text(f"{text}\n")


def test_version_2(tmp_path: Path) -> None:
    group(tmp_path, "pods/pinned", {"cpuset.cpus": "2-3", "cpuset.mems": "0", "cpu.max": "200000 100000"})
    group(tmp_path, "pods/plain", {"cpuset.cpus": "", "cpuset.mems": "", "cpu.max": "max 100000"})
    assert read_limits(tmp_path, "pods/pinned") == Limits("2-3", "0", 200_000, 100_000)
    assert read_limits(tmp_path, "pods/plain") == Limits(cpu_period=100000)
    assert read_limits(tmp_path, "pods/ended") is None


def test_crun_may_run_it_in_a_group_below(tmp_path: Path) -> None:
    group(tmp_path, "crio-c1.scope", {"cpuset.cpus": "", "cpu.max": "200000 100000"})
    group(tmp_path, "crio-c1.scope/container", {"cpuset.cpus": "4", "cpu.max": "max 100000"})
    assert read_limits(tmp_path, "crio-c1.scope") == Limits("4", "", 200_000, 100_000)


def test_version_1(tmp_path: Path) -> None:
    """A group has a copy of its parent's cpuset until it gets its own."""
    group(tmp_path, "cpuset/pods", {"cpuset.cpus": "0-15", "cpuset.mems": "0-1"})
    group(tmp_path, "cpuset/pods/pinned", {"cpuset.cpus": "2-3", "cpuset.mems": "0-1"})
    group(tmp_path, "cpu/pods/pinned", {"cpu.cfs_quota_us": "200000", "cpu.cfs_period_us": "100000"})
    group(tmp_path, "cpuset/pods/plain", {"cpuset.cpus": "0-15", "cpuset.mems": "0-1"})
    group(tmp_path, "cpu/pods/plain", {"cpu.cfs_quota_us": "-1", "cpu.cfs_period_us": "100000"})
    assert read_limits(tmp_path, "pods/pinned") == Limits("2-3", "", 200_000, 100_000)
    assert read_limits(tmp_path, "pods/plain") == Limits("", "", 0, 100_000)
    assert read_limits(tmp_path, "pods/ended") is None


@pytest.mark.parametrize("text", ["", "x", "-1 0", "99999999999999999999999 1", "1"])
def test_nonsense(tmp_path: Path, text: str) -> None:
    group(tmp_path, "pods/odd", {"cpu.max": text})
    assert read_limits(tmp_path, "pods/odd") is not None


V2 = "anon N0=300 N1=100\nfile N0=9000 N1=50\nshmem N0=0 N1=50\nanon_thp N0=7 N1=7\nactive_anon N0=7 N1=7"
V1 = """total=99 N0=90 N1=9
anon=1 N0=1 N1=0
hierarchical_file=90 N0=87 N1=3
hierarchical_anon=7 N0=3 N1=4
hierarchical_unevictable=2 N0=0 N1=2"""
PAGE_BYTES = os.sysconf("SC_PAGESIZE")


@pytest.mark.parametrize(
    ("directory", "text", "expected"),
    [
        ("pods/db", V2, {0: 300, 1: 150}),
        ("memory/pods/db", V1, {0: 3 * PAGE_BYTES, 1: 6 * PAGE_BYTES}),
        ("pods/db", "anon N0=0 N8=5", {8: 5}),
        ("pods/db", "anon N0=x N=1 N1=-3 N2=" + "9" * 5000, {}),
        ("pods/other", V2, {}),
    ],
)
def test_memory_without_the_page_cache(tmp_path: Path, directory: str, text: str, expected: dict) -> None:
    group(tmp_path, directory, {"memory.numa_stat": text})
    assert read_memory_by_node(tmp_path, "pods/db") == expected
