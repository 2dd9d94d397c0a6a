"""Objects of other projects and stored pods in a scenario: each is applied, or named in a note."""

import pytest
from numaplace.config.yamlfile.document import plain_value
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.scenario.manifests import parse_manifests
from numaplace.simulate.scenario.records import Create, Delete
from numaplace.simulate.simulator.run import simulate
from numaplace.util.errors import ScenarioError
from yaml import safe_dump_all

GPU = "example.com/gpu"
NODE = {
    "node": {
        "numaNodes": [{"id": n, "cpus": f"{8 * n}-{8 * n + 7}", "memory": "32Gi"} for n in (0, 1)],
        "devices": [{"resource": GPU, "numa": n, "count": 2} for n in (0, 1)],
    },
    "kubelet": {
        "cpuManagerPolicy": "static",
        "topologyManagerPolicy": "single-numa-node",
        "reservedSystemCPUs": "0",
    },
}


def spec(cpu=1, **limits):
    return {
        "containers": [{"name": "main", "resources": {"limits": {"cpu": cpu, "memory": "1Gi", **limits}}}]
    }


def custom(kind, **fields):
    return {"apiVersion": "example.org/v1", "kind": kind, "metadata": {"name": "x"}, "spec": fields}


def pod(name="p", *, metadata=None, status=None, **fields):
    return {
        "kind": "Pod",
        "metadata": {"name": name, **(metadata or {})},
        "spec": spec() | fields,
        "status": status,
    }


def scenario(*documents, **keys):
    return parse_scenario(safe_dump_all([NODE | keys, *documents], sort_keys=False), source="s")


T = {"template": {"spec": spec()}}
RAY = {"headGroupSpec": T, "workerGroupSpecs": [{"groupName": "GPU", "replicas": 2, "numOfHosts": 2, **T}]}
GROUP = {"size": 3, "workerTemplate": T["template"]}
SERVING = {"template": spec(), "worker": spec()}
CLIQUES = {
    "cliques": [{"name": name, "spec": {"replicas": 2, "podSpec": spec()}} for name in ("front", "decode")],
    "podCliqueScalingGroups": [{"name": "group", "replicas": 3, "cliqueNames": ["decode"]}],
}
ROLES = [
    {"name": "prefill", "replicas": 2, "leaderWorkerPattern": {"size": 3, **T}},
    {"name": "decode", "replicas": 2, "standalonePattern": {"templateRef": {"name": "base"}}},
    {"name": "old", "leaderWorkerSet": {"size": 4}, **T},
    {"name": "parts", "replicas": 2, "components": [{"name": "store", "size": 5, **T}]},
]


@pytest.mark.parametrize(
    ("manifest", "counts"),
    [
        (custom("RayCluster", **RAY), {"x-head": 1, "x-gpu": 4}),
        (
            custom("RayJob", rayClusterSpec=RAY, submitterPodTemplate=T["template"]),
            {"x-head": 1, "x-gpu": 4, "x-submitter": 1},
        ),
        (custom("RayCluster", workerGroupSpecs=[{"replicas": 0, "minReplicas": 2, **T}]), {"x": 2}),
        (custom("RayCluster", workerGroupSpecs=[{"replicas": 9, "maxReplicas": 2, **T}]), {"x": 2}),
        (custom("LeaderWorkerSet", replicas=2, leaderWorkerTemplate=GROUP), {"x": 6}),
        (
            custom(
                "LeaderWorkerSet", replicas=2, leaderWorkerTemplate=GROUP | {"leaderTemplate": T["template"]}
            ),
            {"x-leader": 2, "x-worker": 4},
        ),
        (
            custom(
                "JobSet",
                replicatedJobs=[
                    {
                        "name": "a",
                        "replicas": 2,
                        "template": {"spec": {"parallelism": 3, "completions": 2, **T}},
                    }
                ],
            ),
            {"x": 4},
        ),
        (
            custom("PyTorchJob", pytorchReplicaSpecs={"Master": T, "Worker": {"replicas": 3, **T}}),
            {"x-master": 1, "x-worker": 3},
        ),
        (
            custom("Job", minAvailable=1, tasks=[{"name": "ps", **T}, {"name": "rank", "replicas": 2, **T}]),
            {"x-ps": 1, "x-rank": 2},
        ),
        (custom("Job", tasks=[T, T]), {"x-tasks0": 1, "x-tasks1": 1}),
        (custom("Rollout", replicas=2, **T), {"x": 2}),
        (custom("Cache", size=512, **T), {"x": 1}),
        (
            custom(
                "LLMInferenceService",
                replicas=3,
                template=spec(),
                prefill={"replicas": 2, "template": spec()},
            ),
            {"x": 3, "x-prefill": 2},
        ),
        (
            custom(
                "LLMInferenceService",
                replicas=2,
                parallelism={"data": 32, "dataLocal": 8, "tensor": 2},
                prefill={"parallelism": {"pipeline": 3}, **SERVING},
                **SERVING,
            ),
            {"x": 2, "x-worker": 6, "x-prefill": 1, "x-prefill-worker": 2},
        ),
        (custom("PodCliqueSet", replicas=2, template=CLIQUES), {"x-front": 4, "x-decode": 12}),
        (
            custom("RoleBasedGroup", roles=ROLES, roleTemplates=[{"name": "base", **T}]),
            {"x-prefill": 6, "x-decode": 2, "x-old": 4, "x-store": 10},
        ),
        (
            custom("StormService", replicas=2, template={"spec": {"roles": [{"podGroupSize": 3, **T}]}}),
            {"x": 6},
        ),
    ],
)
def test_any_kind_is_read_by_its_pod_templates(manifest, counts):
    found = scenario(steps=[{"create": manifest}, {"delete": "x"}])
    expected = {f"{name}-{number}" for name, count in counts.items() for number in range(count)}
    assert {step.pod.name for step in found.steps if isinstance(step, Create)} == expected
    assert {step.name for step in found.steps if isinstance(step, Delete)} == expected
    [note] = found.notes
    assert all(f"{count} of {name}" in note for name, count in counts.items())


