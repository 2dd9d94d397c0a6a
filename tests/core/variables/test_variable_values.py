"""The variables for given GPUs and NICs."""

from dataclasses import replace

import pytest
import servers
from expected_variables import ours
from numaplace.core.model.device import Device
from numaplace.core.model.located import locate
from numaplace.core.model.topology import NumaTopology
from numaplace.core.variables.function import Function
from numaplace.core.variables.networks import networks_of
from numaplace.core.variables.values import MAX_DEVICES, variables_of

TOPOLOGY = NumaTopology(
    (0, 1, 2), {0: frozenset({0, 1, 4, 5}), 1: frozenset({2, 3})}, {0: {0: 10, 1: 32, 2: 12}}
)
UUID = "GPU-8932f937-d72c-4106-c12f-20bd9faed9f6"


def cards(layout):
    """Return the GPUs and the NICs. ``S`` has no RDMA."""
    gpus, nics = [], []
    for one in servers.functions(layout):
        names = (one.name,) * (one.letter == "N")
        function = Function(one.name, one.path[-1], one.path, (one.numa,), bool(names), names)
        (gpus if one.letter == "G" else nics).append(function)
    return gpus, nics


def resource(*gpus):
    """Return the GPUs as the devices of one resource."""
    sharing = locate("example.com/gpu", [Device(gpu.id) for gpu in gpus]).sharing
    return [gpu.shared_as(sharing) for gpu in gpus]


def values(gpus, nics=()):
    found = variables_of(TOPOLOGY, gpus, [nics])
    assert variables_of(TOPOLOGY, gpus[::-1], [nics[::-1]]) == found
    return ours(found)


@pytest.mark.parametrize(
    ("layout", "names"),
    [
        pytest.param(servers.XE9680, "N0 N1 N2 N3 N4 N5 N6 N7", id="a port for each switch"),
        pytest.param(["(GNNNN) (GNn)"], "N0,N1,N2,N3 N4,N5", id="several ports for each GPU"),
        pytest.param(["(GGNNNN)"], "N0,N2 N1,N3", id="distinct ports of one switch"),
        pytest.param(["(GGN) N"], "N0 N0", id="a shared port before a far one"),
        pytest.param(["((G)(GN)N)"], "N1 N0", id="no GPU takes the port of another's switch"),
        pytest.param(["((GN)(N))"], "N0", id="no further port that is farther"),
        pytest.param(["G (GN) N"], "N1 N0", id="a GPU without a switch takes the free port"),
        pytest.param(["G G N N", "N"], "N0 N1", id="distinct ports of a NUMA node"),
        pytest.param(["G", "N", "N"], "N1", id="the nearer NUMA node"),
        pytest.param(["(GS) N"], "N0", id="RDMA before a nearer NIC without it"),
    ],
)
def test_each_gpu_gets_its_nearest_nics(layout, names):
    assert values(*cards(layout))["NIC_RDMA"] == names


@pytest.mark.parametrize(
    ("layout", "resources", "names"),
    [
        pytest.param(["(GGNNNN)"], "compute store compute store", "N0,N1 N2,N3", id="two pools"),
        pytest.param(["(GGNNN)"], "disk net net", "N1,N0 N2,N0", id="the larger network is first"),
        pytest.param(["N (GN)", "(GN)"], "disk net net", "N1,N0 N2,N0", id="a far network is last"),
        pytest.param(["(GGNN)"], "compute store", "N0,N1 N0,N1", id="two networks of one card each"),
        pytest.param(["(GGNN)", "NN"], "net1 net2 -net1 -net2", "N0,N1 N0,N1", id="numbered pools"),
        pytest.param(["(GGNN)", "(GN) N"], "rail0 rail1 rail2 rail3", "N0 N1 N2", id="rails"),
        pytest.param(["(GNN) (GN)"], "ib_a store ib_b", "N0,N1 N2,N1", id="rails and storage"),
    ],
)
def test_each_gpu_gets_a_nic_of_each_network(layout, resources, names):
    """``resources`` has each NIC's resource. The container lacks the NICs with a minus."""
    gpus, nics = cards(layout)
    held, devices = {}, {}
    for nic, resource in zip(nics, resources.split(), strict=True):
        devices.setdefault(resource.lstrip("-"), []).append(Device(nic.id, nic.nodes, pci_path=nic.path))
        if not resource.startswith("-"):
            held.setdefault(resource, []).append(nic)
    networks = networks_of(held, {name: locate(name, own) for name, own in devices.items()})
    assert ours(variables_of(TOPOLOGY, gpus, networks))["NIC_RDMA"] == names


def test_a_nic_of_two_shared_resources_is_listed_once():
    _, nics = cards(["(GN) (GN)"])
    assert networks_of({"rdma/all": nics, "rdma/same": nics}, {}) == [nics]


def test_vfs_of_one_port_stay_with_one_gpu():
    gpus, ports = cards(["(GGNN)"])
    vfs = [
        replace(port, address=f"{port.address[:-1]}{n}", rdma_names=(f"{port.id}v{n}",))
        for port in ports
        for n in (1, 2, 3)
    ]
    assert values(gpus, vfs)["NIC_RDMA"] == "N0v1,N0v2,N0v3 N1v1,N1v2,N1v3"


def test_a_hidden_rdma_name_is_unknown_and_its_address_stays():
    gpus, (hidden, shown) = cards(["(GN) (GN)"])
    found = values(gpus, [replace(hidden, rdma_names=()), shown])
    assert (found["NIC_PCI"], found["NIC_RDMA"]) == (f"{hidden.address} {shown.address}", "- N1")


def test_entries_ascend_by_address_and_time_slices_are_one_gpu():
    gpus = [
        Function("MIG-1", nodes=(2,)),
        *resource(
            Function("GPU-a::10", "10000:01:00.0", nodes=(0,)),
            Function("GPU-a::2", "10000:01:00.0", nodes=(0,)),
        ),
        *resource(
            Function("amdgpu_xcp_1", "c001:0a:00.0", nodes=(1,)),
            Function("amdgpu_xcp_2", "c001:0a:00.0", nodes=(1,)),
        ),
        Function("GPU-z", "0000:ff:00.0"),
    ]
    assert values(gpus) == {
        "IDS": "GPU-z amdgpu_xcp_1 amdgpu_xcp_2 GPU-a::2,GPU-a::10 MIG-1",
        "PCI": "0000:ff:00.0 c001:0a:00.0 c001:0a:00.0 10000:01:00.0 -",
        "NUMA": "- 1 1 0 2",
        "CPUS": "- 2-3 2-3 0-1,4-5 -",
    }


@pytest.mark.parametrize(
    "id_", ["a b", "a,b", "$(a)", "a*", "~", "-", "a\n", "a\0", "é", "a" * 40_000], ids=len
)
def test_an_id_that_is_not_safe_in_a_shell_is_unknown(id_):
    assert values([Function(id_, nodes=(1,))]) == {"NUMA": "1", "CPUS": "2-3"}


@pytest.mark.parametrize(
    "gpus",
    [
        pytest.param([Function("0")], id="no position"),
        pytest.param(resource(Function(f"{UUID}-3", "0000:01:00.0")), id="HAMi"),
        pytest.param(resource(Function(f"{UUID}-_-3", "0000:01:00.0")), id="Aliyun"),
        pytest.param([Function(f"mib{n}", nodes=(0,)) for n in range(MAX_DEVICES + 1)], id="memory"),
    ],
)
def test_ids_that_name_no_gpu_give_no_variables(gpus):
    assert values(gpus) == {}
