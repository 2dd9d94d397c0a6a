"""The cause of a rejection, and advice that the simulated kubelet confirms."""

import json
from collections import Counter
from random import Random

import pytest
from effort import in_chunks
from numaplace.cli.pod.explain_output import as_document, as_text
from numaplace.core.explain.cause import Cause
from numaplace.core.explain.cause_text import summary
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.simulator.explain import explain

GPU, HUGE = "x.io/gpu", "hugepages-1Gi"
POD_SCOPE_ADVICE = "topologyManagerScope: pod"
SIZE_CHECK = "check that each pod fits one NUMA node"


def scenario(*pods, policy="single-numa-node", nodes=2, gpus=2, smt=False, memory=False, **kubelet):
    """Each NUMA node has 8 CPUs and 8Gi for pods; the first CPU of the machine is reserved."""
    node = {
        "numaNodes": [
            {"id": n, "cpus": f"{8 * n}-{8 * n + 7}", "memory": "13Gi", HUGE: "4Gi"} for n in range(nodes)
        ],
        "devices": [{"resource": GPU, "numa": n, "count": gpus} for n in range(nodes)],
    }
    settings = {"topologyManagerPolicy": policy, "cpuManagerPolicy": "static", "reservedSystemCPUs": "0"}
    if smt:
        node["cpuTopology"] = {"cores": [f"{cpu}-{cpu + 1}" for cpu in range(0, 8 * nodes, 2)]}
        settings["cpuManagerPolicyOptions"] = {"full-pcpus-only": "true"}
    if memory:
        settings["memoryManagerPolicy"] = "Static"
        settings["reservedMemory"] = [{"numaNode": n, "limits": {"memory": "1Gi"}} for n in range(nodes)]
    return {"node": node, "kubelet": settings | kubelet, "steps": [{"create": pod} for pod in pods]}


def pod(name, *containers, namespace="default", **more):
    named = [{"name": f"c{n}", "cpu": 1, "memory": "1Gi", **one} for n, one in enumerate(containers)]
    return {"name": name, "namespace": namespace, "containers": named, **more}


def explained(document):
    return explain(parse_scenario(json.dumps(document), source="test"))


def said(document):
    cause = as_document(explained(document))["cause"]
    return " ".join([*cause["why"], *cause["wouldHelp"]])


def test_memory_of_one_numa_node_bars_a_wider_request():
    pods = pod("tiny", {"memory": "256Mi"}), pod("wide", {"memory": "9Gi"})
    text = said(scenario(*pods, policy="best-effort", memory=True))
    assert "for container c0, NUMA 0 has too little free memory" in text
    assert (
        "NUMA 0-1, although 15.75Gi are free there: 256Mi of NUMA 0 alone are held by pod default/tiny"
        in text
    )
    assert "with memory: 8Gi for container c0. It would be admitted without pod default/tiny." in text


def test_the_resource_that_prefers_fewer_numa_nodes_is_named():
    train = pod("train", {"cpu": 24, GPU: 4})
    document = scenario(train, policy="restricted", nodes=4, gpus=1, reservedSystemCPUs="0,8,16,24")
    helps = " ".join(as_document(explained(document))["decisions"][0]["wouldHelp"])
    assert f"{GPU} prefers 4, cpu prefers 3 (reserved CPUs count)" in helps
    assert "with cpu: 25 for container c0. Evicting pods would not help." in helps


def test_a_larger_request_is_not_advised_if_burstable_pods_have_requested_the_rest():
    burstable = {"name": "web", "containers": [{"name": "c", "resources": {"requests": {"cpu": 7}}}]}
    cause = explained(scenario(burstable, pod("p", {"cpu": 8, GPU: 4}), policy="restricted")).cause
    assert [(one.resource, one.after) for one in cause.resize] == [(GPU, 2)]


