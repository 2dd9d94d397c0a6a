import asyncio
import json
import tracemalloc
from typing import Any

import msgspec
import pytest
from affinity_cases import OWNED, owned
from cluster_tools import pod_json
from numaplace.adapters.apiserver.budget import SHARE_BYTES, Share
from numaplace.adapters.apiserver.objects import POD, KnownPod
from numaplace.adapters.apiserver.pods import PodStore
from numaplace.core.model.pod import ContainerKind, Pod, PodOverride
from numaplace.core.model.pod_size import MAX_CONTAINERS
from numaplace.core.topology_manager.options import PolicyOptions
from numaplace.core.topology_manager.pod_overrides import for_pod


def text(*pods: dict[str, Any]) -> bytes:
    return json.dumps({"metadata": {"resourceVersion": "7"}, "items": pods}).encode()


def event(kind: str, pod: dict[str, Any]) -> bytes:
    return json.dumps({"type": kind, "object": pod}).encode()


def specs(*pods: KnownPod) -> dict[str, Pod]:
    """What is kept of these pods, by name."""
    store = PodStore()
    store.replace(pods)
    return {name: pod for (_, name), pod in store.specs.pods.items()}


def test_amounts_and_kinds_of_containers() -> None:
    spec = {
        "initContainers": [
            {"name": "setup", "image": "x", "resources": {}},
            {"name": "proxy", "restartPolicy": "Always", "resources": {"requests": {"cpu": "100m"}}},
        ],
    }
    limits = {"cpu": "2", "memory": "1Gi", "hugepages-2Mi": "4Mi", "a.com/x": "3"}
    page = POD.read_page(text(pod_json("p", limits, **spec)))
    assert page.version == "7"
    setup, proxy, main = specs(*page.items)["p"].in_order
    assert (setup.kind, proxy.kind, main.kind) == (
        ContainerKind.INIT,
        ContainerKind.SIDECAR,
        ContainerKind.APP,
    )
    assert proxy.requests == {"cpu": 100}
    assert main.requests == main.limits
    assert main.limits == {"cpu": 2000, "memory": 1 << 30, "hugepages-2Mi": 4 << 20, "a.com/x": 3}


@pytest.mark.parametrize("title", OWNED)
def test_replicas_are_the_pods_that_a_goal_leaves_spread(title: str) -> None:
    pod, choice = owned(title)
    assert specs(*POD.read_page(text(pod)).items)["p"].is_replica == (choice == "avoid")


@pytest.mark.parametrize(
    ("owner", "labels", "expected"),
    [
        ("ReplicaSet", None, (True, False)),
        ("ReplicaSet", {"numaplace.io/affinity": "pack"}, (True, True)),
        ("ReplicaSet", {"numaplace.io/affinity-added": "pack"}, (True, True)),
        ("DaemonSet", None, (False, False)),
        ("Node", None, (False, False)),
    ],
)
def test_packed_replicas_and_a_nodes_own_pods(owner, labels, expected) -> None:
    pod = pod_json("p", {"a.com/x": "1"})
    pod["metadata"] |= {"labels": labels, "ownerReferences": [{"kind": owner}]}
    found = specs(*POD.read_page(text(pod)).items)["p"]
    assert (found.is_replica, found.is_packed) == expected
    assert found.belongs_to_node == (owner != "ReplicaSet")


@pytest.mark.parametrize(("field", "expected"), [("f:nodeName", True), ("f:nodeSelector", False)])
def test_a_pod_that_was_created_with_a_node_name_belongs_to_the_node(field, expected) -> None:
    pod = pod_json("p", {"a.com/x": "1"})
    pod["metadata"]["managedFields"] = [
        {"manager": "kubectl", "fieldsV1": {"f:spec": {field: {}}}},
        {"manager": "kube-scheduler", "fieldsV1": {"f:status": {"f:nominatedNodeName": {}}}},
    ]
    assert specs(*POD.read_page(text(pod)).items)["p"].belongs_to_node == expected


