"""``fit`` prints how to free a node. The node to free is ``a``, and ``b`` has room for its replicas."""

import io
import json
import random

import pytest
from cli.cli_runner import Runner
from cli.listed_cluster import GPU, HOST, ListedCluster, compact
from effort import in_chunks
from numaplace.core.scheduling.drain import plan as planning

CHAT, TRAIN = {"matchLabels": {"app": "chat"}}, {"matchLabels": {"app": "train"}}
FAR = {"zone": "far"}
TAINT = {"key": "team", "value": "x", "effect": "NoSchedule"}
OTHER_TAINT = TAINT | {"key": "other"}
NOT_READY = {"key": "node.kubernetes.io/not-ready", "effect": "NoExecute"}
TERMINATING = {"deleted": "2026-01-01T00:00:00Z"}
NO_ROOM = "ml/chat-0 has no aligned room"


@pytest.fixture
def run(monkeypatch):
    def call(cluster, *arguments):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(cluster.text().encode())))
        return Runner()("fit", *arguments, "--daemons", "-")

    return call


@pytest.fixture
def fit(run):
    return lambda cluster, request="gpu=8": json.loads(run(cluster, request, "-o", "json").out)


def chat_cluster(*replicas, b=None, **fields):
    cluster = ListedCluster()
    cluster.node("a", labels={"zone": "near"})
    cluster.node("b", **{"free": (3, 0), "labels": {"zone": "near", "rank": "5"}, **(b or {})})
    cluster.service("chat", "a", *replicas or [(1, 0)], **fields)
    return cluster


def problem(result):
    """Return why ``a`` cannot be freed; nothing if it can."""
    if result["plan"]:
        assert result["plan"]["node"] == "a"
        return ""
    return next(node["problem"] for node in result["noPlan"]["nodes"] if node["name"] == "a")


def evicted(result):
    return [pod["name"] for pod in result["plan"]["pods"]]


def node_term(key, operator, *values, part="matchExpressions"):
    return {part: [{"key": key, "operator": operator, "values": values}]}


def spread(key, max_skew, **more):
    constraint = {"topologyKey": key, "maxSkew": max_skew, "whenUnsatisfiable": "DoNotSchedule"}
    return {"spread": [constraint | {"labelSelector": CHAT} | more]}


def away_from(app, key, **more):
    return {"anti_affinity": [{"topologyKey": key, "labelSelector": {"matchLabels": {"app": app}}, **more}]}


def test_two_replicas_are_preferred_to_one_job(run, fit):
    cluster = chat_cluster((1, 0), (0, 1))
    cluster.lines.append("option\t--context=my $lab")
    commands = [
        "kubectl '--context=my $lab' drain a --pod-selector app=chat --timeout 15m",
        "kubectl '--context=my $lab' uncordon a",
    ]
    result, printed = fit(cluster), run(cluster, "gpu=8")
    assert (result["plan"]["commands"], evicted(result)) == (commands, ["chat-0", "chat-1"])
    assert (printed.code, printed.out.splitlines()[-2:]) == (1, [f"  {command}" for command in commands])


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"kind": "Job"}, "is not a replica"),
        ({"kind": "DaemonSet"}, "is not a replica"),
        ({"kind": "StatefulSet"}, "is not a replica that can move"),
        ({"kind": "CloneSet"}, "is not a replica that can move"),
        ({"labels": {"ray.io/node-type": "head", "ray.io/serve": "true"}}, "is a node of Ray"),
        ({"kind": None}, "has no controller"),
        ({"ready": "False"}, "has no ready replica on another node"),
        (TERMINATING, "is still terminating"),
        ({"tolerations": [{"operator": "Exists"}]}, "tolerates a cordon"),
        ({"claims": "nic"}, "has ResourceClaims"),
        ({"labels": {"leaderworkerset.sigs.k8s.io/name": "x"}}, "belongs to a gang"),
    ],
)
def test_pods_that_are_spared(run, fields, reason):
    out = run(chat_cluster(**fields), "gpu=8").out
    assert f"a: ml/chat-0 {reason}" in out
    assert "kubectl drain" not in out


def test_a_services_only_replica_is_spared(fit):
    cluster = chat_cluster()
    cluster.pod("chat-9", "a", (1, 0), namespace="other", labels={"app": "x"})
    assert problem(fit(cluster)) == "other/chat-9 is its service's only replica"


@pytest.mark.parametrize("fields", [TERMINATING, {"phase": "Failed"}, {"gpus": (0, 0)}], ids=compact)
def test_a_replica_that_no_longer_serves_does_not_count(fit, fields):
    cluster = chat_cluster()
    cluster.pod("web-0", "a", (1, 0))
    cluster.pod("web-1", "b", **{"gpus": (1, 0)} | fields)
    assert problem(fit(cluster)) == "ml/web-0 is its service's only replica"


