"""The example files on a restrictive cluster, and the causes that ``kubectl numaplace doctor`` prints.

The control plane limits the critical priority classes as GKE does, and its Nodes have no kubelets.
"""

import json
import re
import shlex
import subprocess

import pytest
from cluster.builds import built
from cluster.controlplane import control_plane
from cluster.helm import Helm
from cluster.shell import REPOSITORY
from harness.waiters import until

PODS = "/api/v1/namespaces/numaplace/pods"
INSTALL = "helm install numaplace charts/numaplace -n numaplace --values docs/examples/values.yaml"
CRITICAL = ["system-node-critical", "system-cluster-critical"]
GPU_TAINTS = {"nvidia.com/gpu": "present", "sku": "gpu"}
READY = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
PROBLEM = "pods of numaplace are not running"


class Cluster:
    def __init__(self, plane, directory):
        self.api = plane.api
        helm = Helm(
            built("helm"), plane.kubeconfig("admin"), directory, release="numaplace", namespace="numaplace"
        )
        (directory / "helm").symlink_to(helm.binary)
        path = f"{directory}:{built('kubectl').parent}:{REPOSITORY / 'kubectl-plugin'}:{helm.env['PATH']}"
        self._env = helm.env | {"PATH": path}

    def run(self, command, *, code=0):
        done = subprocess.run(
            shlex.split(command), cwd=REPOSITORY, env=self._env, capture_output=True, text=True, check=False
        )
        assert done.returncode == code, done.stderr
        return done.stdout + done.stderr

    def doctor_says(self, *texts):
        def doctor():
            return self.run("kubectl numaplace doctor --all-nodes", code=1)

        def complete():
            said = doctor()
            return all(text in said for text in texts) and said

        print(said := until(complete, f"doctor to say {texts}", limit_seconds=90, detail=doctor))
        return said

    def add_node(self, name):
        labels = {"numaplace.io/enabled": "true", "kubernetes.io/os": "linux", "kubernetes.io/hostname": name}
        self.api.create("/api/v1/nodes", {"metadata": {"name": name, "labels": labels}})

    def set_node(self, taints, *, cpu="8", name="n1"):
        resources = {"cpu": cpu, "memory": "16Gi", "pods": "110", "nvidia.com/gpu": "8"}
        status = {"capacity": resources, "allocatable": resources, "nodeInfo": {"kubeletVersion": "v1.34.3"}}
        self.api.patch(f"/api/v1/nodes/{name}/status", {"status": status})
        listed = [{"key": key, "value": value, "effect": "NoSchedule"} for key, value in taints.items()]
        self.api.patch(f"/api/v1/nodes/{name}", {"spec": {"taints": listed}})

    def wait_until_bound(self, count):
        def nodes():
            return [one["spec"].get("nodeName") for one in self.api.items("/api/v1/pods")]

        until(lambda: nodes() == ["n1"] * count, f"{count} bound pods", limit_seconds=120, detail=nodes)


@pytest.fixture
def cluster(tmp_path):
    version = "apiserver.config.k8s.io/v1"
    scope = {"scopeName": "PriorityClass", "operator": "In", "values": CRITICAL}
    limited = [{"resource": "pods", "matchScopes": [scope]}]
    quota = {"apiVersion": version, "kind": "ResourceQuotaConfiguration", "limitedResources": limited}
    plugins = [{"name": "ResourceQuota", "configuration": quota}]
    file = tmp_path / "admission.json"
    file.write_text(json.dumps({"apiVersion": version, "kind": "AdmissionConfiguration", "plugins": plugins}))
    with control_plane(
        built("controlplane"),
        built("etcd"),
        built("scratch") / tmp_path.name,
        nodes=(),
        server_flags={"admission_control_config_file": file},
        controller_flags={"controllers": "*,-node-lifecycle-controller"},
    ) as plane:
        cluster = Cluster(plane, tmp_path / "helm")
        cluster.add_node("n1")
        yield cluster


def test_the_example_files_let_pods_be_created(cluster):
    cluster.set_node(GPU_TAINTS)
    critical_gate = "--set gate.priorityClassName=system-cluster-critical"
    assert "evicts users' pods" in cluster.run(f"{INSTALL} --create-namespace {critical_gate}")
    said = cluster.doctor_says(
        "DaemonSet numaplace/numaplace cannot create pods",
        "Deployment numaplace/numaplace-gate cannot create pods",
        "insufficient quota to match these scopes",
        "ResourceQuota of the manual",
    )
    assert "kubectl label node" not in said
    cluster.run("kubectl label namespace numaplace pod-security.kubernetes.io/enforce=baseline")
    assert "WARNING" not in cluster.run(INSTALL.replace("install", "upgrade"))
    cluster.doctor_says("violates PodSecurity", "namespace.yaml")

    cluster.run("kubectl apply -f docs/examples/namespace.yaml")
    cluster.run("kubectl apply -f docs/examples/test-pod.yaml")

    def has_rolled_out():
        """The gate's old ReplicaSet reports its failure until the new pods are Ready."""
        for pod in cluster.api.items(f"{PODS}?labelSelector=app.kubernetes.io/name%3Dnumaplace-gate"):
            cluster.api.patch(f"{PODS}/{pod['metadata']['name']}/status", {"status": READY})
        status = cluster.api.get("/apis/apps/v1/namespaces/numaplace/deployments/numaplace-gate")["status"]
        return status.get("readyReplicas") == 2 and "ReplicaFailure" not in str(status)

    until(has_rolled_out, "the gate's new pods", limit_seconds=120, every_seconds=1)
    cluster.wait_until_bound(4)
    assert PROBLEM not in cluster.doctor_says("the daemon of node n1 is not running")


