"""GPUs without a near NIC, GPUs that share a port, and containers that are rightly spread."""

import pytest
from numaplace.core.model.device import Device
from numaplace.core.model.located import locate
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.measures import measure
from numaplace.core.state.view import NodeView
from servers import XE9680, node_section

DGX = ["S", "((GG)(NN))", "", "((GG)(NN))"] * 2
GB200 = ["N N G G"] * 2
NC_A100 = ["G N", "G", "G", "G"]
KINDS = {"G": DeviceKind.GPU, "N": DeviceKind.NIC, "S": DeviceKind.NIC}
RAILS = tuple(f"N{number}" for number in range(8))


def measured(numa_nodes, pods, *, rails=(), paths=True):
    """A pod is the ids of its devices, with ``|`` between containers. A socket has half of the NUMA nodes."""
    names = {key: f"example.com/{key.lower()}" for key in (*"GNS", *rails)}
    section = node_section(numa_nodes, names, per_socket=max(1, len(numa_nodes) // 2))
    devices, resource_of = {}, {}
    for entry in section["devices"]:
        path = tuple(entry["pciPath"]) if paths else ()
        for id_ in entry["ids"]:
            device = Device(id_, (entry["numa"],), entry.get("group", ""), pci_path=path, kind=KINDS[id_[0]])
            devices.setdefault(entry["resource"], {})[id_], resource_of[id_] = device, entry["resource"]
    uses = [
        PodUse(
            "default",
            f"p{number}",
            tuple(
                ContainerUse(ids, tuple(DeviceBlock(resource_of[id_], (id_,)) for id_ in ids.split()))
                for ids in pod.split("|")
            ),
        )
        for number, pod in enumerate(pods)
    ]
    distances = {node: dict(enumerate(row)) for node, row in enumerate(section["distances"])}
    view = NodeView.of(NumaTopology(tuple(distances), {}, distances), Allocatable(), uses, devices=devices)
    located = {name: locate(name, found.values()) for name, found in devices.items()}
    return measure(view.snapshot, (), located=located)


def counts(*arguments, **more):
    found = measured(*arguments, **more)
    return found.gpus, found.far, found.sharing


EIGHT = " ".join(f"G{n} N{n}.0" for n in range(8))


@pytest.mark.parametrize(
    ("numa_nodes", "pods", "expected"),
    [
        pytest.param(XE9680, [EIGHT], (8, 0, 0), id="a port for each GPU"),
        pytest.param(XE9680, ["G0 G1 G4 N0.0 N0.1 N2.0"], (3, 2, 0), id="VFs under other switches"),
        pytest.param(XE9680, ["G0 G1", "N4.0"], (0, 0, 0), id="GPUs without NICs"),
        pytest.param(XE9680, ["G0 G1 G2 G3 N3.0"], (1, 0, 0), id="fewer NICs than GPUs"),
        pytest.param(XE9680, ["G0 G1 N2.0"], (1, 1, 0), id="the only NIC is near no GPU"),
        pytest.param(XE9680, ["N0.0 N5.0|G0|G4"], (2, 1, 0), id="the injector's VFs"),
        pytest.param(XE9680, ["G0 N1.0|G1 N0.0"], (2, 2, 0), id="containers with both count apart"),
        pytest.param(GB200, ["G0 G1 N0.0 N1.0"], (2, 0, 0), id="no common switch"),
        pytest.param(GB200, ["G0 N2.0"], (1, 1, 0), id="no common switch, other NUMA node"),
        pytest.param(GB200, ["G0 G1 N0.0 N0.1"], (2, 0, 2), id="one port for two GPUs"),
        pytest.param(GB200, ["G0 N0.0", "G1 N0.1"], (2, 0, 2), id="one port for two pods"),
        pytest.param(GB200, ["G0 N0.0", "G1 N0.1", "N1.0"], (2, 0, 2), id="no GPU uses the other port"),
        pytest.param(GB200, ["G0 N0.0 N1.0", "G1 N0.1"], (2, 0, 0), id="both ports are in use"),
        pytest.param(GB200, ["G0 G1 G2 G3 N0.0 N2.0"], (2, 0, 0), id="a VF for each two GPUs"),
        pytest.param(DGX, ["G0 G1 N0.0 N2.0"], (2, 0, 2), id="a far port is no substitute"),
        pytest.param(DGX, ["G0 S0.0"], (1, 0, 0), id="the nearest storage card"),
        pytest.param(DGX, ["G0 S1.0"], (1, 1, 0), id="storage on the other socket"),
        pytest.param(DGX, ["G0 N2.0 S0.0"], (1, 1, 0), id="storage is no substitute"),
        pytest.param(DGX, ["G0 G2 N0.0 S0.0"], (1, 0, 0), id="networks do not add up"),
        pytest.param(NC_A100, ["G1 N0.0", "G3 N0.1"], (2, 0, 0), id="the only NIC"),
        pytest.param(["(GGN) (GGN)"], ["G0 G1 N0.0 N0.1"], (2, 0, 0), id="a port for two by design"),
        pytest.param(["((GN)(N))"], ["G0 N1.0"], (1, 0, 0), id="PXB is as good as PIX"),
    ],
)
def test_counts(numa_nodes, pods, expected):
    assert counts(numa_nodes, pods) == expected


@pytest.mark.parametrize(
    ("numa_nodes", "pods", "expected"),
    [
        pytest.param(XE9680, [EIGHT], (8, 0, 0), id="all rails"),
        pytest.param(XE9680, ["G0 N3.0"], (1, 1, 0), id="another GPU's rail"),
        pytest.param(DGX, ["G0 N0.0", "G1 N0.1"], (2, 0, 0), id="both pods requested this rail"),
        pytest.param(["S", "(GN) (GN)"], ["G0 S0.0"], (1, 0, 0), id="a storage card is no rail"),
    ],
)
def test_counts_with_a_resource_for_each_port(numa_nodes, pods, expected):
    assert counts(numa_nodes, pods, rails=RAILS) == expected


@pytest.mark.parametrize(
    ("numa_nodes", "pod", "rails", "far_nics"),
    [
        pytest.param(["(GNNNN) (GNNNN)"], "G0 N0.0 N4.0 N5.0 N6.0", (), 3, id="one near NIC hides none"),
        pytest.param(["(GNNNN) (GNNNN)"], "G0 N0.0 N1.0 N2.0 N3.0", (), 0, id="all under the switch"),
        pytest.param(XE9680, "G0 N0.0 N0.1 N1.0", (), 0, id="more than the near port has"),
        pytest.param(XE9680, "G0 N0.0 N1.0", RAILS, 0, id="a requested rail"),
        pytest.param(DGX, "G0 N0.0 S0.0", (), 0, id="the nearest storage card"),
        pytest.param(DGX, "G0 N0.0 S1.0", (), 1, id="storage on the other socket"),
    ],
)
def test_far_nics(numa_nodes, pod, rails, far_nics):
    found = measured(numa_nodes, [pod], rails=rails)
    assert (found.far, found.far_nics) == (0, far_nics)


def test_devices_without_a_pci_path_are_not_counted():
    assert counts(XE9680, ["G0 N4.0"], paths=False) == (0, 0, 0)


@pytest.mark.parametrize("paths", [True, False])
@pytest.mark.parametrize(
    ("numa_nodes", "pod", "split"),
    [
        pytest.param(XE9680, EIGHT, 0, id="all GPUs"),
        pytest.param(XE9680, "N0.0 N4.0|G0 G1 G2 G3 G4", 0, id="VFs follow another container's GPUs"),
        pytest.param(XE9680, "N0.0 N4.0|G0 G1", 1, id="a VF does not follow them"),
        pytest.param(XE9680, "N0.0 N4.0", 1, id="VFs without GPUs"),
        pytest.param(XE9680, "G0 N4.0", 1, id="a nearer NIC exists"),
        pytest.param(XE9680, "G0 G4 N0.0 N4.0", 1, id="the GPUs are split"),
        pytest.param(NC_A100, "G3 N0.0", 0, id="the only NIC is elsewhere"),
        pytest.param(["G N", "G", "G", "G N"], "G1 N0.0", 0, id="the NIC of the GPU's socket"),
        pytest.param(["G N", "G", "G", "G N"], "G1 N1.0", 1, id="the NIC of the other socket"),
    ],
)
def test_nics_that_follow_gpus_split_no_container(numa_nodes, pod, split, paths):
    assert measured(numa_nodes, [pod], paths=paths).split == split