@pytest.mark.parametrize("fields", [{"requests": {"cpu": "1"}}, {"tolerations": [TAINT]}], ids=compact)
def test_replicas_that_differ_are_spared(fit, fields):
    cluster = chat_cluster()
    cluster.pod("chat-1", "a", (1, 0), **fields)
    assert "differs from another replica" in problem(fit(cluster))


def test_a_ready_replica_on_the_drained_node_does_not_keep_the_service_up(fit):
    cluster = chat_cluster(ready="False")
    cluster.pod("chat-1", "a", (1, 0))
    assert "has no ready replica on another node" in problem(fit(cluster))


def test_only_pods_with_devices_are_evicted(fit):
    no_devices = {"cpu": "1", "memory": "1Gi", "numaplace.io/numa": "1"}
    b = {"allocatable": {GPU: "8", "cpu": "8", "memory": "8Gi", "numaplace.io/numa": "8", "pods": "8"}}
    cluster = chat_cluster(b=b, kind="ReplicationController", resources={"limits": no_devices | {GPU: "1"}})
    for name, on in (("web-0", "a"), ("web-1", "b")):
        cluster.pod(name, on, resources={"limits": no_devices})
    cluster.pod("job-0", "a", (1, 0), kind="Job", phase="Succeeded")
    cluster.pod("web-2", "deleted-node", (1, 0), phase="Unknown")
    assert [(pod["name"], pod["devices"]) for pod in fit(cluster)["plan"]["pods"]] == [("chat-0", {GPU: 1})]


def test_a_plan_says_how_much_of_a_service_it_evicts(run):
    cluster = chat_cluster((1, 0), (1, 0))
    cluster.pod("chat-9", "b", (1, 0), ready="False")
    assert "2 of 4 replicas of ReplicaSet ml/chat, and leaves 1 ready." in run(cluster, "gpu=8").out


@pytest.mark.parametrize(
    ("budgets", "blocks"),
    [
        ([(CHAT, 1)], False),
        ([(CHAT, 0)], True),
        ([({}, 0)], True),
        ([("", 0)], False),
        ([(CHAT, 1)] * 2, True),
    ],
)
def test_disruption_budgets(fit, budgets, blocks):
    cluster = chat_cluster()
    for budget in budgets:
        cluster.budget(*budget)
    assert ("disruption budget" in problem(fit(cluster))) == blocks


INIT = {"requests": {"cpu": "20"}, "init_names": "i", "init_resources": {"requests": {"cpu": "20"}}}


@pytest.mark.parametrize(
    ("fields", "b", "has_room"),
    [
        ({}, {"free": (1, 0)}, False),
        ({}, {"unschedulable": "true"}, False),
        ({}, {"each": 2, "free": (2, 2)}, False),
        ({}, {"allocatable": {GPU: "8", "pods": "2"}}, False),
        ({}, {"taints": [TAINT]}, False),
        ({}, {"taints": [TAINT | {"effect": "PreferNoSchedule"}]}, True),
        ({"tolerations": [TAINT]}, {"taints": [TAINT]}, True),
        ({"tolerations": [TAINT | {"value": "y"}]}, {"taints": [TAINT]}, False),
        ({"tolerations": [TAINT | {"effect": "NoExecute"}]}, {"taints": [TAINT]}, False),
        ({"tolerations": [TAINT | {"operator": "Gt"}]}, {"taints": [TAINT]}, False),
        ({"tolerations": [TAINT]}, {"taints": [TAINT, OTHER_TAINT]}, False),
        ({"tolerations": [OTHER_TAINT, {"key": "team", "operator": "Exists"}]}, {"taints": [TAINT]}, True),
        ({"tolerations": [NOT_READY]}, {"taints": [NOT_READY]}, False),
        ({"requests": {"cpu": "0"}}, {}, True),
        ({"requests": {"cpu": "32"}}, {}, True),
        ({"requests": {"cpu": "32"}, "overhead": {"cpu": "1m"}}, {}, False),
        ({"requests": {"memory": "33Gi"}}, {}, False),
        ({"pod_requests": {"memory": "33Gi"}}, {}, False),
        (INIT, {}, True),
        (INIT | {"sidecar_names": "i"}, {}, False),
        ({"node_selector": {"zone": "near"}}, {}, True),
        ({"node_selector": {"zone": "near", "rank": "6"}}, {}, False),
        ({"node_terms": [node_term("rank", "Exists")]}, {}, True),
        ({"node_terms": [node_term("rank", "Lt", "6")]}, {}, True),
        ({"node_terms": [node_term("model", "NotIn", "x")]}, {}, True),
        ({"node_terms": [node_term("model", "DoesNotExist")]}, {}, True),
        ({"node_terms": [node_term("rank", "Lt", "5"), node_term("rank", "Gt", "5")]}, {}, False),
        ({"node_terms": [node_term("zone", "Gt", "4"), node_term("model", "Exists")]}, {}, False),
        ({"node_terms": [node_term("metadata.name", "In", "b", part="matchFields")]}, {}, True),
        ({"node_terms": [node_term("rank", "Lt", "5"), node_term("rank", "Gt", "4")]}, {}, True),
        ({"node_terms": [node_term("rank", "DoesNotExist"), {}]}, {}, False),
        ({"node_terms": [node_term("metadata.name", "NotIn", "b", part="matchFields")]}, {}, False),
        (spread(HOST, 2), {}, True),
        (spread(HOST, 1), {}, False),
        (spread(HOST, 1, whenUnsatisfiable="ScheduleAnyway"), {}, True),
        (spread("zone", 2), {}, True),
        (spread("zone", 2), {"labels": {"zone": "far"}}, False),
        (spread("zone", 2, nodeTaintsPolicy="Honor"), {"labels": {"zone": "far"}}, True),
        (spread("zone", 2, nodeTaintsPolicy="Honor", minDomains=2), {"labels": {"zone": "far"}}, False),
        (spread("zone", 2) | {"node_selector": FAR}, {"labels": FAR}, True),
        (spread("zone", 2, nodeAffinityPolicy="Ignore") | {"node_selector": FAR}, {"labels": FAR}, False),
        (spread("zone", 9), {"labels": {}}, False),
        (spread(HOST, 1, labelSelector=TRAIN), {}, True),
        (away_from("chat", HOST), {}, False),
        (away_from("chat", "rack"), {}, True),
        (away_from("web", HOST), {}, True),
        (away_from("train", HOST, namespaces=["other"], namespaceSelector={}), {}, False),
        (away_from("train", HOST), {}, False),
        (away_from("train", HOST, namespaces=["other"]), {}, True),
    ],
    ids=compact,
)
def test_room_for_two_replicas(fit, fields, b, has_room):
    found = problem(fit(chat_cluster((1, 0), (1, 0), b=b, **fields)))
    assert found[: len(NO_ROOM)] == ("" if has_room else NO_ROOM)


