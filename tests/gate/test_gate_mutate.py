"""The gate adds the marker and the affinity to new pods. The cluster tests compare it with the policies."""

import base64
import copy
import json

import pytest
from affinity_cases import CASES, KEPT_FROM_SIBLINGS, OWNED, generated, manifest, of_stateful_set, owned
from cli.cli_runner import Runner
from gate_site import gate_site
from numaplace.core.model.names import MARKER
from numaplace.core.scheduling.affinity import PREFERRED
from numaplace.core.scheduling.choice import ADDED_LABEL, CHOICE_LABEL
from numaplace.core.scheduling.keys import WITHOUT_HARDWARE
from numaplace.gate.mutate import mutations
from numaplace.gate.new_pod import read_new_pod
from opt_out_values import OPT_OUT_VALUES
from pod_volumes import MARKED, WITH_IGNORED_RESOURCE

PACK, GPU, PINNED = "/affinity/pack/default", {"nvidia.com/gpu": 1}, {"cpu": 2, "memory": "1Gi"}
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
SPREAD = "topologySpreadConstraints"
ZONE = {"matchExpressions": [{"key": "zone", "operator": "Exists"}]}


def pod_of(*containers, init=(), metadata=None, **spec):
    made = manifest({"id": "p", "containers": containers or [GPU], "init": init})
    return {"metadata": metadata or {}, "spec": made["spec"] | spec}


def review(pod):
    return json.dumps({"request": {"uid": "review", "object": pod}}).encode()


def applied(pod, operations):
    """Like the API server, fail if a parent or a removed entry is missing."""
    pod = copy.deepcopy(pod)
    for one in operations:
        keys = one["path"].split("/")[1:]
        *parents, last = (int(key) if key.isdecimal() else key.replace("~1", "/") for key in keys)
        target = pod
        for key in parents:
            target = target[key]
        if one["op"] == "add":
            target[last] = one["value"]
        else:
            del target[last]
    return pod


def mutated(pod, path=PACK):
    return applied(pod, mutations(WITHOUT_HARDWARE)[path](read_new_pod(review(pod))))


@pytest.mark.parametrize("goal", ["pack", "spread"])
def test_a_pod_gets_the_commands_affinity_once(goal, tmp_path):
    file, path = tmp_path / "pod.json", f"/affinity/{goal}/default"
    for pod in (*map(manifest, CASES), *map(generated, range(30))):
        file.write_text(json.dumps(pod))
        found = json.loads(Runner()("affinity", "-f", str(file), "--goal", goal, "-o", "json").out)[
            "workloads"
        ]
        changed = mutated(pod, path)
        assert changed["spec"].get("affinity") == (found[0]["affinity"] if found else None), pod
        assert mutated(changed, path) == changed


@pytest.mark.parametrize(
    ("of_namespace", "of_pod", "added"),
    [
        ("default", None, "avoid"),
        ("pack", None, "pack"),
        ("none", None, None),
        ("none", "pack", "pack"),
        ("pack", "off", None),
        ("pack", "", None),
    ],
)
def test_a_replicas_label_comes_before_its_namespaces(of_namespace, of_pod, added):
    labels = {"app": "a"} | ({} if of_pod is None else {CHOICE_LABEL: of_pod})
    pod = pod_of(metadata={"labels": labels, "ownerReferences": [{"kind": "ReplicaSet"}]})
    changed = mutated(pod, f"/affinity/pack/{of_namespace}")
    assert changed["metadata"]["labels"] == labels | ({ADDED_LABEL: added} if added else {})


@pytest.mark.parametrize("title", OWNED)
def test_only_replicas_are_not_packed(title):
    pod, added = owned(title)
    assert mutated(pod)["metadata"]["labels"][ADDED_LABEL] == added


@pytest.mark.parametrize("title", KEPT_FROM_SIBLINGS)
def test_only_a_pod_0_that_is_packed_by_default_is_kept_from_its_siblings(title):
    pod, is_kept = KEPT_FROM_SIBLINGS[title]
    changed = mutated(pod)
    assert mutated(changed) == changed
    spec, own = changed["spec"], pod["spec"]
    anti_affinity = dict(spec.get("affinity", {}).get("podAntiAffinity", {}))
    terms = [one["podAffinityTerm"] for one in anti_affinity.pop(PREFERRED, ())]
    added = [one for one in spec.get(SPREAD, ()) if one not in own.get(SPREAD, ())]
    assert anti_affinity == own.get("affinity", {}).get("podAntiAffinity", {})
    revisions = [one["labelSelector"]["matchLabels"]["controller-revision-hash"] for one in terms]
    names = [one["labelSelector"]["matchExpressions"][0]["values"][:2] for one in added]
    assert (revisions, names) == ((["chat-5d8f"] * 2, [["chat-1", "chat-2"]]) if is_kept else ([], []))


@pytest.mark.parametrize("path", ["/affinity/pack/pack", "/affinity/pack/avoid", "/affinity/spread/default"])
def test_a_namespace_s_choice_and_the_goal_spread_add_no_constraint(path):
    assert SPREAD not in mutated(of_stateful_set(), path)["spec"]


