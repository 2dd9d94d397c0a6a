"""``kubectl numaplace cleanup`` on the rendered chart, with the real kubectl and API server."""

import os
import subprocess

import pytest
import yaml
from cluster.builds import built
from cluster.controlplane import control_plane
from cluster.helm import CHART
from harness.waiters import until
from kubectl_plugin.api_objects import GPU_LABEL

RELAYS = {"goal": "pack", "relay": {"vendors": ["nvidia"]}}
OBSERVES = {"goal": "observe", "config": {"relay": {"accept": []}}}
POLICY = "MutatingAdmissionPolicy"


class Cluster:
    def __init__(self, plane):
        self.api = plane.api
        self._env = os.environ | {
            "KUBECONFIG": str(plane.kubeconfig("admin")),
            "KUBECTL": str(built("kubectl")),
        }

    def run(self, *command, text=""):
        done = subprocess.run(command, input=text, env=self._env, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done

    def render(self, values, namespace="default"):
        """Return the DaemonSet, its ConfigMap and the redirection policy by kind, without their namespace."""
        command = (built("helm"), "template", "np", CHART, "-n", namespace, "--set=image.repository=x", "-f-")
        found = {}
        for one in filter(None, yaml.safe_load_all(self.run(*command, text=yaml.safe_dump(values)).stdout)):
            if one["kind"] in ("DaemonSet", "ConfigMap") or one["metadata"]["name"].endswith("-redirect"):
                one["metadata"].pop("namespace", None)
                found[one["kind"]] = one
        return found

    def apply(self, *objects):
        self.run(built("kubectl"), "apply", "-f-", text=yaml.safe_dump_all(objects))

    def cleanup(self, *options):
        return self.run(CHART.parents[1] / "kubectl-plugin/kubectl-numaplace", "cleanup", *options)

    def policies(self):
        return self.run(
            built("kubectl"), "get", POLICY, "-o=jsonpath={.items[*].metadata.name}"
        ).stdout.split()


@pytest.fixture(scope="module")
def plane():
    with control_plane(
        built("controlplane"), built("etcd"), built("scratch") / "cleanup", nodes=()
    ) as running:
        yield running


@pytest.fixture
def cluster(plane):
    cluster = Cluster(plane)
    yield cluster
    cluster.run(built("kubectl"), "delete", f"{POLICY},daemonsets,configmaps,pods,nodes", "--all", "--force")


@pytest.mark.parametrize("rendered_for", ["default", "before-kustomize"])
def test_a_policy_is_deleted_only_after_its_relay(cluster, rendered_for):
    cluster.apply(*cluster.render(RELAYS, rendered_for).values())
    assert cluster.cleanup().stderr == ""
    assert cluster.policies() == [f"{rendered_for}-np-numaplace-redirect"]

    cluster.apply(*cluster.render(OBSERVES, rendered_for).values())
    assert cluster.cleanup().stderr == ""
    assert cluster.policies() == []


def test_policies_of_others_are_kept(cluster):
    policy = cluster.render(RELAYS)[POLICY]
    labels = {"app.kubernetes.io/instance": "np"}
    cluster.apply(policy | {"metadata": {"name": "copied-redirect", "labels": labels}})
    del policy["spec"]["matchConditions"]
    cluster.apply(policy | {"metadata": {"name": "registry-redirect", "labels": labels}})

    said = cluster.cleanup("--selector=app.kubernetes.io/instance=np").stderr

    assert cluster.policies() == ["copied-redirect", "registry-redirect"]
    assert said.splitlines()[1:] == ["  kubectl delete mutatingadmissionpolicy copied-redirect"]


def test_a_daemon_outside_the_selector_keeps_its_plugin(cluster):
    pods = "/api/v1/namespaces/default/pods"
    values = RELAYS | {"nameOverride": "other", "priorityClassName": ""}
    daemon = cluster.render(values)["DaemonSet"]["spec"]["template"]["spec"]
    mount = {"name": "sockets", "mountPath": "/var/lib/kubelet/device-plugins"}
    plugin = {
        "containers": [{"name": "main", "image": "x", "volumeMounts": [mount]}],
        "volumes": [{"name": "sockets", "hostPath": {"path": "/var/lib/numaplace/device-plugins"}}],
    }
    cluster.api.create("/api/v1/nodes", {"metadata": {"name": "n1"}})
    for name, spec in {"daemon": daemon, "plugin": plugin}.items():
        bound = spec | {"nodeName": "n1", "serviceAccountName": "default"}
        cluster.api.create(pods, {"metadata": {"name": name}, "spec": bound})
        cluster.api.patch(f"{pods}/{name}/status", {"status": {"phase": "Running"}})

    assert "No device plugin was restarted." in cluster.cleanup().stdout


def test_the_documented_permissions_suffice(cluster):
    policies = [
        f"{kind}admissionpolic{end}" for kind in ("mutating", "validating") for end in ("ies", "ybindings")
    ]
    permissions = {
        "list": ",".join(["pods", "nodes", "daemonsets", *policies]),
        "delete": "pods,mutatingadmissionpolicies",
        "get": "nodes",
        "patch": "nodes",
    }
    kubectl = built("kubectl")
    for verb, resources in permissions.items():
        cluster.run(kubectl, "create", "clusterrole", verb, f"--verb={verb}", f"--resource={resources}")
        cluster.run(kubectl, "create", "clusterrolebinding", verb, f"--clusterrole={verb}", "--user=cleaner")
    review = {"spec": {"user": "cleaner", "resourceAttributes": {"verb": "patch", "resource": "nodes"}}}
    reviews = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
    until(lambda: cluster.api.create(reviews, review)["status"]["allowed"], "the last binding to apply")
    cluster.api.create("/api/v1/nodes", {"metadata": {"name": "n1", "labels": {GPU_LABEL: "1"}}})
    cluster.apply(cluster.render(RELAYS)[POLICY])

    assert cluster.cleanup("--as=cleaner").stderr == ""

    assert cluster.policies() == []
    assert [one["metadata"].get("labels", {}) for one in cluster.api.items("/api/v1/nodes")] == [{}]