ALL_CPUS = {"requests": {"cpu": "64"}}


@pytest.mark.parametrize(
    ("fields", "name", "neighbour", "has_room"),
    [
        ({}, "shy-0", away_from("chat", HOST), False),
        ({}, "shy-0", away_from("web", HOST), True),
        ({}, "shy-0", away_from("chat", HOST) | {"phase": "Succeeded"}, True),
        (away_from("job", HOST), "job-0", {"phase": "Failed"}, True),
        (away_from("job", HOST), "job-0", TERMINATING, False),
        ({"requests": {"cpu": "1"}}, "job-0", ALL_CPUS | {"phase": "Failed"}, True),
        ({"requests": {"cpu": "1"}}, "job-0", ALL_CPUS | TERMINATING, False),
        (spread(HOST, 1), "chat-9", {}, False),
        (spread(HOST, 1), "chat-9", TERMINATING, True),
        (spread(HOST, 1, labelSelector=TRAIN), "train-9", {}, False),
    ],
    ids=compact,
)
def test_room_beside_another_pod(fit, fields, name, neighbour, has_room):
    cluster = chat_cluster(**fields)
    cluster.pod(name, "b", **neighbour)
    assert problem(fit(cluster))[: len(NO_ROOM)] == ("" if has_room else NO_ROOM)


def test_an_overcommitted_node_takes_no_room_from_the_others(fit):
    cluster = chat_cluster(requests={"cpu": "1"})
    cluster.pod("job-0", "b", requests={"cpu": "70"})
    cluster.node("c", free=(1, 0))
    assert fit(cluster)["plan"]["pods"][0]["roomOn"] == ["c"]


@pytest.mark.parametrize(("zone", "room_on"), [("near", None), ("third", ["b", "c"])])
def test_replicas_that_avoid_each_other_need_a_zone_each(fit, zone, room_on):
    cluster = chat_cluster((1, 0), (1, 0), **away_from("chat", "zone"))
    cluster.node("c", free=(3, 0), labels={"zone": zone})
    plan = fit(cluster)["plan"]
    assert (plan and plan["pods"][0]["roomOn"]) == room_on
    assert not plan or plan["pods"][0]["unchecked"] == []


@pytest.mark.parametrize(
    ("policy", "labels", "has_room"),
    [("Honor", {"rank": "5"}, True), ("Ignore", {"rank": "5"}, False), ("Ignore", {}, True)],
)
def test_a_zone_without_replicas_limits_the_others_only_if_its_node_counts(fit, policy, labels, has_room):
    """A node does not count if it lacks the topology key of any constraint, or has a taint to honour."""
    constraints = spread("zone", 1, nodeTaintsPolicy=policy)["spread"] + spread("rank", 9)["spread"]
    cluster = chat_cluster(spread=constraints)
    cluster.pod("chat-9", "b")
    cluster.node("c", free=(0, 0), labels={"zone": "third", **labels}, taints=[TAINT])
    assert bool(fit(cluster)["plan"]) == has_room


