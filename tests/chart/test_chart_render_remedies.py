"""The remedies of ``doctor`` that need Helm: ``doctor`` gets the chart's configuration and objects.

No gate runs here. It counts as reachable, and as having written its ``caBundle``; e2e/cluster tests both.
"""

import re
from dataclasses import replace

import pytest
from chart_tools import load, render
from doctor.doctor_site import Report, build_patient
from numaplace.doctor.checks.table import examine
from numaplace.doctor.cluster_objects import parse_cluster_objects
from numaplace.doctor.facts import PathKind
from yaml_text import read_yaml

WITH_POLICIES, WITHOUT_POLICIES = "1.37.0", "1.34.0"
PACK = {"goal": "pack"}
LABELS = {"goal": "observe", "config": {"cluster": {"fitLabels": True}}}


def collected(manifests, version):
    """Yield the lines of ``kubectl numaplace doctor``, in a cluster where a namespace waits for alignment."""
    yield from ("node n1", "daemon n1", "waits namespace/team")
    if version == WITHOUT_POLICIES:
        yield "unserved mutating"
    for manifest in manifests:
        kind, name = manifest["kind"], manifest["metadata"]["name"]
        webhooks = " ".join(webhook["name"] for webhook in manifest.get("webhooks", ()))
        if "AdmissionPolicy" in kind:
            yield f"policy {kind.lower()}.admissionregistration.k8s.io/{name}"
        elif kind == "ValidatingWebhookConfiguration" and "gate.numaplace.io" in webhooks:
            yield from (f"webhook {name}", "probe numaplace gate: ok")
        elif kind == "MutatingWebhookConfiguration" and "affinity.numaplace.io" in webhooks:
            yield f"affinity-webhook {name}"


@pytest.fixture
async def doctor(root):
    """Return a function that examines a release, from which the objects of one kind may have been deleted."""
    patient = build_patient(root)
    async with patient.kubelet:
        facts = await patient.facts(resources=[])

    def report(values, version, *, deleted=""):
        chart = render(
            values | {"image": {"repository": "example.com/numaplace"}}, root, "--kube-version", version
        )
        lines = collected([one for one in chart.manifests if one["kind"] != deleted], version)
        objects = parse_cluster_objects("\n".join(lines), source="test")
        loaded = load(chart.configs()["np-numaplace"], root)
        configured = replace(facts, config=loaded.config, config_warnings=tuple(loaded.warnings))
        return Report(examine(replace(configured, cluster_objects=objects)))

    return report


@pytest.mark.parametrize(
    ("code", "values", "version", "deleted"),
    [
        ("gate-missing", PACK, WITH_POLICIES, "ValidatingWebhookConfiguration"),
        ("label-policy-missing", PACK, WITH_POLICIES, "ValidatingAdmissionPolicy"),
        (
            "label-policy-missing",
            PACK | {"rbac": {"create": False}},
            WITH_POLICIES,
            "ValidatingAdmissionPolicy",
        ),
        ("label-policy-missing", LABELS, WITH_POLICIES, "ValidatingAdmissionPolicyBinding"),
        ("affinity-policy-missing", PACK, WITH_POLICIES, "MutatingAdmissionPolicy"),
        ("affinity-policy-missing", LABELS, WITH_POLICIES, "MutatingAdmissionPolicyBinding"),
        ("affinity-policy-missing", PACK, WITHOUT_POLICIES, "MutatingWebhookConfiguration"),
    ],
)
def test_an_upgrade_restores_the_deleted_object(doctor, code, values, version, deleted):
    before = doctor(values, version, deleted=deleted)
    before.assert_remedied(f"installation {code}", "helm upgrade", after=doctor(values, version))


@pytest.mark.parametrize(
    ("code", "values", "version"),
    [
        ("wait-without-gate", PACK, WITH_POLICIES),
        ("wait-without-gate", {"goal": "observe"}, WITH_POLICIES),
        ("affinity-policy-missing", PACK, WITHOUT_POLICIES),
        ("affinity-policy-missing", LABELS, WITHOUT_POLICIES),
    ],
)
def test_enabling_the_gate(doctor, code, values, version):
    before, after = (doctor(values | {"gate": {"enabled": enabled}}, version) for enabled in (False, True))
    before.assert_remedied(f"installation {code}", "the chart's gate.enabled", after=after)


async def test_all_denied_sockets_lead_to_one_value_that_sets_the_selinux_type(root):
    """Only a host with SELinux can show that the type is enough."""
    patient = build_patient(root)
    patient.site.pods_api = True
    async with patient.kubelet:
        facts = await patient.facts(nri={"mode": "follow", "socket": str(root / "nri.sock")})
    socket = replace(facts.kubelet_socket, denied=True)
    confined = replace(
        facts,
        kubelet_socket=socket,
        pod_resources=replace(facts.pod_resources, socket=socket),
        pods_api=replace(facts.pods_api, socket=socket),
        nri_socket=PathKind.DENIED,
    )
    report, checks = Report(examine(confined)), ("registration", "pod-resources", "pods-api", "nri")
    [advice] = {report.problem(check, "permission-denied").advice for check in checks}
    advised = read_yaml(re.search(r"the chart's value (\w+: \{.*?\})", advice)[1])
    chart = render(PACK | advised | {"image": {"repository": "example.com/numaplace"}}, root)
    assert chart.pod()["securityContext"]["seLinuxOptions"] == {"type": "spc_t"}
