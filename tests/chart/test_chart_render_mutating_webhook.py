"""Where the API server has no MutatingAdmissionPolicy, the gate's webhook changes new pods."""

import pytest
from chart_tools import render
from numaplace.cli.servers import gate
from numaplace.gate.mutate import mutations

GOAL = {"image": {"repository": "example.com/numaplace"}, "goal": "pack"}
OLD, KIND = "--kube-version=1.34.0", "MutatingWebhookConfiguration"
BETA = "--api-versions=admissionregistration.k8s.io/v1beta1/MutatingAdmissionPolicy"
NO_LABELS, NO_MARKER = {"config": {"cluster": {"fitLabels": False}}}, {"gate": {"injectMarker": False}}


@pytest.mark.parametrize(
    ("values", "arguments", "prefixes"),
    [
        ({}, ["--kube-version=1.30.0"], ("/marker", "/affinity/pack/")),
        ({"goal": "spread"}, ["--kube-version=v1.35.2-eks-1"], ("/marker", "/affinity/spread/")),
        (NO_LABELS, [OLD], ("/marker",)),
        (NO_MARKER, [OLD], ("/affinity/pack/",)),
        (NO_LABELS | NO_MARKER, [OLD], ()),
        ({"goal": "observe"}, [OLD], ()),
        ({"goal": "", "gate": {"enabled": True, "marker": True}}, [OLD], ()),
        ({"gate": {"enabled": False}}, [OLD], ()),
        ({}, [OLD, BETA], ()),
        ({}, ["--kube-version=1.36.0"], ()),
    ],
    ids=str,
)
def test_the_webhooks_call_paths_that_the_gate_serves(values, arguments, prefixes, tmp_path):
    chart = render(GOAL | values, tmp_path, *arguments)
    webhooks = [one for found in chart.of(KIND).values() for one in found["webhooks"]]
    paths = {one["clientConfig"]["service"]["path"] for one in webhooks}
    assert paths == {path for path in mutations(()) if path.startswith(prefixes)}
    assert all(one["failurePolicy"] == "Ignore" for one in webhooks)
    assert not (webhooks and chart.of("MutatingAdmissionPolicy"))
    assert ("mutatingwebhookconfigurations" in str(chart.of("ClusterRole"))) == bool(webhooks)


@pytest.mark.parametrize("own", [True, False], ids=["own certificate", "cert-manager"])
def test_the_permission_for_the_ca_bundle_comes_with_its_policy(own, tmp_path):
    chart = render(GOAL | {"gate": {"tls": {"certManager": not own}}}, tmp_path, OLD)
    name = chart.one(KIND)["metadata"]["name"]
    _, *arguments = chart.one("Deployment")["spec"]["template"]["spec"]["containers"][0]["args"]
    flags = gate.parser().parse_args(arguments)
    assert flags.mutating_webhook_configuration == (name if own else None)
    assert flags.marker_ignores == gate.parser().get_default("marker_ignores")
    assert (name in str(chart.of("ClusterRole"))) == own
    assert ("numa-np-numaplace-gate-ca-bundle" in chart.of("ValidatingAdmissionPolicyBinding")) == own


def test_the_webhooks_stay_within_the_gates_namespaces(tmp_path):
    chart = render(GOAL | {"gate": {"namespaceSelector": {"matchLabels": {"team": "a"}}}}, tmp_path, OLD)
    for webhook in chart.one(KIND)["webhooks"]:
        assert webhook["namespaceSelector"]["matchLabels"] == {"team": "a"}
        assert webhook["namespaceSelector"]["matchExpressions"][0]["values"] == ["kube-system", "numa"]
