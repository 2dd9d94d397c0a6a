"""The gate's mutating webhook as Helm installs it at API servers without MutatingAdmissionPolicy."""

import base64
import json
from datetime import UTC, datetime

import pytest
from affinity_cases import generated, manifest
from cluster.builds import built
from cluster.fit_chart import INJECT, admitted, labelled_namespace, printed_affinity, webhook_calls
from cluster.gate_replica import cluster_on, plane_without_nodes, start_replica
from cluster.gated import MARKER, NAMESPACE, PODS
from cluster.helm import Helm
from cluster.mutating_webhook import PATCH, mutating_webhook
from harness.hardware import NVIDIA
from numaplace.gate.certificates import self_signed
from opt_out_values import OPT_OUT_VALUES

GROUP = "/apis/admissionregistration.k8s.io/v1"
MUTATING = f"{GROUP}/mutatingwebhookconfigurations"
CONFIGURATION = f"{MUTATING}/zzzzz-numaplace-numaplace-gate"
VALUES = {"image": {"repository": "example.com/numaplace"}, "nodeLabel": "", "goal": "pack"}
PINNED = {"cpu": 2, "memory": "1Gi"}


def pod(*containers, metadata=None, **spec):
    made = manifest({"id": "p", "containers": containers})
    return made | {"metadata": {"generateName": "p-", **(metadata or {})}, "spec": made["spec"] | spec}


GPU_POD = manifest({"id": "p", "containers": [{NVIDIA: 2}]})


@pytest.fixture(scope="module", params=["servers_30", "servers_34"])
def plane(request):
    with plane_without_nodes(request.param) as running:
        yield running


@pytest.fixture
def cluster(plane):
    with cluster_on(plane) as made:
        yield made


@pytest.fixture
def helm(cluster, tmp_path):
    """Each test ends with the removal, while its replica still runs."""
    kubeconfig = cluster.plane.kubeconfig("admin")
    release = Helm(built("helm"), kubeconfig, tmp_path / "helm", release="numaplace", namespace=NAMESPACE)
    yield release
    release.uninstall()
    wait_for_goal(cluster, None)
    assert cluster.api.items(MUTATING) == cluster.api.items(f"{GROUP}/validatingadmissionpolicies") == []


def wait_for_goal(cluster, goal):
    expected = goal and printed_affinity(GPU_POD, goal)
    cluster.wait(lambda: admitted(cluster, GPU_POD).get("affinity") == expected, f"the affinity of {goal}")


@pytest.fixture
def packing(cluster, helm):
    helm.install(VALUES)
    start_replica(cluster)
    wait_for_goal(cluster, "pack")
    return cluster


