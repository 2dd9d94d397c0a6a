"""Placements on the layouts of real servers, in either order of the kubelet's calls."""

from collections import Counter

import pytest
from numaplace.core.placement.text import why
from numaplace.simulate.simulator.run import Simulator
from scenario_cases import parse
from servers import XE9680, node_section

GPU = "m.example/gpu"
EXCLUSIVE = {"enforcement": "nri", "nri": {"reservedCPUs": "0"}}


class Server:
    """Resources are named by letters or ports. The kubelet's calls are in the order of the full names."""

    def __init__(self, domain):
        self.domain = domain

    def resource(self, key):
        return GPU if key == "G" else key if key in ("cpu", "memory") else f"{self.domain}/{key.lower()}"

    def run(self, numa_nodes, *pods, rails=(), placement=None, node=None, **shape):
        """Return the containers of all pods. A pod is a request, or a list of its containers' requests."""
        section = node_section(numa_nodes, {key: self.resource(key) for key in (*"GNS", *rails)}, **shape)

        def container(number, request):
            amounts = {self.resource(key): amount for key, amount in request.items() if key != "init"}
            return {"name": f"c{number}", **({"memory": "1Gi"} if "cpu" in request else {}), **amounts}

        steps = []
        for number, pod in enumerate(pods):
            made = {"name": f"p{number}"}
            for position, request in enumerate(pod if isinstance(pod, list) else [pod]):
                made.setdefault("initContainers" if "init" in request else "containers", []).append(
                    container(position, request)
                )
            steps.append({"create": made})
        settings = {"strategy": "most-allocated", "enforcement": "preferred", **(placement or {})}
        scenario = parse({"node": section | (node or {}), "placement": settings, "steps": steps})
        simulator = Simulator(scenario)
        return [
            one for n, step in enumerate(scenario.steps) for one in simulator.play(step, number=n).containers
        ]


@pytest.fixture(params=["a.example", "z.example"], ids=["NICs first", "GPUs first"])
def server(request):
    return Server(request.param)


def got(container):
    """Return the container's GPUs and ports; a port is there once for each VF."""
    return " ".join(sorted(one.partition(".")[0] for held in container.devices.values() for one in held.ids))