def test_a_pod_starts_with_its_binding_until_the_kubelet_reports_it() -> None:
    told, pod = Told(), pod_json("p", {"a.com/x": "1"})
    scheduled = {"type": "PodScheduled", "status": "True", "lastTransitionTime": "1970-01-01T00:01:00Z"}
    times = []
    for status in ({}, {"conditions": [scheduled]}, {"startTime": "1970-01-01T00:02:00Z"}):
        pod["status"] |= status
        told.see("MODIFIED", pod)
        times.append(told.store.specs.pods["default", "p"].started_seconds)
    assert times == [0, 60, 120]


@pytest.mark.parametrize("state", ["running", "terminated"])
@pytest.mark.parametrize(("ran", "expected"), [("00:01:00", 60), ("00:03:00", 120)])
def test_a_static_pod_is_as_old_as_its_init_container_after_a_kubelet_restart(state, ran, expected) -> None:
    pod = pod_json("p", {"a.com/x": "1"})
    statuses = [{"state": {state: {"startedAt": f"1970-01-01T{ran}Z"}}}, {"state": {"waiting": {}}}]
    pod["status"] |= {"startTime": "1970-01-01T00:02:00Z", "initContainerStatuses": statuses}
    assert specs(*POD.read_page(text(pod)).items)["p"].started_seconds == expected


@pytest.mark.parametrize(
    ("scheduler", "labels", "expected"),
    [
        ("default-scheduler", None, None),
        ("default-scheduler", {"kueue.x-k8s.io/podset": "main"}, "Kueue"),
        ("default-scheduler", {"kueue.x-k8s.io/queue-name": "team"}, "Kueue"),
        ("kai-scheduler", None, "KAI"),
        ("volcano", {"kueue.x-k8s.io/podset": "main"}, "Volcano"),
    ],
)
def test_a_pods_batch_scheduler(scheduler, labels, expected):
    pod = pod_json("p", {"a.com/x": "1"}, schedulerName=scheduler)
    pod["metadata"]["labels"] = labels
    assert specs(*POD.read_page(text(pod)).items)["p"].batch_scheduler == expected


def test_overhead_and_pod_level_requests_count() -> None:
    spec = {"overhead": {"cpu": "2"}, "resources": {"requests": {"cpu": "8"}, "limits": {"cpu": "9"}}}
    page = POD.read_page(text(pod_json("p", {"memory": "1Gi"}, **spec)))
    assert specs(*page.items)["p"].effective_requests == {"cpu": 10_000, "memory": 1 << 30}


@pytest.mark.parametrize(
    "changes",
    [
        {"spec": {}},
        {"spec": {"overhead": None}},
        {"spec": {"containers": [], "initContainers": None, "resources": None}},
        {"status": None},
        {"spec": {"containers": [{"name": "a", "resources": None}]}},
        {"spec": {"containers": [{"name": "a", "resources": {"limits": None}}]}},
        {"spec": {"containers": [{"name": "a", "resources": {"limits": {"cpu": 2}}}]}},
    ],
)
def test_what_may_be_left_out(changes: dict[str, Any]) -> None:
    assert set(specs(*POD.read_page(text({**pod_json("p"), **changes})).items)) == {"p"}


def test_a_pod_with_an_amount_that_is_none_is_left_out() -> None:
    page = POD.read_page(text(pod_json("bad", {"a.com/x": "two"}), pod_json("good")))
    assert set(specs(*page.items)) == {"good"}


def test_a_bookmark_has_a_version_and_no_containers() -> None:
    """As kube-apiserver 1.37 sends it: an empty pod, written out."""
    item = {"metadata": {"resourceVersion": "9"}, "spec": {"containers": None}, "status": {}}
    change = POD.read_change(event("BOOKMARK", item))
    assert (change.version, change.item, change.error) == ("9", None, 0)


@pytest.mark.parametrize("line", [b"", b"[]", b'{"type": "ADDED"}', b'{"type":"ADDED","object":3}', b"\xff"])
def test_nonsense_is_refused(line: bytes) -> None:
    with pytest.raises(msgspec.DecodeError):
        POD.read_change(line)
    with pytest.raises(msgspec.DecodeError):
        POD.read_page(line)