def test_pods_get_the_commands_affinity_and_only_they_cause_a_call(packing):
    for one in map(generated, range(60)):
        # These API servers may drop the field.
        one["spec"].pop("resourceClaims", None)
        assert admitted(packing, one).get("affinity") == printed_affinity(one, "pack"), one

    def calls(path, *pods):
        before = webhook_calls(packing)
        for one in pods:
            packing.api.create(path, one)
        return webhook_calls(packing) - before

    usual, marking = f"{PODS}?dryRun=All", labelled_namespace(packing, INJECT)
    daemon_set = {"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "d", "uid": "d"}
    with_burstable_sidecar = pod(PINNED, PINNED)
    with_burstable_sidecar["spec"]["containers"][1]["resources"]["requests"] = {"cpu": "100m"}
    ordinary = [
        pod({}),
        pod({"cpu": "500m", "memory": "1Gi"}),
        pod({"cpu": 2}, {}),
        pod({"cpu": "500m", "memory": "1Gi"}, {}),
        with_burstable_sidecar,
        pod({NVIDIA: 0, "devices.kubevirt.io/kvm": 1}),
        pod({NVIDIA: 1}, nodeName="n1"),
        pod({NVIDIA: 1}, metadata={"ownerReferences": [daemon_set]}),
    ]
    opted_out = pod({NVIDIA: 1}, metadata={"labels": {"numaplace.io/affinity": "none"}})
    pasted = pod({NVIDIA: 2}, affinity=printed_affinity(GPU_POD, "spread"))
    assert calls(usual, *ordinary, pod(PINNED), opted_out, pasted) == calls(marking, *ordinary) == 0
    assert calls(labelled_namespace(packing, {"numaplace.io/affinity": "none"}), GPU_POD) == 0
    assert (calls(usual, GPU_POD), calls(marking, GPU_POD)) == (1, 2)
    assert "match_condition_evaluation_errors_total{" not in packing.api.text("/metrics")

    spec = packing.api.create(marking, pod(PINNED))["spec"]
    assert [spec["containers"][0]["resources"][key][MARKER] for key in ("limits", "requests")] == ["1", "1"]
    marked = manifest({"id": "p", "containers": [PINNED | {MARKER: 1}]})
    assert spec["affinity"] == printed_affinity(marked, "pack")


@pytest.mark.parametrize(
    ("default_cpus", "marked"), [("200m", [True, False]), ("1", [True, True]), (None, [False, False])]
)
def test_a_limit_range_sizes_an_injected_sidecar(packing, default_cpus, marked):
    marking = labelled_namespace(packing, INJECT)
    if default_cpus:
        limits = [{"type": "Container", "default": {"cpu": default_cpus, "memory": "128Mi"}}]
        ranges = marking.replace("pods?dryRun=All", "limitranges")
        packing.api.create(ranges, {"metadata": {"name": "defaults"}, "spec": {"limits": limits}})
        packing.wait(
            lambda: packing.api.create(marking, pod({}))["spec"]["containers"][0]["resources"], "the defaults"
        )
    patch = [{"op": "add", "path": "/spec/containers/-", "value": {"name": "proxy", "image": "proxy"}}]
    injected = pod(PINNED, metadata={"annotations": {PATCH: json.dumps(patch)}})
    with mutating_webhook(packing):
        containers = packing.api.create(marking, injected)["spec"]["containers"]
    assert [MARKER in one["resources"].get("limits", {}) for one in containers] == marked


def test_a_pod_s_label_declines_the_marker_but_not_the_affinity(packing):
    marking = labelled_namespace(packing, INJECT)
    for value, declines in OPT_OUT_VALUES.items():
        labelled = pod(PINNED | {NVIDIA: 2}, PINNED, metadata={"labels": dict.fromkeys(INJECT, value)})
        before = webhook_calls(packing)
        spec = packing.api.create(marking, labelled)["spec"]
        marked = [MARKER in one["resources"]["limits"] for one in spec["containers"]]
        assert marked == [not declines] * 2, value
        assert "affinity" in spec
        # The gate has the same rule, so only the calls show that the match condition has it.
        assert webhook_calls(packing) - before == (1 if declines else 2), value


def test_upgrades_rollbacks_and_a_gate_that_fails(packing, helm):
    without_webhook = {"gate": {"injectMarker": False}, "config": {"cluster": {"fitLabels": False}}}
    for values, goal in (({"goal": "spread"}, "spread"), (without_webhook, None)):
        helm.upgrade(VALUES | values)
        assert packing.api.exists(CONFIGURATION) == bool(goal)
        wait_for_goal(packing, goal)
        helm.rollback()
        wait_for_goal(packing, "pack")
    with packing.frozen_gate():
        assert "affinity" not in admitted(packing, GPU_POD)
    packing.stop_gate()
    assert "affinity" not in admitted(packing, GPU_POD)


def issue_certificate(directory, host):
    """Write the files of a mounted Secret; return the authority."""
    pair = self_signed(host, datetime.now(UTC))
    (directory / "tls.crt").write_bytes(pair.pem)
    (directory / "tls.key").write_bytes(pair.key)
    return pair.pem


def test_an_existing_secret_and_other_ignored_resources(cluster, helm, tmp_path):
    authority = issue_certificate(tmp_path, f"numaplace-gate.{NAMESPACE}.svc")
    tls = {"existingSecret": "own", "caBundle": authority.decode()}
    helm.install(VALUES | {"gate": {"tls": tls, "markerIgnores": ["example.com/"]}})
    start_replica(cluster, f"--tls-dir={tmp_path}")
    wait_for_goal(cluster, "pack")
    ticket = pod({NVIDIA: 2, "example.com/ticket": 1})
    assert admitted(cluster, ticket)["affinity"] == printed_affinity(GPU_POD, "pack")
    assert "affinity" in admitted(cluster, pod({"devices.kubevirt.io/kvm": 1}))


def test_a_certificate_from_cert_manager(cluster, helm, tmp_path):
    """The test does cert-manager's part: it issues and injects the Certificate that the annotation names."""
    api, group = cluster.api, "/apis/cert-manager.io/v1"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    for kind, plural in (("Certificate", "certificates"), ("Issuer", "issuers")):
        spec = {"group": "cert-manager.io", "scope": "Namespaced", "names": {"kind": kind, "plural": plural}}
        spec["versions"] = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
        definition = {"metadata": {"name": f"{plural}.cert-manager.io"}, "spec": spec}
        api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
        cluster.wait(lambda at=f"{group}/{plural}": api.exists(at), f"the kind {kind}")
    values = VALUES | {"gate": {"tls": {"certManager": True}}}
    helm.install(values)

    configuration = api.get(CONFIGURATION)
    namespace, name = configuration["metadata"]["annotations"]["cert-manager.io/inject-ca-from"].split("/")
    (host,) = api.get(f"{group}/namespaces/{namespace}/certificates/{name}")["spec"]["dnsNames"]
    bundle = base64.b64encode(issue_certificate(tmp_path, host)).decode()
    for webhook in configuration["webhooks"]:
        webhook["clientConfig"]["caBundle"] = bundle
    api.replace(CONFIGURATION, configuration)

    start_replica(cluster, f"--tls-dir={tmp_path}")
    wait_for_goal(cluster, "pack")
    helm.upgrade(values | {"goal": "spread"})
    wait_for_goal(cluster, "spread")