@pytest.mark.parametrize(
    "fields", [away_from("web", HOST), spread(HOST, 9, labelSelector={"matchLabels": {"app": "web"}})]
)
def test_a_constraint_between_two_evicted_services_is_named_as_unchecked(fit, fields):
    cluster = chat_cluster(**fields)
    cluster.service("web", "a", (0, 1))
    unchecked = {pod["name"]: pod["unchecked"] for pod in fit(cluster)["plan"]["pods"]}
    assert unchecked == {"chat-0": ["distance from ReplicaSet ml/web"], "web-0": []}


@pytest.mark.parametrize(("free", "has_room"), [((2, 2), True), ((3, 1), False)])
def test_room_must_be_aligned(fit, free, has_room):
    assert bool(fit(chat_cluster((2, 0), (1, 1), b={"free": free}))["plan"]) == has_room


def test_a_small_replica_must_not_take_the_room_of_a_large_one(fit):
    cluster = chat_cluster(b={"free": (1, 0)})
    cluster.node("c", free=(4, 0))
    cluster.service("large", "a", (0, 4))
    assert evicted(fit(cluster)) == ["large-0", "chat-0"]


def test_two_services_cannot_count_on_the_same_room(fit):
    cluster = chat_cluster(b={"free": (1, 0)})
    cluster.service("web", "a", (0, 1))
    assert "ml/web-0 could lose its room" in problem(fit(cluster))


@pytest.mark.parametrize(
    ("free", "gpus", "has_room"), [((3, 3), 2, True), ((3, 1), 2, False), ((4, 0), 3, False)]
)
def test_an_earlier_replica_can_take_the_only_aligned_room(fit, free, gpus, has_room):
    cluster = chat_cluster((2, 0), b={"free": free})
    cluster.service("web", "a", (0, gpus))
    assert bool(fit(cluster)["plan"]) == has_room


def test_services_on_separate_node_pools_do_not_compete(fit):
    cluster = chat_cluster(b={"free": (1, 0)}, node_selector={"zone": "near"})
    cluster.node("c", free=(1, 0), labels=FAR)
    cluster.service("web", "a", (0, 1), node_selector=FAR)
    assert [pod["roomOn"] for pod in fit(cluster)["plan"]["pods"]] == [["b"], ["c"]]


@pytest.mark.parametrize(("cpus", "has_room"), [("61", True), ("63", False)])
def test_an_earlier_replica_can_take_the_cpus_of_a_later_one(fit, cpus, has_room):
    """The node ``b`` has 3 free GPUs and 64 CPUs."""
    cluster = chat_cluster(requests={"cpu": cpus})
    cluster.service("web", "a", (0, 1), requests={"cpu": "1"})
    cluster.pod("web-1", "a", (0, 1), requests={"cpu": "1"})
    assert bool(fit(cluster)["plan"]) == has_room


def test_half_a_node_needs_only_the_replicas_of_one_numa_node(fit):
    cluster = chat_cluster((1, 0), (1, 0))
    cluster.service("web", "a", (0, 1))
    assert evicted(fit(cluster, "gpu=4")) == ["web-0"]
    cluster.pod("job-0", "a", (0, 1), kind="Job")
    assert evicted(fit(cluster, "gpu=4")) == ["chat-0", "chat-1"]


def test_enough_free_gpus_do_not_suffice_if_they_are_on_two_numa_nodes(fit):
    cluster = chat_cluster()
    cluster.service("web", "a", (1, 0))
    cluster.pod("job-0", "a", (0, 3), kind="Job")
    assert evicted(fit(cluster, "gpu=4")) == ["chat-0", "web-0"]


def test_pods_that_must_stay_on_each_numa_node_prevent_a_plan(fit):
    cluster = chat_cluster()
    cluster.pod("job-0", "a", (1, 0), kind="Job")
    for number in (1, 2, 3):
        cluster.pod(f"job-{number}", "a", (0, 1), kind="Job")
    assert "ml/job-0 is not a replica" in problem(fit(cluster, "gpu=4"))


def test_the_fewest_replicas_are_evicted_for_the_requests_cpus(fit):
    cluster = chat_cluster((1, 0), requests={"cpu": "8"})
    cluster.service("web", "a", (1, 0), (1, 0), requests={"cpu": "4"})
    cluster.pod("database-0", "a", requests={"cpu": "48"})
    assert evicted(fit(cluster, "gpu=4,cpu=8")) == ["chat-0"]
    assert evicted(fit(cluster, "gpu=4,cpu=9")) == ["chat-0", "web-0", "web-1"]


def test_one_service_of_two_replicas_is_evicted_rather_than_three_single_replicas(fit):
    """One replica of ``chat`` would make room, but the selector evicts both."""
    cluster = chat_cluster((1, 0), (1, 0), b={"free": (2, 2)})
    for app in ("web", "mail", "search", "speech"):
        cluster.service(app, "a", (0, 1))
    assert evicted(fit(cluster, "gpu=3")) == ["chat-0", "chat-1"]


