"""A node and its kubelet's configuration as users have them, and the rules of each kubelet version."""

import pytest
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.simulator.document import run_document
from numaplace.simulate.simulator.explain import explain
from numaplace.simulate.simulator.run import simulate
from numaplace.util.errors import ScenarioError
from scenario_cases import parse
from yaml import safe_dump, safe_dump_all

GPU = "example.com/gpu"
NODE = {"numaNodes": [{"id": n, "cpus": f"{8 * n}-{8 * n + 7}", "memory": "32Gi"} for n in (0, 1)]}
STATIC = {"cpuManagerPolicy": "static", "reservedSystemCPUs": "0,1", "topologyManagerPolicy": "restricted"}
WHOLE = {"kind": "KubeletConfiguration", **STATIC}
OTHER = {"cpuManagerPolicy": "none", "reservedSystemCPUs": "5"}
ARGUMENTS = {"cpu-manager-policy": "static", "reserved-cpus": "0,1", "topology-manager-policy": "restricted"}
FLAGS = [f"--{name}={value}" for name, value in ARGUMENTS.items()]
OPENSHIFT = {"kind": "KubeletConfig", "metadata": {"name": "tuned"}, "spec": {"kubeletConfig": STATIC}}


def create(name, **amounts):
    return {"create": {"name": name, "containers": [{"name": "main", "memory": "1Gi", **amounts}]}}


def last_step(scenario):
    return run_document(simulate(scenario))["steps"][-1]


@pytest.mark.parametrize(
    "kubelet",
    [
        {"kubeletconfig": STATIC | {"aLaterKey": 1, "maxPods": 0, "memoryManagerPolicy": ""}},
        OPENSHIFT,
        {"kind": "List", "items": [OPENSHIFT]},
        {"kind": "ConfigMap", "data": {"kubelet": safe_dump(WHOLE)}},
        {"kind": "NodeConfig", "spec": {"kubelet": {"config": STATIC}}},
        {"machine": {"kubelet": {"extraConfig": STATIC}}},
        {"kind": "NodeConfig", "spec": {"kubelet": {"config": OTHER, "flags": FLAGS}}},
        {"kind": "NodeConfig", "spec": {"kubelet": {"flags": [" ".join(FLAGS).replace("=", " ")]}}},
        {"machine": {"kubelet": {"extraConfig": OTHER, "extraArgs": ARGUMENTS}}},
        {"machine": {"kubelet": {"extraArgs": {name: [value] for name, value in ARGUMENTS.items()}}}},
        {"apiVersion": "v1alpha1", "kind": "KubeletConfig", "config": STATIC},
        {"apiVersion": "v1alpha1", "kind": "KubeletConfig", "config": OTHER, "extraArgs": ARGUMENTS},
        {"kubelet-arg": [flag.removeprefix("--") for flag in FLAGS]},
        {"kind": "JoinConfiguration", "nodeRegistration": {"kubeletExtraArgs": ARGUMENTS}},
        FLAGS,
        "/usr/bin/kubelet --cpu-cfs-quota \\\n" + " \\\n".join(FLAGS),
        f'KUBELET_EXTRA_ARGS="{" ".join(FLAGS)}"',
        WHOLE | {"featureGates": {"GatewayAPI": True, "NodeSwap": False, "PodLevelResources": False}},
    ],
)
def test_a_configuration_is_read_inside_other_objects_and_as_a_document(kubelet):
    scenario = {"node": NODE, "steps": [create("a", cpu=4)]}
    for documents in ([scenario | {"kubelet": kubelet}], [scenario, kubelet]):
        [container] = last_step(parse_scenario(safe_dump_all(documents), source="s"))["containers"]
        assert container["cpus"] == "2-5"


def test_a_distribution_reserves_cpus_by_default():
    kubelet = {"kind": "KubeletConfig", "spec": {"kubeletConfig": {"cpuManagerPolicy": "static"}}}
    scenario = parse({"node": NODE, "kubelet": kubelet, "steps": [create("a", cpu=2)]})
    assert last_step(scenario)["containers"][0]["cpus"] == "1-2"
    assert "assuming systemReserved.cpu 500m" in scenario.notes[0]


def eks(**config):
    return {"kind": "NodeConfig", "spec": {"kubelet": {"config": {"cpuManagerPolicy": "static", **config}}}}


def talos(**config):
    return {
        "machine": {"type": "worker", "kubelet": {"extraConfig": {"cpuManagerPolicy": "static", **config}}}
    }


@pytest.mark.parametrize(
    ("kubelet", "cpus", "note"),
    [
        (eks(systemReserved={"cpu": "1"}), "2-3", "assuming kubeReserved.cpu 100m"),
        (eks(reservedSystemCPUs="0", systemReservedCgroup=""), "1-2", "kubeReservedCgroup"),
        (talos(kubeReserved={"cpu": "1"}), "2-3", "systemReserved.cpu 50m and systemReserved.memory 384Mi"),
        ("--cpu-manager-policy=static --config /etc/kubelet.yaml --reserved-cpus=0", "1-2", "reads a file"),
        ("--cpu-manager-policy=static --reserved-cpus=0 --max-pod=1", "1-2", "ignoring flags --max-pod"),
    ],
)
def test_each_distribution_has_its_own_defaults_and_a_note_names_them(kubelet, cpus, note):
    scenario = parse({"node": NODE, "kubelet": kubelet, "steps": [create("a", cpu=2)]})
    assert last_step(scenario)["containers"][0]["cpus"] == cpus
    assert [note in found for found in scenario.notes] == [True]


