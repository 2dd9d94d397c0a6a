"""The chart's objects for the fit labels, added to the cluster of the gate's tests."""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Iterator, Mapping

import yaml
from cli.cli_runner import Runner
from cluster.api import ApiError, Json
from cluster.builds import built
from cluster.gated import NAMESPACE, PODS, GatedCluster
from cluster.helm import CHART
from harness.hardware import NVIDIA
from harness.pods import Pod


def rendered(goal: str, *arguments: str) -> list[Json]:
    values = {"image": {"repository": "none"}, "goal": goal}
    command = [str(built("helm")), "template", "numaplace", str(CHART), "--namespace", NAMESPACE]
    command += ["--kube-version", "1.37.0", "--values", "-", *arguments]
    done = subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return [one for one in yaml.safe_load_all(done.stdout) if one]


def daemon_settings(goal: str) -> Json:
    """Return the keys of the daemon's configuration that do not depend on the node's paths."""
    (text,) = next(one for one in rendered(goal) if one["kind"] == "ConfigMap")["data"].values()
    return {key: yaml.safe_load(text)[key] for key in ("strategy", "gate", "cluster")}


@contextlib.contextmanager
def policies(cluster: GatedCluster, goal: str) -> Iterator[None]:
    """Apply the goal's ClusterRoles and both policies. Afterwards the cluster has its own roles again."""
    objects = rendered(goal)
    own = [one for one in objects if one["metadata"]["name"].endswith(("-affinity", "-fit-labels"))]
    apply_roles(cluster, objects)
    cluster.kubectl("apply", "--filename", "-", text=yaml.safe_dump_all(own))
    try:
        cluster.wait(lambda: _terms(cluster) == (7 if goal == "pack" else 2), "the policy to act")
        yield
    finally:
        apply_roles(cluster, cluster.chart)
        cluster.kubectl("delete", "--ignore-not-found", "--filename", "-", text=yaml.safe_dump_all(own))
        cluster.wait(lambda: not _terms(cluster), "the policy to be gone")


def apply_roles(cluster: GatedCluster, objects: list[Json]) -> None:
    """Apply the ClusterRoles, and the ConfigMap from which an upgrade learns what is installed."""
    chosen = [one for one in objects if one["kind"] in ("ClusterRole", "ConfigMap")]
    cluster.kubectl("apply", "--filename", "-", text=yaml.safe_dump_all(chosen))


def admitted(cluster: GatedCluster, pod: Mapping[str, object]) -> Json:
    """Return the pod's spec as the API server would store it."""
    return cluster.api.create(f"{PODS}?dryRun=All", pod)["spec"]


def printed_affinity(pod: Json, goal: str) -> Json | None:
    """Return the affinity that ``numaplace affinity`` prints for the pod."""
    file = built("scratch") / "affinity.json"
    file.write_text(json.dumps(pod))
    result = Runner()("affinity", "-f", str(file), "--goal", goal)
    assert result.code in (0, 1), result.err
    return yaml.safe_load(result.out)["affinity"] if result.out else None


def _terms(cluster: GatedCluster) -> int:
    try:
        affinity = admitted(cluster, Pod.of("probe", {NVIDIA: 1}).manifest()).get("affinity", {})
    except ApiError as error:
        # A mutating policy rejects requests while the API server loads the schema of pods.
        if error.code != 503:
            raise
        return -1
    return len(affinity.get("nodeAffinity", {}).get("preferredDuringSchedulingIgnoredDuringExecution", ()))


def node_kubeconfig(cluster: GatedCluster, node: str) -> str:
    """Return a kubeconfig file with the token that the kubelet would give to the daemon's pod."""
    account = cluster.rendered("DaemonSet")["spec"]["template"]["spec"]["serviceAccountName"]
    bound = {"apiVersion": "v1", "kind": "Pod", "name": f"daemon-{node}"}
    path = f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts/{account}/token"
    config = yaml.safe_load(cluster.plane.kubeconfig("admin").read_text())
    granted = cluster.api.create(path, {"spec": {"expirationSeconds": 86400, "boundObjectRef": bound}})
    config["users"][0]["user"]["token"] = granted["status"]["token"]
    file = cluster.plane.kubeconfig(f"daemon-{node}")
    file.write_text(yaml.safe_dump(config))
    return str(file)


def fit_labels(node: Json) -> dict[str, str]:
    return {key: value for key, value in node["metadata"]["labels"].items() if ".numaplace.io/" in key}