def test_the_request_must_fit_beside_pods_without_devices(fit):
    cluster = chat_cluster(requests={"cpu": "8"})
    cluster.pod("database-0", "a", requests={"cpu": "32"})
    assert evicted(fit(cluster, "gpu=8,cpu=32")) == ["chat-0"]
    assert "too little cpu" in problem(fit(cluster, "gpu=8,cpu=33"))


LABELS = {"app": "chat", "pod-template-hash": "1", "tier": "gpu"}


@pytest.mark.parametrize("phase", ["Running", "Succeeded"])
@pytest.mark.parametrize(
    ("labels", "selector"),
    [
        ({"app": "chat"}, "app=chat,pod-template-hash=1"),
        (LABELS | {"tier": "cpu"}, "app=chat,pod-template-hash=1,tier=gpu"),
        (LABELS | {"debug": ""}, "'app=chat,pod-template-hash=1,!debug'"),
        (LABELS, None),
    ],
)
def test_the_selector_spares_a_similar_pod_of_another_namespace(fit, labels, selector, phase):
    cluster = chat_cluster(labels=LABELS)
    cluster.pod("chat-0", "a", namespace="other", labels=labels, phase=phase)
    if selector:
        assert f"--pod-selector {selector} " in fit(cluster)["plan"]["commands"][0]
    else:
        assert "has no label that sets it apart" in problem(fit(cluster))


def test_replicas_without_labels_are_not_selected_by_the_labels_that_they_lack(fit):
    cluster = chat_cluster(labels={})
    cluster.pod("agent-0", "a")
    assert "has no label that sets it apart" in problem(fit(cluster))


def test_a_failed_replica_is_listed_because_the_drain_deletes_it(fit):
    cluster = chat_cluster(b={"free": (1, 0)})
    owner = {"kind": "ReplicaSet", "name": "chat", "blockOwnerDeletion": True}
    cluster.pod("chat-old", "a", (1, 0), phase="Failed", owner=owner)
    assert evicted(fit(cluster)) == ["chat-0", "chat-old"]


def test_a_terminating_replica_is_listed_and_needs_no_room(fit):
    cluster = chat_cluster((3, 0))
    cluster.pod("chat-old", "a", (0, 1), **TERMINATING)
    pods = fit(cluster, "gpu=4")["plan"]["pods"]
    assert [(pod["name"], pod["roomOn"]) for pod in pods] == [("chat-0", ["b"]), ("chat-old", [])]


def test_losses_and_unchecked_constraints_are_named(fit):
    cluster = chat_cluster(
        empty_dirs="shm cache", persistent_volumes="model", host_ports="80", scheduler="other"
    )
    cluster.node("small", each=2, free=(2, 2))
    cluster.node("tainted", each=2, free=(2, 2), taints=[TAINT])
    cluster.pod("job-0", "", (4, 0), kind="Job", phase="Pending")
    cluster.lines.append("unread\tpoddisruptionbudgets")
    plan = fit(cluster)["plan"]
    assert "--delete-emptydir-data" not in " ".join(plan["commands"])
    for part in (
        "with an emptyDir: ml/chat-0 (shm, cache). Save their data",
        "the rules of its scheduler, host port 80, persistent volume model",
        "an empty node for the replicas: small.",
        "may take the node first: ml/job-0",
        "Not checked: disruption budgets",
    ):
        assert part in "\n".join(plan["notes"])


def test_a_fully_checked_plan_is_preferred_to_a_shorter_one(fit):
    cluster = chat_cluster(persistent_volumes="model")
    cluster.node("c")
    cluster.service("web", "c", (1, 0), (1, 0))
    assert fit(cluster)["plan"]["node"] == "c"


def test_an_empty_node_is_named_if_any_of_the_services_can_use_it(run):
    cluster = chat_cluster()
    cluster.service("web", "a", (0, 1), tolerations=[TAINT])
    cluster.node("tainted", each=2, free=(2, 2), taints=[TAINT])
    assert "an empty node for the replicas: tainted." in run(cluster, "gpu=8").out


def test_an_unchecked_replica_that_can_stay_does_not_make_a_plan_worse(fit):
    cluster = chat_cluster()
    cluster.service("x", "a", (0, 1), (0, 1), persistent_volumes="model")
    cluster.node("c", free=(4, 0))
    cluster.service("web", "c", (1, 0), (1, 0))
    assert evicted(fit(cluster, "gpu=4")) == ["chat-0"]


def test_one_unchecked_step_makes_a_plan_worse(fit):
    cluster = chat_cluster(persistent_volumes="model")
    cluster.service("x", "a", (1, 0))
    cluster.node("c")
    cluster.service("web", "c", (1, 0), (1, 0), (1, 0))
    assert fit(cluster)["plan"]["node"] == "c"