def cpus(container):
    return Counter(cpu // 8 for cpu in container.cpus)


@pytest.mark.parametrize(
    ("numa_nodes", "pods", "expected"),
    [
        pytest.param(
            XE9680,
            [{"G": 8, "N": 8}],
            ["G0 G1 G2 G3 G4 G5 G6 G7 N0 N1 N2 N3 N4 N5 N6 N7"],
            id="a port for each GPU",
        ),
        pytest.param(["(GGNN) (GGNN)"], [{"G": 2, "N": 2}], ["G0 G1 N0 N1"], id="both ports of a switch"),
        pytest.param(["(GGN) (GGN)"], [{"G": 2, "N": 2}], ["G0 G2 N0 N1"], id="GPUs with a port each"),
        pytest.param(["(GGN) (GGN)"], [{"G": 2, "N": 1}], ["G0 G1 N0"], id="one NIC reaches both GPUs"),
        pytest.param(["(GGNN)"], [{"G": 1, "N": 1}] * 2, ["G0 N0", "G1 N1"], id="the least used port"),
        pytest.param(["G N", "(GN)"], [{"G": 1, "N": 1}], ["G1 N1"], id="the match before the strategy"),
        pytest.param(
            ["(GN) G", "(GN)"], [{"G": 2, "N": 2}], ["G0 G1 N0 N0"], id="few NUMA nodes before the match"
        ),
        pytest.param(
            ["(GN) (GNS)"], [{"G": 2, "N": 2, "S": 1}], ["G0 G1 N0 N1 S0"], id="each network by itself"
        ),
        pytest.param(
            ["(GNS) (GNS)"], [{"G": 2, "N": 1, "S": 1}], ["G0 G1 N0 S1"], id="networks share the GPUs"
        ),
        pytest.param(
            ["(GGN) (GN)"], [{"G": 1, "N": 4}], ["G2 N0 N0 N1 N1"], id="more VFs than the near port has"
        ),
    ],
)
def test_devices(server, numa_nodes, pods, expected):
    assert [got(one) for one in server.run(numa_nodes, *pods)] == expected


@pytest.mark.parametrize("mode", [{}, EXCLUSIVE], ids=["devices only", "with exclusive CPUs"])
@pytest.mark.parametrize("strategy", ["most-allocated", "least-allocated"])
def test_pods_get_both_ports_for_their_bond(server, mode, strategy):
    placement = {"strategy": strategy, **mode}
    found = server.run(["Nn", "Nn"], *[{"N": 2, "cpu": 1}] * 8, placement=placement, vfs=4)
    assert sorted(map(got, found)) == ["N0 N1"] * 4 + ["N2 N3"] * 4


def test_a_packed_bond_leaves_a_numa_node_with_one_port_left(server):
    pods = [{"N": 1}] * 4 + [{"N": 2}]
    *singles, bond = server.run(["Nn", "Nn"], *pods, placement={"strategy": "most-allocated"}, vfs=4)
    assert (set(map(got, singles)), got(bond)) == ({"N0"}, "N2 N3")


def test_a_gpu_with_a_nic_leaves_the_larger_switch_whole(server):
    """Without its NIC, the container would get G0."""
    (found,) = server.run(["G (GGGN) (GGN)"], {"G": 1, "N": 1})
    assert got(found) == "G4 N1"


def test_a_plugin_is_not_called_for_the_sum_of_two_containers():
    sizes, vf = set(), "a.example/n"

    def plugin(call):
        sizes.add(call.size)
        return call.available[: call.size]

    containers = [{"name": "net", vf: 2}, {"name": "a", GPU: 1}, {"name": "b", GPU: 1}]
    node, steps = (
        node_section(XE9680, {"G": GPU, "N": vf}),
        [{"create": {"name": "p", "containers": containers}}],
    )
    scenario = parse({"node": node, "placement": {"goal": "pack"}, "steps": steps})
    created = Simulator(scenario, vendors={GPU: plugin}).play(scenario.steps[0], number=0)
    assert ([got(one) for one in created.containers], sizes) == (["N0 N1", "G0", "G1"], {1})


def test_containers_with_one_kind_of_device_leave_the_pairs(server):
    found = server.run(["(GN) G N"], {"G": 1}, {"N": 1}, {"G": 1, "N": 1}, vfs=1)
    assert [got(one) for one in found] == ["G1", "N1", "G0 N0"]


def test_gpus_go_beside_the_rails_that_the_container_requests(server):
    rails = [f"N{number}" for number in range(8)]
    found = server.run(XE9680, {"G": 1, "N6": 1}, {"G": 2, "N1": 1, "N3": 1}, rails=rails)
    assert [got(one) for one in found] == ["G6 N6", "G1 G3 N1 N3"]


def test_gpus_of_two_resources_stay_together(server):
    """On two NUMA nodes, they would have more ports."""
    (found,) = server.run(["G G N", "G G N"], {"G": 1, "G1": 1, "N": 2}, rails=["G1", "G3"])
    assert got(found) == "G0 G1 N0 N0"


def test_within_the_strategys_numa_node_gpus_go_to_an_idle_port(server):
    found = server.run(["(GGN) (GGN)"] * 2, *[{"G": 1, "N": 1}] * 3)
    assert [got(one) for one in found] == ["G0 N0", "G2 N1", "G1 N0"]


def test_a_nic_of_the_same_socket_is_nearer(server):
    found = server.run(["N", "G", "G", "N"], {"G": 1, "N": 1}, {"G": 1, "N": 1}, per_socket=2)
    assert [got(one) for one in found] == ["G0 N0", "G1 N1"]


def test_devices_without_pci_paths_are_matched_by_numa_node(server):
    devices = [
        {"resource": resource, "numa": numa, "count": count, "kind": kind}
        for resource, count, kind in ((GPU, 2, "gpu"), (server.resource("N"), 8, "nic"))
        for numa in (0, 1)
    ]
    (found,) = server.run(["", ""], {"G": 4, "N": 4}, node={"devices": devices})
    assert found.devices[server.resource("N")].ids == ("n-0-0", "n-0-1", "n-1-0", "n-1-1")


def test_a_gpu_without_any_position_does_not_lead(server):
    devices = node_section(["N", "N"], {"N": server.resource("N")})["devices"]
    gpu = {"resource": GPU, "numa": None, "ids": ["G0"]}
    (found,) = server.run(["", ""], {"G": 1, "N": 2}, node={"devices": [gpu, *devices]})
    assert got(found) == "G0 N0 N0"


def test_a_gpu_without_a_numa_node_is_matched_by_its_switch(server):
    devices = node_section(["(GN)", "(GN)"], {key: server.resource(key) for key in "GN"})["devices"]
    devices = [one | {"numa": None} if one["kind"] == "gpu" else one for one in devices[1:]]
    (found,) = server.run(["", ""], {"G": 1, "N": 1}, node={"devices": devices})
    assert got(found) == "G1 N1"


@pytest.mark.parametrize(("required", "expected"), [(False, "G0 N0"), (True, "G1 N1")])
def test_listed_pairs_come_before_the_strategy_if_they_are_required(server, required, expected):
    closeness = [{"resources": [server.resource("N"), GPU], "required": required}]
    (found,) = server.run(["G N", "(GN)"], {"G": 1, "N": 1}, placement={"closeness": closeness})
    assert got(found) == expected


def test_a_strict_policy_comes_before_the_match(server):
    """Only NUMA node 1 has the CPUs, and only NUMA node 0 a switch."""
    settings = EXCLUSIVE | {"policy": "single-numa-node"}
    (found,) = server.run(
        ["(GN)", "G N"], {"G": 1, "N": 1, "cpu": 7}, placement=settings | {"nri": {"reservedCPUs": "0-1"}}
    )
    assert (got(found), cpus(found)) == ("G1 N1", {1: 7})


def test_without_closeness_each_resource_takes_the_fewest_numa_nodes(server):
    (found,) = server.run(XE9680, {"G": 8, "N": 8}, placement={"closeness": "off"})
    assert set(found.devices[server.resource("N")].nodes) == {0}


@pytest.mark.parametrize(
    ("pod", "expected"),
    [
        pytest.param([{"N": 2}, {"G": 2}], ["N1 N2", "G1 G2"], id="VFs in the first container"),
        pytest.param([{"G": 2}, {"N": 2}], ["G1 G2", "N1 N2"], id="VFs in the last container"),
        pytest.param([{"N": 2}, {"G": 1}, {"G": 1}], ["N1 N2", "G1", "G2"], id="GPUs in two containers"),
        pytest.param([{"G": 2}, {"N": 1}, {"N": 1}], ["G1 G2", "N1", "N2"], id="VFs in two containers"),
    ],
)
def test_the_containers_of_a_pod_count_together(server, pod, expected):
    assert [got(one) for one in server.run(["N", "G (GN) (GN)"], pod)] == expected


def test_nics_follow_the_gpus_that_an_init_container_leaves(server):
    pods = [{"G": 1, "N": 1}, [{"init": True, "G": 1}, {"G": 1, "N": 1}]]
    _, init, main = server.run(["(GN) (GN)", "(GN) (GN)"], *pods, placement={"strategy": "least-allocated"})
    assert got(main) == f"{got(init)} {got(init).replace('G', 'N')}"


def test_the_reason_is_the_match(server):
    (found,) = server.run(["(GN)", "(GN)", "N"], {"G": 2, "N": 2})
    assert why(found.placements[server.resource("N")]) == "nearest to the container's other devices: NUMA 0,1"


@pytest.mark.parametrize(
    ("numa_nodes", "pods", "expected"),
    [
        pytest.param(["G", "G G G"], [{"G": 4, "cpu": 8}], {0: 2, 1: 6}, id="a share for each GPU"),
        pytest.param(["N", "G"], [{"G": 1, "N": 1, "cpu": 4}], {1: 4}, id="beside the GPU, not the NIC"),
        pytest.param(
            ["", "G G"],
            [{"G": 1, "cpu": 5}, {"G": 1, "cpu": 6}],
            {1: 3, 0: 3},
            id="the local CPUs that are left",
        ),
        pytest.param(
            ["", "", "", "G"], [{"G": 1, "cpu": 12}], {3: 8, 2: 4}, id="the rest from the same socket"
        ),
        pytest.param(
            ["N", "", "", "N"],
            [{"N": 1, "cpu": 7}, {"N": 1, "cpu": 10}],
            {3: 8, 2: 2},
            id="a VF where CPUs are free",
        ),
        pytest.param(
            ["", "G"], [[{"init": True, "cpu": 4}, {"G": 1, "cpu": 4}]], {1: 4}, id="not the init container's"
        ),
    ],
)
def test_exclusive_cpus_follow_the_leading_devices(server, numa_nodes, pods, expected):
    assert cpus(server.run(numa_nodes, *pods, placement=EXCLUSIVE, per_socket=2)[-1]) == expected


def test_gpus_are_taken_where_each_gets_cpus(server):
    """Both NUMA nodes have three GPUs, and NUMA node 0 has one free CPU."""
    _, found = server.run(["G G G N", "G G G"], {"N": 1, "cpu": 6}, {"G": 4, "cpu": 8}, placement=EXCLUSIVE)
    assert (got(found), cpus(found)) == ("G0 G3 G4 G5", {0: 1, 1: 7})


def test_cores_stay_whole(server):
    cores = {"cpuTopology": {"cores": [f"{cpu}-{cpu + 1}" for cpu in range(0, 16, 2)]}}
    nri = {"reservedCPUs": "0", "policyOptions": {"full-pcpus-only": True}}
    (found,) = server.run(["G", "G"], {"G": 2, "cpu": 6}, placement=EXCLUSIVE | {"nri": nri}, node=cores)
    assert found.cpus == {2, 3, 4, 5, 8, 9}


@pytest.mark.parametrize(
    ("pods", "expected"),
    [
        pytest.param([{"G": 1, "N": 1, "cpu": 4}], (1,), id="beside the GPU"),
        pytest.param([{"G": 1, "cpu": 10}], (0, 1), id="with all of the CPUs"),
        pytest.param([{"G": 1, "N": 1, "cpu": "500m"}], (1,), id="without exclusive CPUs"),
        pytest.param([{"cpu": 1, "memory": "70Gi"}, {"G": 1, "cpu": 2}], (1,), id="beside a pod on both"),
    ],
)
def test_memory_goes_with_the_cpus(server, pods, expected):
    nri = {"reservedCPUs": "0", "memory": True}
    found = server.run(["N", "G"], *pods, placement=EXCLUSIVE | {"nri": nri})[-1]
    assert [block.nodes for block in found.memory] == [expected]