def test_the_deletion_of_a_namesake_that_is_gone_already_removes_nobody() -> None:
    store = PodStore()
    store.apply(POD.read_change(event("ADDED", pod_json("web-0", uid="old"))))
    store.apply(POD.read_change(event("MODIFIED", pod_json("web-0", uid="old", phase="Failed"))))
    assert set(store.specs.pods) == set()
    store.apply(POD.read_change(event("ADDED", pod_json("web-0", uid="new"))))
    store.apply(POD.read_change(event("DELETED", pod_json("web-0", uid="old"))))
    assert set(store.specs.pods) == {("default", "web-0")}
    store.apply(POD.read_change(event("DELETED", pod_json("web-0", uid="new"))))
    assert set(store.specs.pods) == set()


class Told:
    """A store, and what it has told."""

    def __init__(self) -> None:
        self.changes = 0
        self.refused: list[str] = []
        self.store = PodStore(on_change=self._count, on_refused=lambda one: self.refused.append(one.pod.name))

    def _count(self) -> None:
        self.changes += 1

    def see(self, kind: str, pod: dict[str, Any]) -> None:
        self.store.apply(POD.read_change(event(kind, pod)))

    @property
    def names(self) -> set[str]:
        return {name for _, name in self.store.specs.pods}


def test_a_change_of_status_or_labels_is_no_news() -> None:
    """Anybody may label a pod ten times a second."""
    told = Told()
    told.see("ADDED", pod_json("p", {"a.com/x": "1"}))
    before = told.store.specs.pods["default", "p"]
    for number in range(5):
        pod = pod_json("p", {"a.com/x": "1"}, phase="Running")
        pod["metadata"]["labels"] = {"number": str(number)}
        told.see("MODIFIED", pod)
    assert told.store.specs.pods["default", "p"] is before
    assert told.changes == 1
    told.see("MODIFIED", pod_json("p", {"a.com/x": "2"}))
    told.see("MODIFIED", pod_json("p", {"a.com/x": "2"}, uid="another"))
    assert told.changes == 3


def test_of_ended_pods_only_the_uid_is_kept() -> None:
    told = Told()
    told.see("ADDED", pod_json("p"))
    for phase in ("Succeeded", "Succeeded", "Failed"):
        told.see("MODIFIED", pod_json("p", phase=phase))
    assert (told.changes, told.names) == (2, set())
    assert told.store.phases.ended.keys() == {("default", "p")}
    told.store.replace(POD.read_page(text(*(pod_json(n, phase="Failed") for n in "pr"), pod_json("q"))).items)
    assert (told.names, len(told.store.phases.ended)) == ({"q"}, 2)
    told.see("ADDED", pod_json("p", uid="successor"))
    told.see("MODIFIED", pod_json("p", phase="Failed"))
    told.see("DELETED", pod_json("r", phase="Failed"))
    assert not told.store.phases.ended


def test_a_refused_pod_is_told_once() -> None:
    told = Told()
    refused = pod_json("p", phase="Failed")
    refused["status"]["reason"] = "TopologyAffinityError"
    told.see("ADDED", pod_json("p"))
    for _ in range(3):
        told.see("MODIFIED", refused)
        told.store.replace(POD.read_page(text(refused)).items)
    assert told.refused == ["p"]


@pytest.mark.parametrize("count", [MAX_CONTAINERS, MAX_CONTAINERS + 1])
async def test_a_pod_of_thousands_of_containers_is_known_by_name_only(count: int) -> None:
    told = Told()
    containers = [{"name": f"c{number}"} for number in range(count)]
    told.see("ADDED", pod_json("p", containers=containers))
    assert told.names == ({"p"} if count == MAX_CONTAINERS else set())
    began = asyncio.get_running_loop().time()
    await told.store.arrived([("default", "p")], timeout_seconds=60.0)
    assert asyncio.get_running_loop().time() - began < 30.0, "nobody waits for more of it"


