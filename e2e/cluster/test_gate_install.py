"""The binding gate as the chart installs it, with the goal spread."""

import base64
import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from cluster.api import Json
from cluster.helm import CHART
from cluster.shell import Shell
from cluster.testsite import DAEMON_PODS, NAMESPACE, RELEASE, Site
from harness.flows import run_one_by_one
from harness.hardware import VF
from harness.pods import Pod, unique
from harness.waiters import until

_GATE_PODS = f"{DAEMON_PODS}?labelSelector=app.kubernetes.io/name%3Dnumaplace-gate"
_WEBHOOKS = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
_GOAL = {"goal": "spread"}

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def installed(site: Site) -> Iterator[Site]:
    with site.node.kubelet_with({"topologyManagerPolicy": "single-numa-node"}):
        site.configure("least-allocated", over=_GOAL)
        site.kubectl("rollout", "status", "deployment/numaplace-gate", limit_seconds=180)
        yield site
        site.both.clear()
    site.configure("most-allocated")
    until(lambda: not site.api.items(_GATE_PODS), "the gate's pods to be gone")


def _configuration(site: Site) -> Json:
    (configuration,) = site.api.items(_WEBHOOKS)
    return configuration


def _edit_as_aks(site: Site, *, even_if_disabled: bool = False) -> None:
    """Imitate one pass of AKS's admissions enforcer, which exists only on AKS.

    It appends expressions to the namespaceSelector, and so becomes the manager of that atomic field.
    That it skips a configuration with this annotation is taken from AKS's FAQ, and is not tested here.
    """
    found = _configuration(site)
    disabled = found["metadata"].get("annotations", {}).get("admissions.enforcer/disabled") == "true"
    if disabled and not even_if_disabled:
        return
    expression = {"key": "kubernetes.azure.com/managedby", "operator": "NotIn", "values": ["aks"]}
    patch = [{"op": "add", "path": "/webhooks/0/namespaceSelector/matchExpressions/-", "value": expression}]
    name = f"validatingwebhookconfiguration/{found['metadata']['name']}"
    site.kubectl("patch", name, "--type=json", "--field-manager=admissionsenforcer", "-p", json.dumps(patch))


def test_the_replicas_create_their_certificate_and_run_without_privilege(installed: Site) -> None:
    pods = installed.api.items(_GATE_PODS)
    assert [one["status"]["containerStatuses"][0]["restartCount"] for one in pods] == [0, 0]
    status = installed.kubectl("exec", pods[0]["metadata"]["name"], "--", "cat", "/proc/1/status")
    assert "Uid:\t65532" in status
    assert f"CapBnd:\t{'0' * 16}" in status
    secret = installed.api.get(f"/api/v1/namespaces/{NAMESPACE}/secrets/numaplace-gate-tls")
    trusted = _configuration(installed)["webhooks"][0]["clientConfig"]["caBundle"]
    assert base64.b64decode(secret["data"]["tls.crt"]) in base64.b64decode(trusted)


def test_doctor_reaches_the_gate(installed: Site, tmp_path: Path) -> None:
    said = Shell(installed, tmp_path)(f"kubectl numaplace doctor {installed.node.name} --verbose")
    assert "reaches the binding gate" in said.out


def test_pods_of_mixed_sizes_are_spread_also_after_a_restart_of_the_gate(installed: Site) -> None:
    """The kubelet alone would put the first three on NUMA node 0."""
    node, pods = installed.node, [Pod.of(unique("mixed"), {VF: size}) for size in (3, 1, 4, 2, 1)]
    run_one_by_one(node, pods[:2], limit_seconds=60)
    installed.kubectl("rollout", "restart", "deployment/numaplace-gate")
    installed.kubectl("rollout", "status", "deployment/numaplace-gate", limit_seconds=180)
    run_one_by_one(node, pods[2:], limit_seconds=60)
    placed = node.placement()
    assert [placed.nodes(one.name) for one in pods] == [{0}, {1}, {1}, {0}, {0}]


@pytest.mark.parametrize("edited", [False, True], ids=["annotated", "edited before the annotation"])
def test_upgrade_and_rollback_on_aks(installed: Site, tmp_path: Path, edited: bool) -> None:
    """The annotation prevents the edit, but does not undo one: that needs --force-conflicts once."""
    shell, before = Shell(installed, tmp_path), _configuration(installed)
    upgrade = f"helm upgrade {RELEASE} {CHART} -n {NAMESPACE} --reuse-values"
    if edited:
        _edit_as_aks(installed, even_if_disabled=True)
        assert 'conflict with "admissionsenforcer"' in shell(upgrade, fails=1).err
        shell(f"{upgrade} --force-conflicts")

    _edit_as_aks(installed)
    shell(f"{upgrade} --set gate.namespaceSelector.matchLabels.team=a")
    assert _configuration(installed)["webhooks"][0]["namespaceSelector"]["matchLabels"] == {"team": "a"}

    _edit_as_aks(installed)
    shell(f"helm rollback {RELEASE} -n {NAMESPACE}")
    # This includes the caBundle, which the replicas wrote.
    assert _configuration(installed)["webhooks"] == before["webhooks"]


def test_a_gate_on_the_host_network_steers_pods(installed: Site) -> None:
    """The replicas have their nodes' addresses, so the daemon can recognise them only by their token."""
    installed.configure("least-allocated", over={**_GOAL, "gate": {"hostNetwork": True, "port": 9443}})
    installed.kubectl("rollout", "status", "deployment/numaplace-gate", limit_seconds=180)
    until(lambda: len(installed.api.items(_GATE_PODS)) == 2, "the old replicas to be gone", limit_seconds=60)
    for replica in installed.api.items(_GATE_PODS):
        assert replica["status"]["podIP"] == replica["status"]["hostIP"]
        assert replica["spec"]["containers"][0]["ports"][0]["hostPort"] == 9443
    node, pods = installed.node, [Pod.of(unique("mixed"), {VF: size}) for size in (3, 1)]

    def steered() -> float:
        prefix = 'numaplace_turn_requests_total{outcome="steered"'
        return sum(n for name, n in node.metrics(node.metrics_url()).items() if name.startswith(prefix))

    before = steered()
    run_one_by_one(node, pods, limit_seconds=60)
    assert [node.placement().nodes(one.name) for one in pods] == [{0}, {1}]
    # The first pod needs no steering.
    assert steered() == before + 1
