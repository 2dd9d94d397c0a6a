"""Kubernetes objects as users have them: in a file of their own, and as a scenario's steps."""

import json

import msgspec
import pytest
from numaplace.adapters.apiserver.objects import read_pod
from numaplace.config.yamlfile.document import read_text
from numaplace.core.model.pod import ClaimRef
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.scenario.manifests import parse_manifests
from numaplace.simulate.scenario.records import Delete
from numaplace.simulate.simulator.run import Simulator
from numaplace.util.errors import ConfigError
from yaml import safe_dump, safe_dump_all

NODE = {
    "node": {"numaNodes": [{"id": n, "cpus": f"{8 * n}-{8 * n + 7}", "memory": "32Gi"} for n in (0, 1)]},
    "kubelet": {
        "cpuManagerPolicy": "static",
        "topologyManagerPolicy": "single-numa-node",
        "reservedSystemCPUs": "0",
    },
}
SPEC = {"containers": [{"name": "main", "image": "x", "resources": {"limits": {"cpu": 5, "memory": "1Gi"}}}]}
TEMPLATE = {"template": {"metadata": {"annotations": {"numaplace.io/strategy": "none"}}, "spec": SPEC}}
SERVICE = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": {"ports": []}}


def item(kind, name="web", *, metadata=None, status=None, **spec):
    spec = (SPEC if kind == "Pod" else {} if kind == "CronJob" else TEMPLATE) | spec
    return {"kind": kind, "metadata": {"name": name} | (metadata or {}), "spec": spec, "status": status}


def owned(kind, name, **more):
    return {"ownerReferences": [{"kind": kind, "name": name}], **more}


def names(text):
    return [pod.name for found in parse_manifests(text, source="f").workloads for pod in found.pods()]


@pytest.mark.parametrize(
    ("manifest", "expected"),
    [
        (item("Pod"), ["web"]),
        (item("Pod", status={"phase": "Succeeded"}), ["web"]),
        (item("Deployment"), ["web-0"]),
        (item("Deployment", replicas=0), []),
        (item("ReplicaSet", replicas=2), ["web-0", "web-1"]),
        (item("StatefulSet", replicas=2, ordinals={"start": 5}), ["web-5", "web-6"]),
        (item("DaemonSet"), ["web-0"]),
        (item("Job", completions=9), ["web-0"]),
        (item("Job", parallelism=3, completions=2), ["web-0", "web-1"]),
        (item("Job", None, metadata={"generateName": "run-"}), ["run-0"]),
        (item("CronJob", jobTemplate={"spec": TEMPLATE | {"parallelism": 2}}), ["web-0", "web-1"]),
        ({"kind": "PodList", "items": [item("Pod") | {"kind": None}]}, ["web"]),
        ({"kind": "JobList", "items": [item("Job") | {"kind": None}]}, ["web-0"]),
        ([item("Pod", "a"), SERVICE, item("Pod", "b")], ["a", "b"]),
    ],
)
def test_each_kind_has_its_pods(manifest, expected):
    assert names(safe_dump(manifest)) == names(json.dumps(manifest, indent="\t")) == expected


def test_a_file_of_several_documents(tmp_path):
    other = {"kind": "LimitRange", "metadata": {"name": "defaults"}, "spec": {}}
    file = tmp_path / "app.yaml"
    file.write_text(safe_dump_all([SERVICE, item("Deployment", replicas=3), other]) + "---\n# empty\n")
    manifests = parse_manifests(file.read_text(), source=file.name, namespace="shop")
    [workload] = manifests.workloads
    assert (workload.kind, workload.pod.key, workload.replicas) == ("Deployment", ("shop", "web"), 3)
    assert workload.pod.annotations == {"numaplace.io/strategy": "none"}
    assert len({pod.uid for pod in workload.pods()}) == 3
    [note] = manifests.notes
    assert "ignoring LimitRange defaults" in note


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_stream_of_json_objects_as_jq_and_powershell_write_it(tmp_path, encoding):
    pods = [item("Pod", name, metadata={"annotations": {"a": "\U0001f600 \\ud83d\\ude00"}}) for name in "ab"]
    file = tmp_path / "pods.json"
    file.write_text("\n".join(json.dumps(pod, indent="\t") for pod in pods), encoding, newline="\r\n")
    manifests = parse_manifests(read_text(file, max_bytes=1 << 20), source=file.name)
    assert [found.pod.name for found in manifests.workloads] == ["a", "b"]