def hungry(name, *, containers, names, distinct=False):
    def limits(number):
        return {f"a.com/r{index}-{number * distinct}": "0" for index in range(names)}

    return pod_json(
        name,
        containers=[
            {"name": f"c{number}", "resources": {"limits": limits(number)}} for number in range(containers)
        ],
    )


def test_specs_have_a_budget_in_bytes_that_large_pods_cannot_take_from_ordinary_ones(monkeypatch):
    monkeypatch.setitem(SHARE_BYTES, Share.LARGE_SPECS, 250_000)
    told = Told()
    tracemalloc.start()
    try:
        for name in "abcdefgh":
            told.see("ADDED", hungry(name, containers=8, names=40))
        kept_bytes = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert kept_bytes < 250_000
    told.see("ADDED", pod_json("ordinary"))
    assert told.names == {"a", "b", "ordinary"}
    told.see("DELETED", pod_json("a"))
    told.see("ADDED", hungry("i", containers=8, names=40))
    assert told.names == {"b", "i", "ordinary"}
    assert told.store.dropped == 6
    told.store.replace(POD.read_page(text(hungry("h", containers=8, names=40))).items)
    assert (told.names, told.store.dropped) == ({"h"}, 0)


def rejected(name, **more):
    pod = pod_json(name, phase="Failed", **more)
    pod["status"]["reason"] = "TopologyAffinityError"
    return pod


@pytest.mark.parametrize("listed", [False, True])
@pytest.mark.parametrize("share", [Share.ACTIVE_PODS, Share.ENDED_PODS])
def test_the_number_of_pods_is_bounded_on_both_paths(monkeypatch, share, listed):
    monkeypatch.setitem(SHARE_BYTES, share, 2000)
    many, other = (pod_json, rejected) if share is Share.ACTIVE_PODS else (rejected, pod_json)
    pods, store = [*map(many, "abcde"), other("z")], PodStore(on_bound=lambda: None)
    if listed:
        store.replace(POD.read_page(text(*pods)).items)
    for pod in () if listed else pods * 2:
        store.apply(POD.read_change(event("MODIFIED", pod)))
    assert {name for _, name in store.bound} == {"a", "b", "z"}
    assert {*store.specs.pods, *store.phases.ended} == store.bound.keys()
    assert store.dropped == 3
    store.apply(POD.read_change(event("DELETED", many("e"))))
    assert store.dropped == 2


def test_a_list_reports_each_new_rejection_in_its_own_step_and_once():
    told = Told()
    told.store.replace(POD.read_page(text(rejected("old"), pod_json("b", uid="predecessor"))).items)
    pods = text(*map(rejected, ("old", "a", "b")))
    abandoned = told.store.listing().take(POD.read_page(pods).items)
    assert [list(told.refused) for _ in abandoned] == [[], ["a"], ["a", "b"]]
    told.store.replace(POD.read_page(pods).items)
    assert told.refused == ["a", "b"]


def test_a_page_is_decoded_item_by_item_without_other_annotations():
    pod = pod_json("p")
    pod["metadata"]["annotations"] = dict.fromkeys(map(str, range(20_000)), "")
    page = text(pod, {"metadata": 7})
    tracemalloc.start()
    try:
        items = POD.read_page(page).items
        assert next(items).name == "p"
        assert tracemalloc.get_traced_memory()[1] < len(page)
    finally:
        tracemalloc.stop()
    with pytest.raises(ValueError, match="metadata"):
        next(items)


PENDING = {"conditions": [{"type": "PodResizePending", "status": "True", "reason": "Infeasible"}]}


def cpus(count):
    return {"cpu": str(count), "memory": "1Gi"}


def applied(count):
    return {"resources": {"requests": cpus(count), "limits": cpus(count)}}


