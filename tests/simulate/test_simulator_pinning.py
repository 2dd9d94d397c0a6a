"""Enforcement nri: a kubelet that pins and aligns nothing, and numaplace as the node's managers."""

import io
import json
from random import Random

import pytest
from effort import examples, in_chunks
from generated_scenarios import assert_disjoint, scenarios, small_pods
from hypothesis import given, settings
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.simulate.simulator.document import run_document
from numaplace.simulate.simulator.run import simulate
from numaplace.util.errors import ScenarioError
from scenario_cases import parse, pinned, stated, variants

GPU, VF = "nvidia.com/gpu", "intel.com/sriov_vf"
REFUSED = {"refused": "UnexpectedAdmissionError"}


def in_the_kubelet():
    """Yield every case in which the strategy is applied as KEP-6007 has it."""
    for case in variants():
        document, _ = case.values
        if document.get("placement", {}).get("enforcement") == "kubelet":
            yield case


@pytest.mark.parametrize(("document", "expect"), list(in_the_kubelet()))
def test_with_numaplace_a_stock_kubelet_does_what_the_kep_does(document, expect):
    """A plugin can refuse a pod by an error only, which has its own reason in the pod's status."""
    run = run_document(simulate(parse(pinned(document))))
    steps = {step["pod"]: step for step in run["steps"] if "pod" in step}
    found = {pod: stated(steps[pod], expected, node=document["node"]) for pod, expected in expect.items()}
    assert found == {pod: REFUSED if "refused" in one else one for pod, one in expect.items()}


def played(document):
    return run_document(simulate(parse(document)))["steps"]


@settings(max_examples=examples(60))
@given(scenarios())
def test_best_effort_refuses_no_pod_that_the_kubelet_alone_admits(document):
    document["kubelet"]["topologyManagerPolicy"] = "best-effort"
    with_numaplace = pinned(document)
    # What is reserved counts for both: the scheduler does not send a pod that has no room.
    alone = {**with_numaplace, "placement": {}}
    for ours, theirs in zip(played(with_numaplace), played(alone), strict=True):
        assert ours.get("admitted") == theirs.get("admitted")


def compared(container, has_groups):
    """Memory groups remove some of the kubelet's candidates that are not preferred."""
    found = {key: container[key] for key in ("affinity", "preferred", "cpus", "memory")}
    if has_groups:
        return found, [one for one in container["candidates"] if one["preferred"]]
    return found, container["candidates"], container["decidedBy"]


def with_init_container(document):
    """Return the pods with an init container that exits. Only numaplace frees its CPUs then."""
    pods = (step["create"] for step in document["steps"] if "create" in step)
    return {
        pod["name"] for pod in pods for init in pod.get("initContainers", ()) if "restartPolicy" not in init
    }


def compare_with_the_kep(document, has_groups):
    """Assert that CPUs and memory are those of a kubelet with the KEP; return the compared containers.

    The comparison ends when that kubelet rejects a pod, or its memory groups matter: numaplace has neither.
    """
    document["kubelet"]["topologyManagerPolicy"] = "best-effort"
    document["placement"] |= {"enforcement": "kubelet", "closeness": "off"}
    # Of a NUMA node without one, numaplace keeps a CPU for all.
    first = [one["cpus"].partition("-")[0] for one in document["node"]["numaNodes"]]
    document["kubelet"]["reservedSystemCPUs"] = ",".join(first)
    if not has_groups:
        del document["kubelet"]["memoryManagerPolicy"], document["kubelet"]["reservedMemory"]
    equal = []
    following = [*document["steps"][1:], None]
    for ours, theirs, then in zip(played(pinned(document)), played(document), following, strict=True):
        if "delete" in ours:
            continue
        if not theirs["admitted"]:
            break
        if any(one["devices"] and not one["preferred"] for one in theirs["containers"]):
            break  # numaplace plans again with the devices that the pod got
        is_split = any(not one["preferred"] or len(one["affinity"] or ()) > 1 for one in theirs["containers"])
        mine, other = ([one["candidates"] for one in side["containers"]] for side in (ours, theirs))
        if is_split and ours["pod"] in with_init_container(document) and mine != other:
            break  # numaplace lets no init container split its pod
        for mine, other in zip(ours["containers"], theirs["containers"], strict=True):
            if has_groups and not (other["preferred"] and len(other["affinity"]) == 1):
                return equal
            assert compared(mine, has_groups) == compared(other, has_groups), (ours["pod"], mine["name"])
            equal.append(other)
        if any(len(held["numa"]) > 1 for one in theirs["containers"] for held in one["devices"].values()):
            break  # of several NUMA nodes each side takes devices in its own order
        if ours["pod"] in with_init_container(document) and then != {"delete": ours["pod"]}:
            break
    return equal


with_and_without_memory = pytest.mark.parametrize(
    "has_groups", [True, False], ids=["memory", "no memory manager"]
)