@pytest.mark.parametrize(
    ("document", "text"),
    [
        (
            scenario(pod("p", {"cpu": 5}), smt=True),
            "SMTAlignmentError: for container c0, SMT alignment: 5 CPUs",
        ),
        (scenario(pod("p", {"cpu": 5}), smt=True), "with cpu: 4 for container c0"),
        (
            scenario(pod("p", {GPU: 5}), policy="none"),
            f"it requests 5 {GPU} (free: 2 on NUMA 0, 2 on NUMA 1)",
        ),
        (scenario(pod("p", {GPU: 3})), f"needs one NUMA node, and none has that much {GPU}"),
        (scenario(pod("p", {HUGE: "5Gi"}), memory=True), f"with {HUGE}: 4Gi for container c0"),
        (
            scenario(pod("a", {GPU: 2}), pod("b", {"cpu": 7}), pod("p", {"cpu": 2, GPU: 1})),
            f"{GPU} (1) fits on NUMA 1, cpu (2) fits on NUMA 0. The policy single-numa-node needs all",
        ),
        (scenario(pod("p", {"cpu": 10, GPU: 1})), f"c0 cpu (10) needs 2 NUMA nodes (0-1), {GPU} (1) fits on"),
        (
            scenario(pod("p", {"cpu": 6}, {"cpu": 4}), topologyManagerScope="pod"),
            "for the pod cpu (10) needs 2 NUMA nodes (0-1). The policy single-numa-node needs one NUMA node",
        ),
        (
            scenario(pod("p", {"cpu": 6}, {"cpu": 6}, {"cpu": 3})),
            "c2 cpu (3) fits nowhere (free: 1 on NUMA 0, 2",
        ),
        (
            scenario(pod("p", {GPU: 3, "y.io/nic": 1})),
            "Note: the kubelet reports no healthy device of y.io/nic",
        ),
    ],
)
def test_the_cause_has_the_container_and_the_amounts(document, text):
    assert text in said(document)


@pytest.mark.parametrize(
    ("containers", "changes", "why"),
    [
        (
            [{"name": "proxy"}],
            {},
            "the pod is Burstable, not Guaranteed, because container proxy has no limit",
        ),
        (
            [{"name": "proxy", "resources": {"requests": {"cpu": 1}, "limits": {"cpu": 2, "memory": "1Gi"}}}],
            {},
            "container proxy requests less cpu than its limit",
        ),
        ([], {"cpuManagerPolicy": "none"}, "cpuManagerPolicy is none"),
    ],
)
def test_why_a_container_has_no_exclusive_cpus(containers, changes, why):
    shop = pod("shop", {"cpu": 4})
    shop["containers"] += containers
    assert why in explained(scenario(shop, **changes)).cause.shared["c0"]


def test_only_the_container_with_a_fraction_is_shared():
    shared = explained(scenario(pod("p", {"cpu": 2}, {"cpu": "1500m"}))).cause.shared
    assert shared == {"c1": "its cpu request (1500m) is not a whole number"}


def test_a_summary_names_no_pod_of_another_namespace():
    others = pod("secret", {"memory": "256Mi"}, namespace="other"), pod("mine", {"cpu": 8})
    cause = explained(scenario(*others, pod("p", {"memory": "9Gi"}), policy="best-effort", memory=True)).cause
    assert "without pod default/mine and 1 pod of another namespace." in summary(cause)
    assert "secret" not in summary(cause)
    assert "secret" not in summary(Cause(cause.pod, unknown="pod other/secret has pod-level CPUs"))


def test_under_nri_a_pod_without_devices_is_not_rejected():
    def cause(container):
        node = scenario(pod("p", container))
        placement = {"enforcement": "nri", "policy": "single-numa-node"}
        return explained({"node": node["node"], "placement": placement, "steps": node["steps"]}).cause

    assert [(one.resource, one.after) for one in cause({"cpu": 8, GPU: 1}).resize] == [("cpu", 7)]
    assert cause({"cpu": 15}).rejection is None
    assert "CPUs are needed" in cause({"cpu": 15}).shared["c0"]


def after_init(*init_containers, main):
    """An init container has no whole CPU unless it says so."""
    named = [
        {"name": f"init{n}", "cpu": "100m", "memory": "1Gi", **one} for n, one in enumerate(init_containers)
    ]
    return pod("p", main, initContainers=named)


THREE_CPUS_LEFT = pod("a", {"cpu": 4})
ONE_GPU_LEFT = pod("a", {GPU: 1})
SIDECAR = {"restartPolicy": "Always"}