def test_kubectl_get_all_counts_each_live_or_rejected_pod_once():
    of_web = owned("ReplicaSet", "web-5d", labels={"pod-template-hash": "5d"})
    items = [
        item("Pod", "web-5d-a", metadata=of_web, status={"phase": "Running"}),
        item("Pod", "web-5d-b", metadata=of_web, status={"phase": "Failed", "reason": "SMTAlignmentError"}),
        item("Pod", "web-5d-c", metadata=of_web, status={"phase": "Failed", "reason": "Evicted"}),
        item("Pod", "once-a", metadata=owned("Job", "once"), status={"phase": "Succeeded"}),
        item("Deployment", replicas=2),
        item("Job", "once"),
        item("Job", "old", status={"completionTime": "2026-01-01T00:00:00Z"}),
    ]
    replica_set = item("ReplicaSet", "web-5d", metadata=owned("Deployment", "web"))
    for listed in (items, [*items, replica_set]):
        assert names(safe_dump({"kind": "List", "items": listed})) == ["web-5d-a", "web-5d-b"]


@pytest.mark.parametrize(
    ("manifest", "problem"),
    [
        (SERVICE, 'unsupported kind "Service": expected Pod, Deployment'),
        ([item("Pod"), item("deployment")], 'did you mean "Deployment"'),
        ([item("Pod"), item("Job ")], 'did you mean "Job"'),
        ([item("Pod"), {"kind": "LIST", "items": [item("Pod")]}], 'unsupported kind "LIST"'),
        ({"kind": "List", "items": []}, "f: has no pod"),
        ("text", "expected a Kubernetes object"),
        (item("Deployment", template=None), '"template" is missing'),
        (item("Deployment", replicas="many"), 'spec.replicas: invalid value "many"'),
        (item("Pod", initContainer=[]), 'did you mean "initContainers"'),
    ],
)
def test_an_invalid_file_is_rejected(manifest, problem):
    with pytest.raises(ConfigError, match=problem):
        names(safe_dump(manifest))


def container(name, **more):
    return {"name": name, "resources": {"limits": {"cpu": "2", "memory": "1Gi"}}, **more}


def requesting(resource, request, limit):
    resources = {"requests": {resource: request}, "limits": {resource: limit} if limit else {}}
    return {"containers": [{"name": "a", "resources": resources}]}


def resizing(status, **of_container):
    return {"status": status | {"containerStatuses": [{"name": "main", **of_container}]}}


CLAIMING = {
    "resourceClaims": [
        {"name": "card", "resourceClaimTemplateName": "one-card"},
        {"name": "link", "resourceClaimName": "shared-link"},
    ],
    "containers": [{"name": "a", "resources": {"claims": [{"name": "card", "request": "gpu"}]}}],
}
EXTENDED = {"resourceClaimName": "web-x", "requestMappings": [{"containerName": "main", "requestName": "r0"}]}