def test_flags_override_a_configuration_in_another_document():
    flags = {"max-pods": "7", "eviction-hard": "memory.available<1Gi", "kube-reserved": "cpu=2"}
    arguments = [{"name": name, "value": value} for name, value in flags.items()]
    init = {"kind": "InitConfiguration", "nodeRegistration": {"kubeletExtraArgs": arguments}}
    file = WHOLE | {"maxPods": 50, "kubeReserved": {"memory": "1Gi"}}
    kubelet = parse_scenario(safe_dump_all([{"node": NODE}, init, file]), source="s").kubelet
    reservation = kubelet.reservation
    assert (kubelet.policy, kubelet.max_pods) == ("restricted", 7)
    assert (reservation.kube, reservation.hard_eviction) == ({"cpu": 2000}, 1 << 30)


@pytest.mark.parametrize(
    ("kubelet", "problem"),
    [
        ("--topology-manager-policy=single", "--topology-manager-policy .*single-numa-node"),
        ("static", "expected a mapping or the kubelet's flags"),
        ({"machine": {"kubelet": {"extraConfig": "static"}}}, "extraConfig: expected a mapping"),
        ({"kind": "PerformanceProfile", "metadata": {"name": "a"}}, "oc get kubeletconfig performance-a"),
    ],
)
def test_settings_that_cannot_be_read_are_rejected(kubelet, problem):
    with pytest.raises(ScenarioError, match=problem):
        parse({"node": NODE, "kubelet": kubelet})


@pytest.mark.parametrize("title", ["", "node distances:\n"])
def test_distances_as_numactl_prints_them(title):
    text = f"{title}node   0   1 \n  0:  10  21 \n  1:  32  10 \n"
    assert parse({"node": NODE | {"distances": text}}).machine.distances == ((10, 21), (32, 10))


@pytest.mark.parametrize("size", ["4096 MB", "4096MB", "4194304 kB", "4 GiB", "4GB", "4Gi"])
def test_sizes_as_linux_tools_print_them(size):
    [node] = parse({"node": {"numaNodes": [{"id": 0, "memory": size}]}}).machine.numa_nodes
    assert node.sizes == {"memory": 4 << 30}


@pytest.mark.parametrize("cores", [[[0, 2], [1, 3]], ["0,2", "1 3"], "0,2\n1,3\n0,2\n1,3\n"])
def test_lists_of_cpus_and_distances_in_each_form(cores):
    nodes = [{"id": 0, "cpus": [0, 2]}, {"id": 1, "cpus": "1 3"}]
    topology = {"cores": cores, "sockets": {"0": ["0-2", 3]}}
    machine = parse(
        {"node": {"numaNodes": nodes, "cpuTopology": topology, "distances": " 10 21\n 21 10\n"}}
    ).machine
    assert machine.cpu_groups.cores == ({0, 2}, {1, 3}) == tuple(node.cpus for node in machine.numa_nodes)
    assert (machine.cpu_groups.sockets, machine.distances) == ({0: {0, 1, 2, 3}}, ((10, 21), (21, 10)))


@pytest.mark.parametrize(
    ("option", "topology"),
    [
        ("full-pcpus-only", {"cores": [[0, 1]]}),
        ("distribute-cpus-across-cores", {"cores": [[0, 1]]}),
        ("prefer-align-cpus-by-uncorecache", {"uncoreCaches": {"0": "0-3"}}),
        ("align-by-socket", {"sockets": {"0": "0-15"}}),
    ],
)
def test_a_cpu_option_without_its_hardware_gets_a_note(option, topology):
    kubelet = {"kubelet": STATIC | {"cpuManagerPolicyOptions": {option: "true"}}}
    nri = {"placement": {"enforcement": "nri", "nri": {"policyOptions": {option: "true"}}}}
    for settings in (kubelet, nri):
        [note] = parse({"node": NODE, **settings}).notes
        assert f"{option} has no effect" in note
        assert f"node.cpuTopology.{next(iter(topology))}" in note
        assert not parse({"node": NODE | {"cpuTopology": topology}, **settings}).notes


def with_options(**options):
    named = {name.replace("_", "-"): value for name, value in options.items()}
    gates = {"TopologyManagerPolicyAlphaOptions": True}
    return STATIC | {"topologyManagerPolicyOptions": named, "featureGates": gates}


