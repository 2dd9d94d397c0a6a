"""``simulate`` and ``explain`` say where unpinned memory has decided, and where an excess remains."""

import pytest
from numaplace.core.model.names import MARKER
from numaplace.core.model.podresources import Allocatable, ContainerUse, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.view import NodeView
from numaplace.simulate.assessment import ObservedNode
from telco_scenarios import ALIGNING, homes, printed, result


def scenario(sizes, *, placement=None):
    """Two NUMA nodes of 64 GiB; each pod has 2 CPUs and so many GiB."""
    boxes = ({"name": "main", "cpu": 2, "memory": f"{gib}Gi", MARKER: 1} for gib in sizes)
    return {
        "node": {
            "numaNodes": [{"id": n, "cpus": f"{16 * n}-{16 * n + 15}", "memory": "64Gi"} for n in (0, 1)]
        },
        "kubelet": ALIGNING | {"reservedSystemCPUs": "0"},
        "placement": placement or {"goal": "pack"},
        "steps": [{"create": {"name": f"p{n}", "containers": [box]}} for n, box in enumerate(boxes)],
    }


def test_the_reason_is_the_memory(tmp_path):
    found = result(tmp_path, scenario([25] * 4))
    assert (homes(found), found["notes"]) == ([[0], [0], [1], [1]], [])
    table = " ".join(printed(tmp_path, scenario([25] * 4))[0].split())
    assert "steered: NUMA 1 instead of NUMA 0 (pack: NUMA 0 has too little memory left)" in table


@pytest.mark.parametrize(
    ("document", "said"),
    [
        (
            scenario([25] * 4, placement={"enforcement": "off"}),
            "NUMA 0 request 100Gi of memory, but it has 64Gi",
        ),
        (scenario([42, 40, 30]), "NUMA 1 request 70Gi of memory, but it has 64Gi"),
    ],
    ids=["the kubelet alone", "no NUMA node has room"],
)
def test_an_excess_gets_a_note(tmp_path, document, said):
    (note,) = result(tmp_path, document)["notes"]
    assert said in note


def test_a_comparison_names_the_settings_with_an_excess(tmp_path):
    _, notes = printed(tmp_path, scenario([25] * 4), "--compare", "--runs=1")
    titles = [
        line.partition("note: ")[2].partition(": ")[0] for line in notes.splitlines() if "but it has" in line
    ]
    assert titles == ["without numaplace"]


def test_a_replay_of_a_live_node_knows_its_pods_memory():
    topology = NumaTopology((0, 1), {0: frozenset(range(4)), 1: frozenset(range(4, 8))})
    use = PodUse("data", "db", (ContainerUse("main", cpus=frozenset({1, 2})),))
    view = NodeView.of(topology, Allocatable(cpus=frozenset(range(1, 8))), [use])
    (pod,) = ObservedNode(view, {}, {}, {}, counted_memory={"data/db/main": {"memory": 5 << 30}}).specs()
    assert pod.containers[0].limits == {"cpu": 2000, "memory": 5 << 30}
