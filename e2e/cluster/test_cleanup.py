"""``kubectl numaplace cleanup`` on the rendered chart, with the real kubectl and API server."""

import os
import subprocess

import pytest
import yaml
from cluster.builds import built
from cluster.controlplane import control_plane
from cluster.helm import CHART
from doubles.kubectl import FakeCluster
from harness.waiters import until
from kubectl_plugin.api_objects import GPU_LABEL, item, node

RELAYS = {"goal": "pack", "relay": {"vendors": ["nvidia"]}}
OBSERVES = {"goal": "observe", "config": {"relay": {"accept": []}}}
KINDS = ("DaemonSet", "ConfigMap", "CustomResourceDefinition")
TOPOLOGIES = "/apis/topology.node.k8s.io/v1alpha2/noderesourcetopologies"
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
        """Return the objects of ``KINDS`` and the redirection policy by kind, without their namespace."""
        command = (built("helm"), "template", "np", CHART, "-n", namespace, "--set=image.repository=x", "-f-")
        found = {}
        for one in filter(None, yaml.safe_load_all(self.run(*command, text=yaml.safe_dump(values)).stdout)):
            if one["kind"] in KINDS or one["metadata"]["name"].endswith("-redirect"):
                one["metadata"].pop("namespace", None)
                found[one["kind"]] = one
        return found

    def apply(self, *objects):
        self.run(built("kubectl"), "apply", "-f-", text=yaml.safe_dump_all(objects))

    def cleanup(self, *options):
        return self.run(CHART.parents[1] / "kubectl-plugin/kubectl-numaplace", "cleanup", *options)

    def grant(self, user, resources_by_verb):
        kubectl = built("kubectl")
        for verb, resources in resources_by_verb.items():
            name = f"{user}-{verb}-{resources.partition(',')[0]}"
            self.run(kubectl, "create", "clusterrole", name, f"--verb={verb}", f"--resource={resources}")
            self.run(kubectl, "create", "clusterrolebinding", name, f"--clusterrole={name}", f"--user={user}")
        last = (kubectl, "auth", "can-i", "--quiet", verb, resources.partition(",")[0], f"--as={user}")
        until(
            lambda: subprocess.run(last, env=self._env, capture_output=True, check=False).returncode == 0,
            "the last binding to apply",
        )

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
    cluster.grant("cleaner", permissions)
    cluster.api.create("/api/v1/nodes", {"metadata": {"name": "n1", "labels": {GPU_LABEL: "1"}}})
    cluster.apply(cluster.render(RELAYS)[POLICY])

    assert cluster.cleanup("--as=cleaner").stderr == ""

    assert cluster.policies() == []
    assert [one["metadata"].get("labels", {}) for one in cluster.api.items("/api/v1/nodes")] == [{}]


def test_labels_and_topologies_go_with_one_line_each_as_with_the_fake_kubectl(cluster):
    """This test is the last, because the definition stays."""
    kubectl, fake = built("kubectl"), FakeCluster()
    cluster.apply(cluster.render({"nodeResourceTopologyCRD": {"create": True}})["CustomResourceDefinition"])
    cluster.run(kubectl, "wait", "crd", "--all", "--for=condition=Established")
    for size, manager in enumerate(("numaplace", "numaplace", "nfd"), 1):
        name, labels = f"n{size}", {f"free.aligned.lt-{size}.nvidia.com.numaplace.io/gpu": "", "zone": "a"}
        metadata = {"name": name, "labels": {"app.kubernetes.io/managed-by": manager}}
        kind = {"apiVersion": "topology.node.k8s.io/v1alpha2", "kind": "NodeResourceTopology"}
        cluster.api.create("/api/v1/nodes", {"metadata": {"name": name, "labels": labels}})
        cluster.api.create(TOPOLOGIES, kind | {"metadata": metadata, "zones": []})
        fake.add(node(name, labels=labels), item("NodeResourceTopology", **metadata))

    def names():
        return [one["metadata"]["name"] for one in cluster.api.items(TOPOLOGIES)]

    cluster.grant("partial", {"list": "pods,nodes,daemonsets", "get": "nodes", "patch": "nodes"})
    without_permission = cluster.cleanup("--as=partial")
    assert "the NodeResourceTopology objects were not checked" in without_permission.stderr
    assert [one["metadata"]["labels"] for one in cluster.api.items("/api/v1/nodes")] == [{"zone": "a"}] * 3
    assert names() == ["n1", "n2", "n3"]

    cluster.grant("partial", {"list": "noderesourcetopologies", "delete": "noderesourcetopologies"})
    permitted = cluster.cleanup("--as=partial")
    assert names() == ["n3"]
    printed = without_permission.stdout.splitlines() + permitted.stdout.splitlines()[2:]
    assert (printed, len(printed)) == (fake.plugin("cleanup").out.splitlines(), 6)