def test_a_templates_invalid_amount_is_an_error_and_its_unknown_key_a_note():
    with pytest.raises(ScenarioError, match=r"spec\.tasks\[0\]\.template\.spec\.containers\[0\].*lots"):
        scenario(custom("Job", tasks=[{"template": {"spec": spec("lots")}}]))
    assert (
        "priorityClass"
        in scenario(custom("Job", tasks=[{"template": {"spec": spec() | {"priorityClass": "a"}}}])).notes[0]
    )


@pytest.mark.parametrize(
    ("manifest", "advice"),
    [
        (custom("PerformanceProfile", cpu={"reserved": "0"}), "oc get kubeletconfig performance-x"),
        (custom("EC2NodeClass", userData="MIME"), "NodeConfig"),
        (custom("VirtualMachine", template={"spec": {"domain": {}}}), "kubectl get pods"),
        (custom("NeverHeardOf"), "configz"),
        (custom("ClusterTrainingRuntime", **T), "kubectl get pods"),
        (custom("LLMInferenceServiceConfig", template=spec()), "kubectl get pods"),
        (custom("DynamoGraphDeployment", extraPodSpec=spec()), "kubectl get pods"),
        (custom("TrainJob", podTemplateOverrides=[T["template"]]), "kubectl get pods"),
        (custom("Prometheus", **spec()), "kubectl get pods"),
        (custom("Service", template={"spec": {"containers": [{"image": "a"}]}}), "kubectl get pods"),
        (custom("LimitRange") | {"apiVersion": "v1"}, "kubectl get pods"),
        (custom("PodTemplate") | {"apiVersion": "v1"}, "kubectl get pods"),
    ],
)
def test_an_object_that_is_not_applied_gets_a_note(manifest, advice):
    for others in ([], [pod()]):
        found = scenario(manifest, *others)
        [note] = found.notes
        assert (len(found.steps), f"{manifest['kind']} x" in note, advice in note) == (
            len(others),
            True,
            True,
        )


NETWORKS = {"annotations": {"k8s.v1.cni.cncf.io/networks": "uplink"}}


@pytest.mark.parametrize(
    ("manifest", "named"),
    [
        (pod(runtimeClassName="boxed"), "RuntimeClass boxed"),
        (pod(runtimeClassName="boxed", overhead={"cpu": "100m"}), None),
        (pod(metadata=NETWORKS), "k8s.v1.cni.cncf.io/networks"),
        (pod(metadata=NETWORKS | {"uid": "stored"}), None),
        (pod(metadata={"labels": {"sidecar.istio.io/inject": "true"}}), "sidecar.istio.io/inject"),
        (pod(metadata={"labels": {"sidecar.istio.io/inject": "false"}}), None),
        (pod(resourceClaims=[{"name": "card", "resourceClaimName": "a"}]), "resource claims of p"),
        (pod(**spec(**{"example.com/gpus": 1})), f'did you mean "{GPU}"'),
        (pod(**spec(**{GPU: 1, "numaplace.io/numa": 1, "ephemeral-storage": "1Gi"})), None),
        (custom("Job", suspend=True, **T) | {"apiVersion": "batch/v1"}, "suspended"),
        ({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}}, None),
    ],
)
def test_a_field_that_is_not_applied_gets_a_note(manifest, named):
    assert [named in note for note in scenario(manifest).notes] == [True] * bool(named)


