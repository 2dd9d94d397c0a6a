"""The chart's objects for the fit labels, added to the cluster of the gate's tests."""

import contextlib
import json
import re
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

import yaml
from cli.cli_runner import Runner
from cluster.api import ApiError, Json
from cluster.builds import built
from cluster.gated import NAMESPACE, PODS, GatedCluster, Worker, node_kubeconfig
from cluster.helm import CHART
from harness.hardware import NVIDIA
from harness.pods import Pod, unique

INJECT = {"numaplace.io/inject-marker": "true"}
SCHEMA_NOT_LOADED = 503
"""A mutating policy rejects requests with this status while the API server loads the schema of pods."""


def rendered(goal: str, *arguments: str, chart: Path = CHART) -> list[Json]:
    values = {"image": {"repository": "none"}, "goal": goal}
    command = [str(built("helm")), "template", "numaplace", str(chart), "--namespace", NAMESPACE]
    command += ["--kube-version", "1.37.0", "--values", "-", *arguments]
    done = subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return [one for one in yaml.safe_load_all(done.stdout) if one]


def daemon_settings(goal: str) -> Json:
    """Return the keys of the daemon's configuration that do not depend on the node's paths."""
    (text,) = next(one for one in rendered(goal) if one["kind"] == "ConfigMap")["data"].values()
    return {key: yaml.safe_load(text)[key] for key in ("strategy", "gate", "cluster")}


def has_mutating_policies(cluster: GatedCluster) -> bool:
    return int(cluster.api.get("/version")["minor"].rstrip("+")) >= 36


def webhook_configuration(cluster: GatedCluster, goal: str) -> Json:
    """Return the MutatingWebhookConfiguration of an older cluster, for the replicas that are running."""
    if not cluster.replicas:
        cluster.start_gate()
    (validating,) = cluster.api.items("/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations")
    objects = rendered(goal, "--kube-version=1.35.0")
    (mutating,) = (one for one in objects if one["kind"] == "MutatingWebhookConfiguration")
    for webhook in mutating["webhooks"]:
        webhook["clientConfig"]["caBundle"] = validating["webhooks"][0]["clientConfig"]["caBundle"]
    return mutating


def webhook_calls(cluster: GatedCluster) -> int:
    """Return how often the API server has called the gate's mutating webhooks."""
    series = r'^apiserver_admission_webhook_request_total\{.*(?:marker|affinity)\.numaplace\.io".*\} (\d+)$'
    return sum(map(int, re.findall(series, cluster.api.text("/metrics"), re.MULTILINE)))


@contextlib.contextmanager
def policies(
    cluster: GatedCluster, goal: str, *, by_webhook: bool = False, chart: Path = CHART
) -> Iterator[None]:
    """Apply the goal's ClusterRoles and policies. Afterwards the cluster has its own roles again.

    With ``by_webhook``, and on an API server before 1.36, the gate's webhook replaces the mutating policies.
    """
    objects = rendered(goal, chart=chart)
    own = [one for one in objects if one["metadata"]["name"].endswith("-fit-labels")]
    if by_webhook or not has_mutating_policies(cluster):
        own.append(webhook_configuration(cluster, goal))
    else:
        own += [one for one in objects if one["kind"].startswith("MutatingAdmissionPolicy")]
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


def labelled_namespace(cluster: GatedCluster, labels: Mapping[str, str]) -> str:
    """Create a namespace; return the path at which a pod's creation in it is a dry run."""
    name = unique("labelled")
    cluster.api.create("/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
    path = f"/api/v1/namespaces/{name}"
    cluster.wait(lambda: cluster.api.items(f"{path}/serviceaccounts"), "the default service account")
    return f"{path}/pods?dryRun=All"


def printed_affinity(pod: Json, goal: str) -> Json | None:
    """Return the affinity that ``numaplace affinity`` prints for the pod."""
    file = built("scratch") / "affinity.json"
    file.write_text(json.dumps(pod))
    result = Runner()("affinity", "-f", str(file), "--goal", goal)
    assert result.code in (0, 1), result.err
    # The API server drops the empty term's list.
    stored = result.out.replace("matchExpressions: []", "{}")
    return yaml.safe_load(stored)["affinity"] if stored else None


def labels_of(cluster: GatedCluster, worker: Worker) -> dict[str, str]:
    return fit_labels(cluster.api.get(f"/api/v1/nodes/{worker.name}"))


@contextlib.contextmanager
def labelling(cluster: GatedCluster) -> Iterator[None]:
    """Restart the daemons with the labels and their pods' tokens. Turning the labels off removes them."""
    for worker in cluster.workers:
        worker.daemon.terminate()
        worker.daemon.env["KUBECONFIG"] = node_kubeconfig(cluster, worker.name)
        config = yaml.safe_load(worker.daemon.config_file.read_text())
        worker.daemon.configure(config | {"cluster": {"enabled": True, "fitLabels": True}})
        worker.daemon.start()
    try:
        for worker in cluster.workers:
            cluster.wait(lambda one=worker: labels_of(cluster, one), "the labels")
        # A kubelet that reported its status during the restart has no devices until its next report.
        cluster.wait_for_devices()
        cluster.wait_for_gate()
        yield
    finally:
        for worker in cluster.workers:
            worker.reload(cluster={"enabled": True})
    assert [labels_of(cluster, worker) for worker in cluster.workers] == [{}] * len(cluster.workers)


def _terms(cluster: GatedCluster) -> int:
    try:
        affinity = admitted(cluster, Pod.of("probe", {NVIDIA: 1}).manifest()).get("affinity", {})
    except ApiError as error:
        if error.code != SCHEMA_NOT_LOADED:
            raise
        return -1
    return len(affinity.get("nodeAffinity", {}).get("preferredDuringSchedulingIgnoredDuringExecution", ()))


def fit_labels(node: Json) -> dict[str, str]:
    return {key: value for key, value in node["metadata"]["labels"].items() if ".numaplace.io/" in key}