@pytest.mark.parametrize(
    ("status", "container", "counted"),
    [
        (PENDING, {"allocatedResources": cpus(2), **applied(2)}, 2),
        (PENDING, {"allocatedResources": cpus(4), **applied(2)}, 4),
        ({"resize": "Deferred"}, applied(2), 2),
        (PENDING, {}, 28),
        ({"conditions": [{"type": "PodResizeInProgress", "status": "True"}]}, applied(2), 28),
    ],
)
def test_a_pending_resize_counts_with_the_allocated_amounts(status, container, counted):
    told, pod = Told(), pod_json("p", cpus(28), phase="Running")
    told.see("ADDED", pod)
    status = {**pod["status"], **status, "containerStatuses": [{"name": "main", **container}]}
    told.see("MODIFIED", {**pod, "status": status})
    kept = told.store.specs.pods["default", "p"]
    assert (kept.effective_requests["cpu"], kept.qos) == (counted * 1000, "Guaranteed")
    told.see("MODIFIED", pod)
    assert told.store.specs.pods["default", "p"].effective_requests["cpu"] == 28_000


def test_a_pending_resize_of_a_sidecar_and_of_the_pod():
    sidecar = {"name": "proxy", "restartPolicy": "Always", "resources": {"requests": cpus(9)}}
    pod = pod_json("p", initContainers=[sidecar], resources={"requests": cpus(20)}, overhead={"cpu": "1"})
    pod["status"] |= PENDING | {
        "initContainerStatuses": [{"name": "proxy", "allocatedResources": cpus(3)}],
        "allocatedResources": cpus(6),
    }
    (kept,) = specs(*POD.read_page(text(pod)).items).values()
    assert (kept.init_containers[0].whole_cpus, kept.effective_requests["cpu"]) == (3, 6000)


@pytest.mark.parametrize(
    ("containers", "names", "distinct", "kept"),
    [(90, 330, True, False), (4, 50, True, False), (100, 50, False, False), (MAX_CONTAINERS, 4, False, True)],
)
def test_a_pod_with_too_many_resources_is_not_kept(containers, names, distinct, kept):
    told = Told()
    told.see("ADDED", hungry("p", containers=containers, names=names, distinct=distinct))
    assert bool(told.names) is kept


def test_only_the_overrides_are_kept_of_annotations_and_a_long_one_is_ignored():
    pod = pod_json("p")
    pod["metadata"]["annotations"] = {"numaplace.io/weights": "cpu=3" + "," * 250_000, "numaplace.io/x": "y"}
    (kept,) = specs(*POD.read_page(text(pod)).items).values()
    assert len(repr(kept.annotations)) < 3000
    assert list(kept.annotations) == ["numaplace.io/weights"]
    assert for_pod(PolicyOptions(), kept.annotations, set(PodOverride)).ignored == (
        "numaplace.io/weights: must be at most 2048 characters",
    )


def test_claims_are_resolved_by_container_and_again_when_the_status_names_them():
    containers = [
        {"name": "a", "resources": {"claims": [{"name": "gpu", "request": "first"}]}},
        {"name": "b", "resources": {"claims": [{"name": "gpu"}]}},
    ]
    declared = [{"name": "gpu"}, {"name": "nic", "resourceClaimName": "shared"}, {"name": "unneeded"}]
    pod, store = pod_json("p", containers=containers, resourceClaims=declared), PodStore()
    store.apply(POD.read_change(event("ADDED", pod)))
    assert [ref.claim for ref in store.specs.pods["default", "p"].claims] == ["", "", "shared", ""]

    pod["status"] |= {
        "resourceClaimStatuses": [{"name": "gpu", "resourceClaimName": "p-gpu"}, {"name": "unneeded"}],
        "extendedResourceClaimStatus": {
            "resourceClaimName": "p-extended",
            "requestMappings": [{"containerName": "b", "resourceName": "a.com/x", "requestName": "r0"}],
        },
    }
    store.apply(POD.read_change(event("MODIFIED", pod)))
    assert [(ref.claim, ref.request, ref.container) for ref in store.specs.pods["default", "p"].claims] == [
        ("p-extended", "r0", "b"),
        ("p-gpu", "first", "a"),
        ("p-gpu", "", "b"),
        ("shared", "", ""),
    ]