@with_and_without_memory
@in_chunks(30, size=10)
def test_without_closeness_cpus_and_memory_are_those_of_a_kubelet_with_the_kep(has_groups, seeds):
    documents = [small_pods(Random(seed)) for seed in seeds]
    pods = [step["create"] for document in documents for step in document["steps"] if "create" in step]
    total = sum(len(pod["containers"]) + len(pod.get("initContainers", ())) for pod in pods)
    equal = [one for document in documents for one in compare_with_the_kep(document, has_groups)]
    assert len(equal) > 0.75 * total
    assert sum(one["decidedBy"] == "score" for one in equal) > 0.25 * total


@with_and_without_memory
@settings(max_examples=examples(60))
@given(scenarios())
def test_pods_that_hardly_fit_also_get_the_cpus_and_memory_of_a_kubelet_with_the_kep(has_groups, document):
    compare_with_the_kep(document, has_groups)


@settings(max_examples=examples(60))
@given(scenarios())
def test_nothing_is_given_twice_and_the_same_scenario_gives_the_same_outcome(document):
    document = pinned(document)
    steps = played(document)
    assert steps == played(document)
    living = {}
    for step in steps:
        if "delete" in step:
            living.pop(step["delete"])
        else:
            living[step["pod"]] = step
            if step["admitted"] and step["pod"] in with_init_container(document):
                step["containers"][0]["cpus"] = ""
        assert_disjoint([one for one in living.values() if one["admitted"]])


NODE = {
    "numaNodes": [{"id": 0, "cpus": "0-3"}, {"id": 1, "cpus": "4-7"}],
    "devices": [{"resource": "x/vf", "numa": node, "count": 2} for node in (0, 1)],
}


def scenario(*pods, **placement):
    return {
        "node": NODE,
        "placement": {"enforcement": "nri", **placement},
        "steps": [{"create": {"name": f"p{n}", "containers": [pod]}} for n, pod in enumerate(pods)],
    }


def container(**amounts):
    return {"name": "main", "memory": "1Gi", **amounts}


def test_a_container_that_cannot_have_cpus_alone_runs_with_the_others():
    """One CPU of each NUMA node always stays shared."""
    (first, second, third) = played(scenario(*[container(cpu=3)] * 3))
    assert [one["containers"][0]["cpus"] for one in (first, second, third)] == ["1-3", "5-7", ""]
    assert "3 CPUs are needed" in third["containers"][0]["lacking"][0]


RECIPE = {"goal": "spread", "scope": "pod", "nri": {"mode": "exclusive", "memory": True}}
SERVER = {
    "numaNodes": [{"id": n, "cpus": f"{32 * n}-{32 * n + 31}", "memory": "64Gi"} for n in (0, 1)],
    "devices": [{"resource": name, "numa": n, "count": 4} for name in (GPU, VF) for n in (0, 1)],
}


def memory_nodes(*pods, kubelet=None, **placement):
    """Return the NUMA nodes of each container's memory in the last pod. A pod is a list of containers."""
    steps = [{"create": {"name": f"p{n}", "containers": pod}} for n, pod in enumerate(pods)]
    document = {"node": SERVER, "kubelet": kubelet or {}, "placement": RECIPE | placement, "steps": steps}
    return [block["numa"] for one in played(document)[-1]["containers"] for block in one["memory"]]


@pytest.mark.parametrize("kubelet", [{}, {"reservedMemory": [{"numaNode": 0, "limits": {"memory": "9Gi"}}]}])
@pytest.mark.parametrize(("memory", "numa"), [("60Gi", [0]), ("61Gi", [0, 1])])
def test_as_in_the_daemon_95_percent_of_a_numa_nodes_memory_can_be_bound(memory, numa, kubelet):
    assert memory_nodes([container(cpu=2, memory=memory)], kubelet=kubelet) == [numa]


@pytest.mark.parametrize(("goal", "numa"), [("spread", [1]), ("pack", [0])])
@pytest.mark.parametrize("order", [(VF, GPU), (GPU, VF)])
def test_a_vf_and_a_gpu_in_different_containers_follow_the_scores_of_the_cpus(order, goal, numa):
    """By their own scores, the devices would go to the other NUMA node."""
    busy = [container(cpu=24, memory="30Gi")]
    # It is too large for the rest of NUMA node 0.
    with_devices = [container(cpu="100m", memory="31Gi", **{GPU: 1, VF: 1})]
    pod = [container(name=f"c{n}", cpu=2, **{resource: 1}) for n, resource in enumerate(order)]
    assert memory_nodes(busy, with_devices, pod, goal=goal, weights="cpu=10") == [numa] * 2


def cpus_and_memory(memory, *pods, **placement):
    steps = [{"create": {"name": f"p{n}", "containers": pod}} for n, pod in enumerate(pods)]
    placement = RECIPE | {"nri": {"mode": "exclusive", "memory": memory}} | placement
    last = played({"node": SERVER, "placement": placement, "steps": steps})[-1]["containers"][-1]
    return (
        last["cpus"],
        [block["numa"] for block in last["memory"]],
        last.get("memoryBound", bool(last["memory"])),
    )