@pytest.mark.parametrize(("kind", "added"), [("DoNotSchedule", "avoid"), ("ScheduleAnyway", None)])
def test_a_second_call_withdraws_its_constraint_for_another_webhooks(kind, added):
    own = {"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": kind}
    pod = mutated(of_stateful_set())
    pod["spec"][SPREAD].append(own)
    changed = mutated(pod)
    assert changed["spec"][SPREAD] == [own]
    assert changed["spec"]["affinity"]["podAntiAffinity"] == {PREFERRED: []}
    assert changed["metadata"]["labels"].get(ADDED_LABEL) == added


@pytest.mark.parametrize(("key", "added"), [("podset-required-topology", "avoid"), ("workload", "pack")])
def test_a_kueue_pod_group_is_packed_only_without_a_topology(key, added):
    labels = {"kueue.x-k8s.io/pod-group-name": "train"}
    pod = pod_of(metadata={"labels": labels, "annotations": {f"kueue.x-k8s.io/{key}": "rack"}})
    assert mutated(pod)["metadata"]["labels"][ADDED_LABEL] == added


@pytest.mark.parametrize(
    "pod",
    [
        pod_of(nodeName="n1"),
        pod_of(metadata={"annotations": {"kueue.x-k8s.io/podset-preferred-topology": "rack"}}),
        pod_of(metadata={"ownerReferences": [{"kind": "DaemonSet"}]}),
        pod_of(topologySpreadConstraints=[{"whenUnsatisfiable": "ScheduleAnyway"}]),
        pod_of(affinity={"podAffinity": {PREFERRED: [{}]}}),
        pod_of(affinity={"podAntiAffinity": {PREFERRED: [{}]}}),
        pod_of(affinity={"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [ZONE, ZONE]}}}),
        pod_of(affinity=mutated(pod_of(), "/affinity/spread/default")["spec"]["affinity"]),
    ],
)
def test_a_pods_own_choice_is_left_alone(pod):
    assert mutated(pod) == pod


def test_a_second_call_withdraws_the_terms_for_another_webhooks_preference():
    required, own = {REQUIRED: {"nodeSelectorTerms": [ZONE]}}, {"weight": 1, "preference": ZONE}
    pod = mutated(pod_of(affinity={"nodeAffinity": required}))
    pod["spec"]["affinity"]["nodeAffinity"][PREFERRED].insert(2, own)
    assert mutated(pod) == pod_of(
        metadata={"labels": {}}, affinity={"nodeAffinity": required | {PREFERRED: [own]}}
    )


@pytest.mark.parametrize(
    ("pod", "markers"),
    [
        (pod_of(GPU, {}, init=[GPU, GPU | {"sidecar": True}]), [None, "1", "1", None]),
        (pod_of({"devices.kubevirt.io/kvm": 1}, {"x.io/vf": 0}, GPU | {MARKER: 2}), [None, None, "2"]),
        (
            pod_of(PINNED, PINNED | {"cpu": 1.5}, PINNED | {"cpu": 0.5, "hugepages-2Mi": "2Mi"}),
            ["1", None, "1"],
        ),
        (pod_of(PINNED, {}), [None, None]),
        *(
            (
                pod_of(GPU, metadata={"labels": {"numaplace.io/inject-marker": value}}),
                [None if declines else "1"],
            )
            for value, declines in OPT_OUT_VALUES.items()
        ),
    ],
)
def test_the_containers_that_get_the_marker(pod, markers):
    spec = mutated(pod, "/marker")["spec"]
    containers = spec["initContainers"] + spec["containers"]
    assert [one["resources"]["limits"].get(MARKER) for one in containers] == markers


async def test_the_gate_counts_invalid_reviews_and_then_responds_with_a_patch(tmp_path):
    invalid = [
        (PACK, b"{"),
        (PACK, review(pod_of(affinity=3))),
        (PACK, review(pod_of({"cpu": "many"}))),
        ("/marker", review(pod_of(*[GPU] * 513))),
        ("/affinity/pack/other", review(pod_of())),
    ]
    async with gate_site(tmp_path, marker_ignores=("x.io/",)) as site:
        for path, body in invalid:
            async with site.post(path=path, data=body) as reply:
                assert reply.status == 400
        assert await site.metric("invalid_requests_total") == len(invalid)

        async def response(pod):
            async with site.post(path=PACK, data=review(pod)) as reply:
                return (await reply.json())["response"]

        assert await response(pod_of({"x.io/ticket": 1})) == {"uid": "review", "allowed": True}
        found = await response(pod_of())
        assert applied(pod_of(), json.loads(base64.b64decode(found.pop("patch")))) == mutated(pod_of())
        assert found == {"uid": "review", "allowed": True, "patchType": "JSONPatch"}


@pytest.mark.parametrize("title", MARKED)
def test_a_pod_without_devices_gets_no_marker_if_it_may_keep_its_only_data_in_itself(title):
    pod, is_marked = MARKED[title]
    pod = copy.deepcopy(pod)
    for volume in pod["spec"]["volumes"]:
        if len(volume) == 1:
            volume["emptyDir"] = {}  # The API server's default.
    assert (MARKER in mutated(pod, "/marker")["spec"]["containers"][0]["resources"]["limits"]) is is_marked


def test_an_ignored_resource_is_no_reason_to_risk_a_pods_data():
    assert mutated(WITH_IGNORED_RESOURCE, "/marker") == WITH_IGNORED_RESOURCE