def test_a_bare_pod_spec_has_its_own_path_in_errors():
    with pytest.raises(ScenarioError, match=r" spec\.prefill\.template\.containers\[0\].*lots"):
        scenario(custom("LLMInferenceService", prefill={"template": spec("lots")}))


def test_a_bare_pod_spec_has_the_labels_and_annotations_of_its_clique():
    metadata = {"labels": {"app": "chat"}, **NETWORKS}
    manifest = custom("PodCliqueSet", cliques=[{"name": "a", "spec": {"podSpec": spec()}, **metadata}])
    [workload] = parse_manifests(safe_dump_all([manifest]), source="f").workloads
    assert plain_value(workload.template_section) == {"metadata": metadata, "spec": spec()}


def test_resources_in_a_patch_get_a_note_and_those_of_a_volume_none():
    role = {
        "templateRef": {"name": "base", "patch": T["template"]},
        "volume": {"resources": {"requests": {"storage": "1Gi"}}},
    }
    notes = scenario(custom("RoleBasedGroup", roles=[role], roleTemplates=[{"name": "base", **T}])).notes
    assert notes[-1].endswith(": spec.roles[0].templateRef.patch.spec.containers[0].resources")


@pytest.mark.parametrize("kind", ["TrainingRuntime", "ClusterTrainingRuntime"])
def test_a_training_runtime_has_a_workload_outside_of_a_scenario(kind):
    job = {"name": "node", "template": {"spec": {"template": {"spec": spec(**{GPU: 2})}}}}
    text = safe_dump_all([custom(kind, template={"spec": {"replicatedJobs": [job]}})])
    [workload] = parse_manifests(text, source="f").workloads
    assert (workload.kind, workload.pod.effective_limits[GPU]) == (kind, 2)


def test_stored_pods_arrive_oldest_first():
    def stored(name, day, cpu, gpus):
        return pod(
            name, metadata={"creationTimestamp": f"2026-03-0{day}T10:00:00Z"}, **spec(cpu, **{GPU: gpus})
        )

    items = [stored("finetune", 5, 2, 2), stored("serve-a", 1, 5, 1), stored("serve-b", 2, 5, 1)]
    steps = simulate(scenario({"kind": "List", "items": items}, pod("new"))).steps
    assert [(step.pod, step.admitted) for step in steps] == [
        ("serve-a", True),
        ("serve-b", True),
        ("finetune", False),
        ("new", True),
    ]


@pytest.mark.parametrize(("request_", "qos"), [(12, "Guaranteed"), (10, "Burstable")])
def test_a_pending_resize_counts_as_allocated_and_keeps_the_class(request_, qos):
    resources = {"requests": {"cpu": request_}, "limits": {"cpu": 12, "memory": "1Gi"}}
    status = {"containerStatuses": [{"name": "main", "allocatedResources": {"cpu": "2", "memory": "1Gi"}}]}
    [step] = scenario(pod(status=status, containers=[{"name": "main", "resources": resources}])).steps
    assert (step.pod.effective_requests["cpu"], step.pod.qos) == (2000, qos)


def test_a_list_may_hold_both_settings_and_pods():
    items = [{"kind": "KubeletConfiguration", "maxPods": 7}, pod()]
    found = scenario({"kind": "List", "items": items}, kubelet=None)
    assert (found.kubelet.max_pods, len(found.steps)) == (7, 1)


def test_replicas_past_the_limit_are_not_expanded(monkeypatch):
    monkeypatch.setattr("numaplace.simulate.scenario.steps.MAX_PODS", 10)
    many = [custom("Rollout", replicas=4, **T) | {"metadata": {"name": f"x{n}"}} for n in range(5)]
    assert len(scenario(*many[:2]).steps) == 8
    with pytest.raises(ScenarioError, match=r"\A[^\n]*at most 10\Z"):
        scenario(*many)
