"""``inspect`` says on which CPUs containers run that the daemon has pinned."""

from numaplace.api.codec import decode
from numaplace.api.nri import NriStatus
from numaplace.cli.node.inspect_output import nri_section

PAGE = """{"mode": "exclusive", "connected": true, "runtime": "containerd v2", "new": 1, "containers": [
 {"namespace": "default", "pod": "a", "container": "c", "cpus": "0-3,8", "numaNodes": [0]},
 {"namespace": "default", "pod": "b", "container": "c", "cpus": "4", "numaNodes": [1],
  "memoryNodes": [1], "exclusive": true, "localPercent": 0, "late": true}],
 "numaNodes": [{"id": 0, "shared": "0-3,8"}, {"id": 1, "shared": "5-7", "exclusive": "4"}]}"""


def test_the_tables():
    lines = [line.split("  ") for line in nri_section(decode(PAGE, NriStatus)).splitlines()]
    assert [[cell.strip() for cell in line if cell.strip()] for line in lines] == [
        ["PINNED POD", "CONTAINER", "CPUS", "USE", "NUMA NODES", "MEMORY FROM", "LOCAL"],
        ["default/a", "c", "0-3,8", "shared", "0", "any", "-"],
        ["default/b", "c", "4", "exclusive, late", "1", "1", "0%"],
        [],
        ["NUMA NODE", "SHARED CPUS", "EXCLUSIVE CPUS"],
        ["0", "0-3,8", "-"],
        ["1", "5-7", "4"],
    ]


def test_without_containers_and_without_a_runtime():
    assert nri_section(NriStatus("follow", connected=True)) == "No container is pinned (nri.mode follow)."
    assert nri_section(NriStatus("follow", reason="no socket")) == "Containers are not pinned: no socket."