@pytest.mark.parametrize(("replicas", "node"), [(2, "c"), (4, "a")])
def test_a_plan_costs_all_replicas_that_its_selector_evicts(fit, replicas, node):
    """On ``a``, one replica is in the way, but its selector matches three."""
    cluster = chat_cluster((1, 0), (0, 1), (0, 1), b={"free": (4, 0)})
    cluster.node("c", free=(4, 0))
    cluster.service("web", "c", *[(1, 0)] * replicas)
    cluster.pod("job-0", "a", (0, 1), kind="Job")
    cluster.pending(gpus=4, node_terms=[node_term("rank", "DoesNotExist")])
    assert fit(cluster, "gpu=4")["plan"]["node"] == node


def test_nodes_beyond_the_limit_of_the_search_are_named(fit, monkeypatch):
    monkeypatch.setattr(planning, "MAX_SEARCHED_NODES", 1)
    cluster = ListedCluster()
    for name in "ab":
        cluster.node(name)
    cluster.service("web", "a", (1, 0), (1, 0))
    cluster.service("chat", "b", (1, 0), node_selector=FAR)
    assert "was not examined: the search ends after 1 nodes" in problem(fit(cluster))


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"unschedulable": "true"}, "is cordoned, not ready or under pressure"),
        ({"allocatable": {"pods": "110"}}, f"has no allocatable {GPU}"),
        (None, "has no Node object"),
    ],
)
def test_a_node_that_the_scheduler_would_not_use_is_not_drained(fit, fields, reason):
    cluster = ListedCluster()
    cluster.node("a", **fields or {})
    if fields is None:
        cluster.lines.clear()
    cluster.node("b", free=(3, 0))
    cluster.service("chat", "a", (1, 0))
    assert reason in problem(fit(cluster))


@pytest.mark.parametrize("has_node_object", [True, False])
def test_free_gpus_that_only_the_daemon_knows_need_no_plan(fit, has_node_object):
    """A Node does not list the GPUs of a DRA driver."""
    cluster = chat_cluster()
    cluster.node("empty", allocatable={"pods": "110"})
    if not has_node_object:
        cluster.lines.pop()
    result = fit(cluster)
    assert (result["plan"], result["noPlan"]) == (None, None)


@pytest.mark.parametrize("cordoned", ["", "true"])
def test_an_empty_node_makes_a_plan_needless_unless_it_is_cordoned(run, cordoned):
    cluster = chat_cluster()
    cluster.node("empty", unschedulable=cordoned)
    result = run(cluster, "gpu=8")
    assert (result.code, "kubectl drain a " in result.out) == (0, bool(cordoned))


@pytest.mark.parametrize(
    ("lines", "code", "message"),
    [
        ([], 1, "it needs the cluster's pods"),
        (["unread\tpods", "newer\tkeyword"], 1, "required permission: list on pods"),
        (["pod\tdefault"], 2, "line 1 after ---: invalid pod"),
        (["", "node\ta\t[]\t\t\t"], 2, "line 2 after ---: invalid node"),
    ],
)
def test_missing_and_malformed_objects(run, lines, code, message):
    cluster = chat_cluster()
    cluster.lines = lines
    result = run(cluster, "gpu=8")
    assert result.code == code
    assert message in result.out + result.err


VF, SMALL = "example.com/vf", {GPU: "8", "cpu": "16", "memory": "64Gi", "pods": "110"}
H100, L40S = {"model": "H100"}, {"model": "L40S"}


def near(app, key, **more):
    return {"pod_affinity": away_from(app, key, **more)["anti_affinity"]}


NEAR_TWO_APPS = [*near("train", "zone")["pod_affinity"], *near("large", "zone")["pod_affinity"]]
"""No pod matches both terms."""


def two_pools(*, first_is_empty=False, **first):
    """The node ``a`` is the cheapest to free, and has the fields ``first``. ``c`` takes two evictions."""
    cluster = ListedCluster()
    cluster.node("a", **{"labels": L40S | {"zone": "1"}} | first)
    cluster.node("b", free=(3, 0), labels={"zone": "2"})
    cluster.node("c", labels=H100 | {"zone": "2"}, allocatable=SMALL | {"cpu": "64", VF: "8"})
    cluster.pod("agent-0", "a")
    cluster.service("web", "c", (1, 0), (1, 0))
    if not first_is_empty:
        cluster.service("chat", "a", (1, 0))
    return cluster