def test_pods_that_cannot_be_scheduled_or_started(cluster):
    cluster.set_node({"example.com/team": "a"}, cpu="100m")
    cluster.run("kubectl apply -f docs/examples/namespace.yaml")
    cluster.run(INSTALL)
    cluster.doctor_says("untolerated taint", "gate.tolerations")

    cluster.set_node(GPU_TAINTS)
    cluster.wait_until_bound(3)
    (daemon,) = (
        one["metadata"]["name"] for one in cluster.api.items(PODS) if "gate" not in one["metadata"]["name"]
    )

    def set_container(state):
        container = {"name": "numaplace", "image": "x", "ready": False, "restartCount": 1, "state": state}
        cluster.api.patch(
            f"{PODS}/{daemon}/status", {"status": {"phase": "Running", "containerStatuses": [container]}}
        )

    restart = "kubectl numaplace restart-plugins n1 --vendor nvidia"
    set_container({"running": {"startedAt": "2026-01-01T00:00:00Z"}})
    assert restart not in cluster.doctor_says("is not Ready")
    set_container({"waiting": {"reason": "ImagePullBackOff", "message": 'Back-off pulling image "x"'}})
    cluster.doctor_says("cannot start (ImagePullBackOff)", 'pulling image "x"', "no daemon runs", restart)
    print(said := cluster.run("kubectl numaplace cleanup"))
    assert "no daemon runs" in said
    assert restart in said


def run_pods(cluster, nodes):
    """Act once as the kubelets of these nodes; return the generations of their ready daemons."""
    generations = []
    for pod in cluster.api.items(PODS):
        metadata = pod["metadata"]
        if pod["spec"].get("nodeName") not in nodes:
            continue
        if "deletionTimestamp" in metadata:
            cluster.api.delete(f"{PODS}/{metadata['name']}", grace_seconds=0)
        elif pod["status"]["phase"] == "Pending":
            cluster.api.patch(f"{PODS}/{metadata['name']}/status", {"status": READY})
        elif generation := metadata["labels"].get("pod-template-generation"):
            generations.append(int(generation))
    return generations


def lose_node(cluster, name):
    """Act as the node lifecycle controller."""
    path = f"/api/v1/nodes/{name}"
    cluster.api.patch(f"{path}/status", {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}})
    taints = [{"key": "node.kubernetes.io/unreachable", "effect": one} for one in ("NoSchedule", "NoExecute")]
    cluster.api.patch(path, {"spec": {"taints": taints}})
    for pod in cluster.api.items(f"{PODS}?fieldSelector=spec.nodeName%3D{name}"):
        status = {"conditions": [{"type": "Ready", "status": "False"}]}
        cluster.api.patch(f"{PODS}/{pod['metadata']['name']}/status", {"status": status})


def test_the_printed_remedy_ends_a_return_to_observe_beside_a_dead_node(cluster):
    alive = ["n1", "n2", "n3"]
    for name in [*alive[1:], "dead"]:
        cluster.add_node(name)
    for name in [*alive, "dead"]:
        cluster.set_node({}, name=name)
    cluster.run("kubectl apply -f docs/examples/namespace.yaml")
    cluster.run(INSTALL)
    until(lambda: run_pods(cluster, [*alive, "dead"]) == [1] * 4, "the daemons", limit_seconds=120)

    lose_node(cluster, "dead")
    cluster.run("helm upgrade numaplace charts/numaplace -n numaplace --reuse-values --set goal=observe")
    said = cluster.doctor_says("has stalled", "maxUnavailable of 1: dead", "settings: n1 n2 n3")
    assert run_pods(cluster, alive) == [1] * 3
    assert "kubectl numaplace restart-plugins n1 n2 n3 --vendor nvidia" in said

    (remedy,) = re.findall(r"kubectl delete .*", said)
    cluster.run(remedy)
    until(lambda: run_pods(cluster, alive) == [2] * 3, "the new daemons", limit_seconds=120)
    assert "has stalled" not in cluster.doctor_says("node dead")