@pytest.mark.parametrize(
    "spec",
    [
        {"resources": {}},
        {"resources": {"requests": {}, "limits": None}},
        {"resources": {"requests": {"cpu": "6"}, "limits": {"cpu": "8"}}},
        {"overhead": {"cpu": "250m"}},
        {"initContainers": [container(p.lower(), restartPolicy=p) for p in ("Always", "Never", "OnFailure")]},
        {"futureField": 1, "containers": [container("a", futureField=1), {"name": "b", "resources": {}}]},
        requesting("deviceclass.resource.kubernetes.io/gpu.nvidia.com", "1", "1"),
        requesting("kubernetes.io/batch-cpu", "500", "1k"),
        requesting("kubernetes.io/batch-memory", "1Gi", None),
        requesting("ephemeral-storage", "1Gi", "2Gi"),
        requesting("hugepages-1Gi", "2Gi", "2Gi"),
        CLAIMING,
        CLAIMING | {"status": {"resourceClaimStatuses": [{"name": "card", "resourceClaimName": "web-card"}]}},
        CLAIMING | {"status": {"resourceClaimStatuses": [{"name": "card"}]}},
        {"status": {"extendedResourceClaimStatus": EXTENDED}},
        resizing(
            {"conditions": [{"type": "PodResizePending", "status": "True"}]}, allocatedResources={"cpu": "2"}
        ),
        resizing({"resize": "Deferred"}, resources={"requests": {"cpu": "2"}}),
        resizing({"resize": "InProgress"}, resources={"requests": {"cpu": "2"}}),
    ],
)
def test_a_file_and_the_daemon_read_the_same_pod(spec):
    annotations = {"numaplace.io/strategy": "none", "numaplace.io/allocation": "{}", "other": "x"}
    stored = item("Pod", metadata={"namespace": "n", "uid": "u", "annotations": annotations}, **spec)
    expected = read_pod(msgspec.Raw(json.dumps(stored)))
    for text in (json.dumps(stored), safe_dump(stored)):
        [workload] = parse_manifests(text, source="f").workloads
        assert workload.pod == expected


def test_claims_are_resolved_by_the_spec_and_the_status():
    status = {"resourceClaimStatuses": [{"name": "card", "resourceClaimName": "web-card"}]}
    [workload] = parse_manifests(safe_dump(item("Pod", status=status, **CLAIMING)), source="f").workloads
    assert workload.pod.claims == (ClaimRef("web-card", "gpu", "a"), ClaimRef("shared-link"))


def test_a_pod_level_limit_is_the_request_only_if_no_container_has_one():
    containers = [{"name": "a", "resources": {"requests": {"cpu": 1}}}]
    pod = item("Pod", containers=containers, resources={"limits": {"cpu": 8, "memory": 1024}})
    [workload] = parse_manifests(json.dumps(pod), source="f").workloads
    assert workload.pod.effective_requests == {"cpu": 1000, "memory": 1024}


WEB = item("Deployment", replicas=3)


@pytest.mark.parametrize(
    "documents",
    [
        [NODE | {"steps": [{"create": WEB}]}],
        [NODE | {"steps": [WEB]}],
        [NODE | {"steps": [{"create": [SERVICE, WEB]}]}],
        [
            NODE
            | {"steps": {"kind": "List", "items": [item("Pod", f"web-{n}", resources={}) for n in range(3)]}}
        ],
        [NODE, SERVICE, WEB],
    ],
)
def test_objects_are_steps(documents):
    scenario = parse_scenario(safe_dump_all(documents), source="s")
    simulator = Simulator(scenario)
    results = [simulator.play(step, number=0) for step in scenario.steps]
    assert [(result.pod, result.admitted) for result in results] == [
        ("web-0", True),
        ("web-1", True),
        ("web-2", False),
    ]


def test_deleting_a_workload_deletes_its_remaining_pods():
    steps = [{"create": WEB}, {"delete": "web-1"}, {"delete": "web"}]
    scenario = parse_scenario(safe_dump(NODE | {"steps": steps}), source="s")
    assert scenario.steps[3:] == (Delete("web-1"), Delete("web-0"), Delete("web-2"))


def test_pods_of_several_nodes_get_a_note():
    pods = [item("Pod", name, nodeName=name) for name in "ab"]
    [note] = parse_scenario(safe_dump_all([NODE, *pods]), source="s").notes
    assert "pods of 2 nodes" in note