@pytest.mark.parametrize("first_is_empty", [False, True])
@pytest.mark.parametrize(
    ("pod", "first", "suits"),
    [
        ({}, {}, True),
        ({"node_selector": H100}, {}, False),
        ({"node_terms": [node_term("model", "NotIn", "L40S")]}, {}, False),
        ({}, {"taints": [TAINT]}, False),
        ({"tolerations": [TAINT]}, {"taints": [TAINT]}, True),
        ({"requests": {"cpu": "16"}}, {"allocatable": SMALL}, True),
        ({"requests": {"cpu": "16"}, "overhead": {"cpu": "1m"}}, {"allocatable": SMALL}, False),
        ({"resources": {"limits": {GPU: "8", VF: "8"}}}, {}, False),
        (away_from("agent", HOST), {}, False),
        (away_from("agent", "zone"), {}, False),
        (away_from("chat", HOST), {}, True),
        (near("train", "zone"), {}, False),
        (near("large", "zone"), {}, True),
        (near("agent", "zone"), {}, True),
        (near("large", "zone"), {"labels": {}}, False),
        (spread("zone", 9), {"labels": {}}, False),
        ({"node_selector": H100, **TERMINATING}, {}, True),
        ({"node_selector": H100, "gpus": 4}, {}, True),
    ],
    ids=compact,
)
def test_a_node_that_does_not_suit_the_pod_is_not_drained_and_hides_no_plan(
    run, pod, first, suits, first_is_empty
):
    cluster = two_pools(first_is_empty=first_is_empty, **first)
    cluster.pending(**pod)
    done = run(cluster, "gpu=8", "-o", "json")
    result = json.loads(done.out)
    assert (done.code, result["noPlan"]) == (0 if first_is_empty else 1, None)
    if suits and first_is_empty:
        assert result["plan"] is None
    else:
        assert result["plan"]["node"] == ("a" if suits else "c")


def test_the_plan_names_the_pod_and_its_unchecked_constraints(run):
    cluster = two_pools(first_is_empty=True)
    cluster.pending(
        node_selector=H100, persistent_volumes="data", claims="nic", **near("x", HOST, namespaceSelector={})
    )
    out = run(cluster, "gpu=8").out
    assert "To free c for ml/large, evict 2 replicas" in out
    assert "do not suit ml/large: a." in out
    assert "Not checked for ml/large: persistent volume data, required pod affinity, ResourceClaims" in out


@pytest.mark.parametrize(
    ("pod", "reason"),
    [
        ({"node_selector": H100}, "does not match the node selector or affinity of ml/large"),
        ({"requests": {"memory": "65Gi"}}, "has too little memory"),
        (near("chat", HOST), "is ruled out by a pod affinity"),
        (near("chat", HOST) | {"labels": {"app": "chat"}}, "is ruled out by a pod affinity"),
        (near("absent", HOST), "is ruled out by a pod affinity"),
        ({"pod_affinity": NEAR_TWO_APPS}, "is ruled out by a pod affinity"),
        (away_from("chat", "zone"), "is ruled out by a pod affinity"),
    ],
)
def test_no_node_is_drained_for_a_pod_that_would_stay_pending(fit, pod, reason):
    cluster = chat_cluster()
    cluster.pending(**pod)
    result = fit(cluster)
    assert reason in problem(result)
    assert result["noPlan"]["pendingPod"] == {"namespace": "ml", "name": "large"}


def test_other_pending_pods_hide_no_plan(fit):
    cluster = two_pools(first_is_empty=True)
    for number in range(6):
        cluster.pending(f"elsewhere-{number}", node_selector={"model": str(number)})
        cluster.pending(f"huge-{number}", requests={"cpu": "100"})
    cluster.pending("has-room", node_selector=L40S)
    cluster.pending("large", node_selector=H100)
    plan = fit(cluster)["plan"]
    assert (plan["node"], plan["pendingPod"]["name"]) == ("c", "large")


def test_the_pods_of_one_job_hide_no_plan(fit):
    cluster = chat_cluster()
    for number in range(6):
        cluster.pending(f"huge-{number}", requests={"cpu": "100"})
    cluster.pending("large")
    assert fit(cluster)["plan"]["pendingPod"]["name"] == "large"


def test_the_requests_cpus_choose_among_pending_pods(fit):
    cluster = two_pools()
    cluster.pending("first", node_selector=L40S, requests={"cpu": "8"})
    cluster.pending("second", node_selector=H100, requests={"cpu": "16"})
    assert "other Pending pods with this request: ml/second." in " ".join(fit(cluster)["plan"]["notes"])
    assert fit(cluster, "gpu=8,cpu=16")["plan"]["node"] == "c"
    assert fit(cluster, "gpu=8,cpu=4")["plan"]["pendingPod"]["name"] == "first"


def with_vfs(*names):
    """Each node has 4 + 4 VFs. For 4 GPUs, ``a`` needs one eviction, and ``c`` has room on NUMA node 0."""
    cluster, free = ListedCluster(), {"a": (4, 3), "b": (3, 0), "c": (4, 0)}
    for name in names:
        cluster.node(name, free=free[name], allocatable=SMALL | {VF: "8"})
        cluster.states[name]["devices"] += [{"resource": VF, "numaNodes": [n], "healthy": 4} for n in (0, 1)]
    cluster.service("chat", "a", (1, 0))
    return cluster


