"""What sysfs says of NUMA nodes' memory, and of the CPUs that pods may use."""

from pathlib import Path

import pytest
from numaplace.adapters.host.cpuset import Cpuset, read_pods_cpuset
from numaplace.adapters.host.memory import read_memory


def write(root: Path, name: str, text: str) -> None:
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_text(text)


def test_memory_and_hugepages_by_numa_node(tmp_path: Path) -> None:
    base = "devices/system/node"
    write(tmp_path, f"{base}/node0/meminfo", "Node 0 MemTotal:       1048576 kB\nNode 0 MemFree: 1 kB\n")
    write(tmp_path, f"{base}/node0/hugepages/hugepages-2048kB/nr_hugepages", "3\n")
    write(tmp_path, f"{base}/node0/hugepages/hugepages-1048576kB/nr_hugepages", "1\n")
    write(tmp_path, f"{base}/node0/hugepages/hugepages-64kB/nr_hugepages", "16\n")
    write(tmp_path, f"{base}/node1/meminfo", "Node 1 MemTotal:       0 kB\n")
    assert read_memory(tmp_path, (0, 1, 2)) == {
        0: {
            "memory": 1 << 30,
            "hugepages-2Mi": 6 << 20,
            "hugepages-1Gi": 1 << 30,
            "hugepages-64Ki": 1 << 20,
        }
    }


@pytest.mark.parametrize("file", ["fs/cgroup/{}/cpuset.{}.effective", "fs/cgroup/cpuset/{}/cpuset.{}"])
@pytest.mark.parametrize(
    "group",
    [
        "kubepods",
        "kubepods.slice",
        "kubelet/kubepods",
        "kubelet.slice/kubelet-kubepods.slice",
        "a/b/kubepods",
    ],
)
def test_the_pods_cpuset_with_each_driver_and_cgroup_version(tmp_path: Path, file: str, group: str) -> None:
    assert read_pods_cpuset(tmp_path) == Cpuset()
    write(tmp_path, file.format(".", "cpus"), "0-7\n")
    write(tmp_path, file.format(".", "mems"), "0-1\n")
    write(tmp_path, file.format("system.slice/docker-1.scope/kubepods", "cpus"), "7\n")
    assert read_pods_cpuset(tmp_path) == Cpuset(frozenset(range(8)), frozenset({0, 1}))
    write(tmp_path, file.format(group, "cpus"), "2-5\n")
    assert read_pods_cpuset(tmp_path) == Cpuset(frozenset({2, 3, 4, 5}), frozenset({0, 1}))


def test_the_cgroup_of_a_former_driver_is_ignored(tmp_path: Path) -> None:
    write(tmp_path, "fs/cgroup/kubepods/cpuset.cpus.effective", "0-7\n")
    write(tmp_path, "fs/cgroup/kubepods.slice/cpuset.cpus.effective", "2\n")
    write(
        tmp_path,
        "fs/cgroup/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod1.slice/cpu.max",
        "",
    )
    assert read_pods_cpuset(tmp_path).cpus == {2}