@pytest.mark.parametrize(
    ("pods", "text"),
    [
        (
            (THREE_CPUS_LEFT, after_init({"cpu": 1}, main={"cpu": 4})),
            "container c0 must reuse the cpu of init container init0 on NUMA 0, so cpu (4) fits nowhere",
        ),
        (
            (ONE_GPU_LEFT, after_init({GPU: 1}, main={GPU: 2})),
            f"must reuse the {GPU} of init container init0 on NUMA 0, so {GPU} (2) fits nowhere",
        ),
        (
            (THREE_CPUS_LEFT, after_init({GPU: 1}, main={"cpu": 4, GPU: 1})),
            f"{GPU} of init container init0 on NUMA 0, so {GPU} (1) fits on NUMA 0, cpu (4) fits on NUMA 1",
        ),
        (
            (THREE_CPUS_LEFT, after_init({}, {"cpu": 1}, {GPU: 1}, main={"cpu": 4})),
            "must reuse the cpu of init container init1 on NUMA 0,",
        ),
        (
            (THREE_CPUS_LEFT, after_init({"cpu": 1}, {GPU: 1}, main={"cpu": 4, GPU: 1})),
            f"must reuse the cpu, {GPU} of init containers init0, init1 on NUMA 0,",
        ),
    ],
)
def test_an_init_container_that_ties_a_container_to_a_numa_node_is_named(pods, text):
    cause = explained(scenario(*pods)).cause
    assert text in cause.prediction.cause
    assert text in summary(cause)
    assert POD_SCOPE_ADVICE not in summary(cause)
    assert all(words in said(scenario(*pods)) for words in (SIZE_CHECK, POD_SCOPE_ADVICE))
    assert explained(scenario(*pods, topologyManagerScope="pod")).created.admitted


@pytest.mark.parametrize(
    "pods",
    [
        (THREE_CPUS_LEFT, pod("b", {"cpu": 5}), after_init({"cpu": 1}, main={"cpu": 4})),
        (THREE_CPUS_LEFT, after_init({"cpu": 1}, main={"cpu": 4, GPU: 3})),
        (THREE_CPUS_LEFT, after_init({"cpu": 1}, main={"cpu": 12})),
        (THREE_CPUS_LEFT, after_init({"cpu": 5, **SIDECAR}, main={"cpu": 4})),
    ],
    ids=["no NUMA node has room", "too many devices", "too many CPUs", "a sidecar"],
)
def test_an_init_container_is_not_blamed_for_another_cause(pods):
    text = said(scenario(*pods))
    assert "TopologyAffinityError: for container c0" in text
    assert "init container" not in text
    assert POD_SCOPE_ADVICE not in text


def test_the_scope_pod_is_not_advised_for_a_pod_that_is_larger_than_a_numa_node():
    large = after_init({"cpu": 1}, main={"cpu": 4})
    large["containers"].append({"name": "c1", "cpu": 1, "memory": "1Gi", GPU: 2})
    large["containers"][0][GPU] = 1
    text = said(scenario(THREE_CPUS_LEFT, large))
    assert "of init container init0" in text
    assert POD_SCOPE_ADVICE not in text


@pytest.mark.parametrize("policy", ["restricted", "best-effort", "single-numa-node"])
@pytest.mark.parametrize("is_sidecar", [False, True])
def test_the_scope_pod_is_advised_for_a_small_container_before_a_large_one(policy, is_sidecar):
    large = {"cpu": 12, "memory": "12Gi", GPU: 4}
    worker = after_init({"cpu": 1, **SIDECAR}, main=large) if is_sidecar else pod("p", {}, large)
    text = said(scenario(worker, policy=policy, memory=True))
    whole = explained(scenario(worker, policy=policy, memory=True, topologyManagerScope="pod"))
    assert (POD_SCOPE_ADVICE in text) == whole.created.admitted == (policy != "single-numa-node")
    assert SIZE_CHECK not in text


def test_an_init_container_that_enlarges_the_whole_pod_is_named():
    document = scenario(after_init({"cpu": 1}, {"cpu": 10}, main={"cpu": 4}), topologyManagerScope="pod")
    assert "It would be admitted without init container init1." in summary(explained(document).cause)
    assert POD_SCOPE_ADVICE not in said(document)


WHOLE, HALF = {"cpu": 4, "memory": "2Gi"}, {"cpu": 2, "memory": "1Gi"}


@pytest.mark.parametrize(
    ("of_pod", "of_container", "qos"),
    [
        ({"limits": WHOLE}, {}, "Guaranteed"),
        ({"limits": WHOLE}, WHOLE, "Guaranteed"),
        ({"limits": WHOLE}, HALF, "Burstable"),
        ({"limits": {"cpu": 4}}, {}, "Burstable"),
        ({"requests": HALF, "limits": WHOLE}, {}, "Burstable"),
        ({"requests": WHOLE}, {}, "Burstable"),
        ({"requests": WHOLE}, HALF, "Guaranteed"),
    ],
)
def test_pod_level_resources_set_the_class_and_prevent_exclusive_cpus(of_pod, of_container, qos):
    created = {"name": "p", "resources": of_pod, "containers": [{"name": "main", **of_container}]}
    text = as_text(explained(scenario(created)))
    assert f"; {qos} pod" in text
    assert "No exclusive CPUs for container main: the pod has pod-level resources" in text