@pytest.mark.parametrize(("without_vfs", "freed"), [(1, None), (0, "a")])
def test_free_gpus_hide_a_plan_only_if_the_pods_other_devices_are_near_them(fit, without_vfs, freed):
    cluster = with_vfs("a", "b", "c")
    (job,) = cluster.states["c"]["pods"]
    job["containers"][0]["devices"].append({"resource": VF, "numaNodes": [without_vfs], "count": 4})
    cluster.pending(resources={"limits": {GPU: "4", VF: "1"}})
    result = fit(cluster, "gpu=4")
    assert (result["plan"] and result["plan"]["node"], result["noPlan"]) == (freed, None)


def test_a_node_with_unused_vfs_is_not_empty(fit):
    plan = fit(with_vfs("a", "b"), f"gpu=4,{VF}=1")["plan"]
    assert [(pod["name"], pod["roomOn"]) for pod in plan["pods"]] == [("chat-0", ["b"])]


def test_replicas_may_move_to_a_node_that_lacks_the_requested_resource(fit):
    """The replica has the CPUs that a pod with a VF needs. Only ``a`` has VFs, so ``b`` is not kept empty."""
    cluster = ListedCluster()
    cluster.node("a", allocatable=SMALL | {VF: "8"})
    cluster.states["a"]["devices"] += [{"resource": VF, "numaNodes": [n], "healthy": 4} for n in (0, 1)]
    cluster.node("b")
    cluster.service("chat", "a", (1, 0), requests={"cpu": "12"})
    plan = fit(cluster, f"{VF}=1,cpu=8")["plan"]
    assert [(pod["name"], pod["roomOn"]) for pod in plan["pods"]] == [("chat-0", ["b"])]


def test_free_gpus_without_the_requested_cpus_hide_no_plan(fit):
    cluster = two_pools(first_is_empty=True, allocatable=SMALL)
    assert fit(cluster, "gpu=8,cpu=16")["plan"] is None
    assert fit(cluster, "gpu=8,cpu=17")["plan"]["node"] == "c"


def test_replicas_may_move_to_an_empty_node_that_does_not_suit_the_pod(fit):
    cluster = chat_cluster(b={"free": (4, 4), "labels": {}})
    cluster.pending(node_selector={"zone": "near"})
    assert fit(cluster)["plan"]["pods"][0]["roomOn"] == ["b"]


def always_scheduled(replicas, nodes):
    """Try each aligned place for each (GPUs, CPUs) in turn. A node has GPUs by NUMA node, and CPUs."""
    if not replicas:
        return True
    (gpus, cpus), *later = replicas
    choices = [
        [*nodes[:at], (here - gpus, there, free_cpus - cpus), *nodes[at + 1 :]]
        for at, (*free, free_cpus) in enumerate(nodes)
        for here, there in (free, reversed(free))
        if here >= gpus and free_cpus >= cpus
    ]
    return bool(choices) and all(always_scheduled(later, after) for after in choices)


@in_chunks(240, size=40, least=40)
def test_no_choice_of_the_scheduler_strands_a_replica(fit, seeds):
    plans = 0
    for seed in seeds:
        chance, cluster, sizes = random.Random(seed), ListedCluster(), {}
        cluster.node("a")
        for app, replicas in (
            ("chat", [(chance.randint(1, 2), 0)] * 2),
            ("web", [(0, chance.randint(1, 3))]),
            ("x", [(0, 1)]),
        ):
            sizes[app] = sum(replicas[0]), chance.choice([1, 4, 9])
            cluster.service(app, "a", *replicas, requests={"cpu": str(sizes[app][1])})
        nodes = [(chance.randint(0, 4), chance.randint(0, 3), chance.choice([5, 10, 40])) for _ in range(3)]
        for number, (*free, cpus) in enumerate(nodes):
            cluster.node(f"b{number}", free=free, allocatable={GPU: "8", "cpu": str(cpus), "pods": "9"})
        if (result := fit(cluster))["plan"]:
            plans += 1
            assert len(evicted(result)) == 4
            assert always_scheduled([sizes[name.partition("-")[0]] for name in evicted(result)], nodes), seed
    assert 0 < plans < len(seeds)


@pytest.mark.parametrize(
    ("label", "memory", "is_nri", "expected"),
    [
        ("true", "1Gi", True, NO_ROOM),
        ("true", "1Gi", False, ""),
        ("false", "2Gi", True, ""),
        ("false", "2Gi", False, NO_ROOM),
    ],
)
def test_a_replica_s_label_for_exclusive_cpus_counts_on_the_nodes_that_follow_it(
    fit, label, memory, is_nri, expected
):
    """The free GPUs of ``b`` are beside only two CPUs. With 1Gi, the replica is Burstable."""
    resources = {"limits": {GPU: "1", "cpu": "4", "memory": "2Gi"}, "requests": {"memory": memory}}
    cluster = chat_cluster(labels={"app": "chat", "numaplace.io/exclusive-cpus": label}, resources=resources)
    cluster.states["b"] |= {"nri": is_nri, "policy": "best-effort", "cpus": {"allocatable": "30-63"}}
    found = problem(fit(cluster))
    assert found.startswith(expected)
    assert bool(found) == bool(expected)