@pytest.mark.parametrize(
    ("memory", "expected"),
    [(False, ("3-4", [], False)), (True, ("33-34", [[1]], True)), ("prefer", ("33-34", [[1]], False))],
)
def test_prefer_places_a_pod_as_true_does_and_binds_nothing(memory, expected):
    assert cpus_and_memory(memory, *[[container(cpu=2, memory="40Gi")]] * 2, goal="pack") == expected


@pytest.mark.parametrize(("devices", "pods", "numa"), [({}, 1, []), ({VF: 1}, 2, [[0]]), ({VF: 1}, 3, [])])
def test_prefer_counts_a_container_with_shared_cpus_only_if_it_runs_beside_its_devices(devices, pods, numa):
    shared = [container(cpu="12500m", **devices)]
    assert cpus_and_memory("prefer", *[shared] * pods, goal="pack") == ("", numa, False)


@pytest.mark.parametrize("memory", [True, "prefer"])
def test_the_next_container_avoids_the_numa_node_that_its_pods_large_container_fills(memory):
    pod = [container(name="train", cpu=8, memory="80Gi", **{GPU: 4}), container(cpu=2, memory="24Gi")]
    found = cpus_and_memory(memory, [container(cpu=2, **{GPU: 1})], pod, scope="container")
    assert found[:2] == ("3-4", [[0]])


def test_a_strict_policy_refuses_pods_with_devices_only():
    steps = played(scenario(container(cpu=4, **{"x/vf": 1}), container(cpu=4), policy="single-numa-node"))
    assert [step["admitted"] for step in steps] == [False, True]
    assert "for container main cpu (4) fits nowhere, x/vf (1) fits on NUMA 0 or 1" in steps[0]["message"]


def test_a_kubelet_with_managers_of_its_own_is_refused():
    document = {
        **scenario(),
        "kubelet": {"cpuManagerPolicy": "static", "topologyManagerPolicy": "restricted"},
    }
    with pytest.raises(ScenarioError, match="remove topologyManagerPolicy, cpuManagerPolicy"):
        simulate(parse(document))


@pytest.mark.parametrize(("memory", "cell"), [(True, "1 GiB"), ("prefer", "1 GiB (not bound)")])
def test_simulate_says_whether_memory_is_bound(memory, cell, tmp_path):
    file, out = tmp_path / "s.json", io.StringIO()
    file.write_text(json.dumps(scenario(container(cpu=2), nri={"memory": memory}) | {"node": SERVER}))
    assert main(["simulate", str(file)], Console(out=out, err=io.StringIO(), env={})) == 0
    assert out.getvalue().splitlines()[1].endswith(cell)


@pytest.mark.parametrize(
    ("scope", "request_line"),
    [
        ("pod", "All containers together: 2 CPUs, 1 GiB memory"),
        ("container", "Container cache: no request that depends on NUMA nodes"),
    ],
)
def test_explain_omits_the_memory_that_prefer_does_not_count(scope, request_line, tmp_path):
    pod = {"name": "db", "containers": [container(cpu=2), container(name="cache", cpu=3.5, memory="8Gi")]}
    document = scenario(scope=scope, nri={"memory": "prefer"}) | {"node": SERVER, "steps": [{"create": pod}]}
    file, out = tmp_path / "s.json", io.StringIO()
    file.write_text(json.dumps(document))
    assert main(["explain", str(file)], Console(out=out, err=io.StringIO(), env={})) == 0
    assert request_line in out.getvalue().splitlines()


def test_explain_shows_a_whole_plan(tmp_path):
    pod = {
        "name": "p0",
        "containers": [
            container(cpu=2, **{"x/vf": 1}),
            {**container(cpu=2, **{"x/vf": 1}), "name": "second"},
        ],
    }
    document = {**scenario(strategy="least-allocated"), "steps": [{"create": pod}]}
    file = tmp_path / "s.json"
    file.write_text(json.dumps(document))
    out = io.StringIO()
    assert main(["explain", str(file)], Console(out=out, err=io.StringIO(), env={})) == 0
    text = out.getvalue()
    assert "numaplace best-effort, scope container, goal spread (least-allocated)" in text
    assert "Container second: 1 x/vf, 2 CPUs" in text
    assert "no: 1 of 2 free" in text, "what the first container has is gone for the second"
    assert "NUMA 1" in text


def test_numa_nodes_without_cpus_do_not_count_and_the_kubelets_reservation_does():
    nodes = [{"id": 0, "cpus": "0-7"}, {"id": 1, "cpus": "8-15"}, *({"id": id_} for id_ in range(2, 34))]
    steps = played(
        {
            "node": {"numaNodes": [{**node, "memory": "64Gi"} for node in nodes]},
            "kubelet": {"kubeReserved": {"cpu": "1500m"}},
            "placement": {"enforcement": "nri", "nri": {"memory": True}},
            "steps": [
                {"create": {"name": f"p{cpu}", "containers": [{"name": "main", "cpu": cpu, "memory": "1Gi"}]}}
                for cpu in (8, 6)
            ],
        }
    )
    assert [step["containers"][0]["cpus"] for step in steps] == ["8-15", "2-7"]