def generated(chance, name):
    def container():
        amounts = {"cpu": chance.choice([1, 2, 2, 3, 4, 6, 10]), "memory": f"{chance.choice([1, 1, 3, 9])}Gi"}
        amounts |= {HUGE: f"{chance.choice([1, 2, 5])}Gi"} if chance.random() < 0.2 else {}
        return amounts | ({GPU: chance.choice([1, 1, 2, 3])} if chance.random() < 0.4 else {})

    first = {"name": "first", **container(), **chance.choice([{}, {"restartPolicy": "Always"}])}
    containers = (container() for _ in range(chance.choice([1, 1, 2])))
    return pod(name, *containers, initContainers=[first] if chance.random() < 0.25 else [])


@in_chunks(180, size=60)
def test_each_advised_change_gets_the_pod_admitted(seeds):
    seen = Counter()
    for seed in seeds:
        chance = Random(seed)
        *others, last = (generated(chance, f"p{n}") for n in range(6))
        settings = {
            "policy": chance.choice(["single-numa-node", "restricted", "restricted", "best-effort", "none"]),
            "topologyManagerScope": chance.choice(["container", "pod"]),
            "nodes": chance.choice([2, 3]),
            "smt": chance.random() < 0.2,
            "memory": chance.random() < 0.6,
        }
        # There a container may get memory of one NUMA node of a group, and the result depends on history.
        settings["memory"] &= settings["policy"] != "best-effort"
        found = explained(scenario(*others, last, **settings))
        cause = found.cause
        if found.created.admitted or found.created.reason.startswith("OutOf"):
            continue
        assert cause.rejection is not None, seed
        assert (
            cause.resize or cause.evict or cause.too_large or cause.exceeded or not cause.prediction.certain
        ), seed
        if cause.resize:
            resized = json.loads(json.dumps(last))
            for change in cause.resize:
                for one in resized["initContainers"] + resized["containers"]:
                    one |= {change.resource: change.after} if one["name"] == change.container else {}
            assert explained(scenario(*others, resized, **settings)).created.admitted, seed
        if cause.evict:
            document = scenario(*others, last, **settings)
            document["steps"][-1:-1] = [{"delete": name} for _, name in cause.evict]
            assert explained(document).created.admitted, seed
        if cause.without_init:
            assert explained(scenario(*others, last | {"initContainers": []}, **settings)).created.admitted, (
                seed
            )
        seen.update(resize=bool(cause.resize), evict=bool(cause.evict))
    assert min(seen["resize"], seen["evict"]) >= 5


def evicted(document):
    return tuple(name for _, name in explained(document).cause.evict)


ONE_ON_EACH = scenario(
    pod("a", {GPU: 2}), pod("b", {GPU: 3}), pod("harmless", {}), pod("p", {GPU: 3}, {GPU: 3}), gpus=4
)
"""Without b six GPUs are free, but not three on each NUMA node."""


def test_evictions_are_found_where_the_sum_of_free_devices_misleads():
    assert evicted(ONE_ON_EACH) == ("a", "b")


def test_a_search_that_ends_early_names_no_harmless_pod(monkeypatch):
    found = set()
    for trials in range(16):
        monkeypatch.setattr("numaplace.core.explain.cause.MAX_TRIALS", trials)
        found.add(evicted(ONE_ON_EACH))
    assert found == {(), ("a", "b")}


def test_no_eviction_is_advised_if_burstable_pods_have_requested_the_rest():
    burstable = {"name": "web", "containers": [{"name": "c", "resources": {"requests": {"cpu": 13}}}]}
    pods = pod("a", {GPU: 2}), pod("b", {GPU: 2}), pod("p", {"cpu": 3, GPU: 1})
    assert evicted(scenario(*pods)) == ("a",)
    assert evicted(scenario(burstable, *pods)) == ()


def test_fewer_pods_are_evicted_if_containers_can_go_to_different_numa_nodes():
    running = [pod(name, {GPU: gpus}) for name, gpus in {"a": 3, "b": 1, "c": 2, "d": 2}.items()]
    assert evicted(scenario(*running, pod("p", {GPU: 4}, {GPU: 2}), gpus=5)) == ("a", "c")