@pytest.mark.parametrize(
    ("kubelet", "note"),
    [
        ({"topologyManagerScope": "pod"}, "topologyManagerPolicy is none"),
        ({"topologyManagerPolicy": "restricted"}, "neither the CPU nor the memory manager"),
        (with_options(prefer_closest_numa_nodes="true"), "node.distances"),
        (with_options(numa_score_weights="cpu=2"), "numa-allocation-strategy is none"),
        (
            with_options(numa_allocation_strategy="most-allocated", numa_score_weights="memory=1"),
            "no aligned",
        ),
        (
            with_options(numa_allocation_strategy="most-allocated", numa_score_weights="cpu=1,a.b/c=2"),
            "a.b/c=2",
        ),
    ],
)
def test_a_topology_setting_without_effect_gets_a_note(kubelet, note):
    [found] = parse({"node": NODE, "kubelet": kubelet, "kubeletVersion": "1.38"}).notes
    assert note in found


PINNED = {"memoryManagerPolicy": "Static", "reservedMemory": [{"limits": {"memory": "1Gi"}}]}


@pytest.mark.parametrize(
    ("kubelet", "placement", "why"),
    [
        (STATIC, {}, "memoryManagerPolicy is None"),
        (STATIC | PINNED, {}, ""),
        (STATIC, {"weights": "memory=0"}, ""),
        ({}, {"enforcement": "nri"}, "nri.memory is off"),
        ({}, {"enforcement": "nri", "nri": {"memory": "prefer"}}, ""),
    ],
)
def test_a_weight_for_memory_that_is_not_scored_gets_a_note(kubelet, placement, why):
    placement = {"strategy": "least-allocated", "weights": "memory=10", **placement}
    notes = parse({"node": NODE, "kubelet": kubelet, "placement": placement}).notes
    assert list(notes) == [f"placement.weights: memory=10 has no effect: {why}"] * bool(why)


@pytest.mark.parametrize("ids", [(268435456, 285212672), (-1, 0)], ids=["Grace", "unknown"])
def test_sockets_and_caches_may_have_the_firmwares_ids(ids):
    groups = {str(id_): one["cpus"] for id_, one in zip(ids, NODE["numaNodes"], strict=True)}
    node = NODE | {"cpuTopology": {"sockets": groups, "uncoreCaches": groups}}
    scenario = parse({"node": node, "kubelet": STATIC, "steps": [create("a", cpu=2)]})
    assert (tuple(scenario.machine.cpu_groups.sockets), last_step(scenario)["admitted"]) == (ids, True)


LEAST = {"numa_allocation_strategy": "least-allocated"}


@pytest.mark.parametrize(
    ("settings", "by_default", "with_1_38"),
    [
        ({"kubelet": with_options(**LEAST)}, 1, 0),
        ({"kubelet": with_options(**LEAST, numa_score_weights="cpu=0")}, 1, 0),
        ({"kubelet": with_options(**LEAST, numa_score_weights=f"{GPU}=1")}, 1, 1),
        ({"kubelet": STATIC, "placement": {"enforcement": "kubelet", "strategy": "least-allocated"}}, 1, 1),
    ],
)
def test_only_the_kubelets_own_weights_leave_out_unnamed_resources(settings, by_default, with_1_38):
    """NUMA 0 has most of its GPUs in use, NUMA 1 a few of its CPUs."""
    node = NODE | {"devices": [{"resource": GPU, "numa": numa, "count": 4} for numa in (0, 1)]}
    allocated = [{"numa": 0, GPU: 3}, {"numa": 1, "cpu": 2}]
    scenario = {"node": node, "allocated": allocated, "steps": [create("a", cpu=1, **{GPU: 1})], **settings}
    for version, numa in ((None, by_default), ("1.38", with_1_38)):
        assert last_step(parse(scenario | {"kubeletVersion": version}))["containers"][0]["affinity"] == [numa]


@pytest.mark.parametrize(("resource", "amount"), [("cpu", 15), ("memory", "65Gi")])
def test_kubelet_1_38_names_the_resource_that_its_managers_lack(resource, amount):
    memory = {"memoryManagerPolicy": "Static", "reservedMemory": [{"limits": {"memory": "1Gi"}}]}
    kubelet = STATIC | memory | {"topologyManagerPolicy": "none"}
    scenario = {"node": NODE, "kubelet": kubelet, "steps": [create("a", **{"cpu": 1, resource: amount})]}
    assert last_step(parse(scenario))["reason"] == "UnexpectedAdmissionError"
    newer = parse(scenario | {"kubeletVersion": 1.38})
    assert last_step(newer)["reason"] == explain(newer, None).cause.prediction.reason == f"OutOf{resource}"


@pytest.mark.parametrize("flag", ["system-reserved", "kube-reserved"])
@pytest.mark.parametrize(
    ("threshold", "right", "wrong"),
    [([], "2Gi", "2148Mi"), (["eviction-hard=memory.available<500Mi"], "2548Mi", "2Gi")],
)
def test_rke2_and_k3s_have_no_memory_threshold_of_their_own(flag, threshold, right, wrong):
    def start(size):
        flags = ["memory-manager-policy=Static", f"{flag}=memory=2Gi", f"reserved-memory=0:memory={size}"]
        text = safe_dump({"node": NODE, "kubelet": {"kubelet-arg": [*flags, *threshold]}})
        simulate(parse_scenario(text, source="rke2"))

    start(right)
    with pytest.raises(ScenarioError, match="adds up"):
        start(wrong)
