"""Runs vendors' operators against a real API server: their charts, and their controllers as processes.

Nodes are objects without a kubelet: DaemonSets get their pods, which never run.
"""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import yaml
from cluster.api import Json
from cluster.controlplane import SERVER, ControlPlane
from cluster.shell import REPOSITORY
from harness.process import Process
from harness.waiters import until


@dataclass(frozen=True, slots=True)
class Controller:
    """An operator's process, as its Deployment and its image describe it.

    ``name`` is the name of its checkout and its binary. ``image`` is a shell command that creates the
    directories that its image would have. That command runs in the checkout, in its own mount namespace.
    """

    name: str
    namespace: str
    account: str
    env: Mapping[str, str] = field(default_factory=dict)
    arguments: Sequence[str] = ()
    image: str = "true"


class Site:
    """The environment of the operators' tests: the API server, with helm, kubectl and the operators."""

    def __init__(self, plane: ControlPlane, vendors: Path, *, helm: Path, kubectl: Path) -> None:
        self.api = plane.api
        self._authority = plane.authority
        self._vendors = vendors
        self._folder = plane.folder.parent
        self._tools = {"helm": str(helm), "kubectl": str(kubectl)}
        self._env = {
            "KUBECONFIG": str(plane.kubeconfig("admin")),
            "HOME": str(self._folder),
            "PATH": os.environ["PATH"],
        }

    def checkout(self, name: str) -> Path:
        """Return the directory of a checkout. The test is skipped if it is missing."""
        folder = self._vendors / "checkouts" / name
        if not folder.is_dir():
            pytest.skip(f"there is no {folder}")
        return folder

    def program(self, name: str) -> Path:
        """Return an operator's executable; the test is skipped without it."""
        program = self._vendors / "bin" / name
        if not program.is_file():
            pytest.skip(f"there is no {program}")
        return program

    def shell(self, command: str) -> subprocess.CompletedProcess[str]:
        """Run a command of the documents in the repository's root, as the administrator."""
        path = f"{Path(self._tools['kubectl']).parent}:{REPOSITORY / 'kubectl-plugin'}:{self._env['PATH']}"
        return subprocess.run(
            ["bash", "-o", "pipefail", "-c", command],
            cwd=REPOSITORY,
            env={**self._env, "PATH": path},
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )

    @contextlib.contextmanager
    def admission_policy(self) -> Iterator[None]:
        """Apply the example that redirects plugins on labelled nodes, until the block ends."""
        example = str(REPOSITORY / "docs/examples/redirect-vendor-plugins.yaml")
        self.run("kubectl", "apply", "-f", example)
        try:
            yield
        finally:
            self.run("kubectl", "delete", "-f", example)

    def recreate_until(self, namespace: str, selector: str, node: str, directory: str) -> None:
        """Delete a node's plugin pod until the next one mounts ``directory``: policies take a moment."""

        def mounted() -> bool:
            pod = self.pods(namespace, selector).get(node)
            if pod is not None and directory not in host_paths(pod).values():
                where = ("-n", namespace, "-l", selector, "--field-selector", f"spec.nodeName={node}")
                self.run("kubectl", "delete", "pod", *where, "--wait=false")
            return pod is not None and directory in host_paths(pod).values()

        until(mounted, f"a pod with {directory} on {node}", limit_seconds=90, every_seconds=0.5)

    def run(self, tool: str, *arguments: str, given: str | None = None) -> str:
        """Run helm or kubectl as the administrator; ``given`` is its standard input."""
        command = [self._tools[tool], *arguments]
        done = subprocess.run(
            command, input=given, env=self._env, capture_output=True, text=True, timeout=120, check=False
        )
        assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
        return done.stdout

    def install(
        self, name: str, chart: str, *, namespace: str, deployment: str, values: Mapping[str, object]
    ) -> Controller:
        """Install an operator's chart without its subcharts, and return its controller."""
        self.program(name)
        folder = self._folder / f"{name}-chart"
        shutil.copytree(
            self.checkout(name) / chart, folder, ignore=shutil.ignore_patterns("charts", "Chart.lock")
        )
        description = yaml.safe_load((folder / "Chart.yaml").read_text())
        description.pop("dependencies", None)
        (folder / "Chart.yaml").write_text(yaml.safe_dump(description))
        where = ("--namespace", namespace, "--create-namespace", "--no-hooks")
        self.run("helm", "install", name, str(folder), *where, "--values", "-", given=yaml.safe_dump(values))
        path = f"/apis/apps/v1/namespaces/{namespace}/deployments/{deployment}"
        pod = self.api.get(path)["spec"]["template"]["spec"]
        known = {"metadata.namespace": namespace, "metadata.name": deployment}
        env = {
            one["name"]: known.get(one["valueFrom"].get("fieldRef", {}).get("fieldPath"), "")
            if "valueFrom" in one
            else str(one.get("value", ""))
            for one in pod["containers"][0]["env"]
        }
        return Controller(name, namespace, pod["serviceAccountName"], env)

    @contextlib.contextmanager
    def running(self, controller: Controller) -> Iterator[Process]:
        """Run a controller with the permissions of its service account."""
        kubeconfig = self._folder / f"{controller.name}.kubeconfig"
        kubeconfig.write_text(yaml.safe_dump(self._credentials(controller)))
        script = f'cd "$0" && {{ {controller.image}; }} && exec "$@"'
        command = ["unshare", "--mount", "sh", "-c", script, str(self.checkout(controller.name))]
        command += [str(self.program(controller.name)), *controller.arguments]
        env = {**controller.env, "KUBECONFIG": str(kubeconfig), "PATH": os.environ["PATH"]}
        process = Process(command, self._folder / "plane" / f"{controller.name}.log", env=env)
        try:
            yield process
        finally:
            process.kill()

    def _credentials(self, controller: Controller) -> Json:
        path = f"/api/v1/namespaces/{controller.namespace}/serviceaccounts/{controller.account}/token"
        token = self.api.create(path, {"spec": {}})["status"]["token"]
        cluster = {"server": SERVER, "certificate-authority": str(self._authority)}
        return {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "e2e", "cluster": cluster}],
            "users": [{"name": "operator", "user": {"token": token}}],
            "contexts": [{"name": "e2e", "context": {"cluster": "e2e", "user": "operator"}}],
            "current-context": "e2e",
        }

    def add_node(self, name: str, labels: Mapping[str, str]) -> None:
        """Make a node that is Ready."""
        usual = {"kubernetes.io/hostname": name, "kubernetes.io/os": "linux", "kubernetes.io/arch": "amd64"}
        self.api.create("/api/v1/nodes", {"metadata": {"name": name, "labels": {**usual, **labels}}})
        amounts = {"cpu": "64", "memory": "256Gi", "pods": "110"}
        ready = {"type": "Ready", "status": "True", "reason": "Made", "message": ""}
        info = {"containerRuntimeVersion": "containerd://2.4.2", "kubeletVersion": "v1.37.2"}
        status = {"conditions": [ready], "allocatable": amounts, "capacity": amounts, "nodeInfo": info}
        self.api.patch(f"/api/v1/nodes/{name}/status", {"status": status})

    def labels(self, node: str) -> Mapping[str, str]:
        labels: Mapping[str, str] = self.api.get(f"/api/v1/nodes/{node}")["metadata"]["labels"]
        return labels

    def daemon_set(self, namespace: str, name: str) -> Json:
        """Wait until the DaemonSet exists, and return its pod spec."""
        path = f"/apis/apps/v1/namespaces/{namespace}/daemonsets/{name}"
        until(lambda: self.api.exists(path), f"the DaemonSet {name}", limit_seconds=90)
        spec: Json = self.api.get(path)["spec"]["template"]["spec"]
        return spec

    def pods(self, namespace: str, selector: str) -> dict[str, Json]:
        """Return the pods' specs by node. Terminating pods are deleted, as their kubelet would do."""
        path = f"/api/v1/namespaces/{namespace}/pods"
        found = {}
        for pod in self.api.items(f"{path}?labelSelector={selector.replace('=', '%3D')}"):
            if "deletionTimestamp" in pod["metadata"]:
                self.api.delete(f"{path}/{pod['metadata']['name']}", grace_seconds=0)
            elif "nodeName" in pod["spec"]:
                found[pod["spec"]["nodeName"]] = pod["spec"]
        return found


def host_paths(pod: Json) -> dict[str, str]:
    """Return the host paths that a pod mounts, by volume."""
    return {one["name"]: one["hostPath"]["path"] for one in pod["volumes"] if "hostPath" in one}


def environment(pod: Json, container: str) -> dict[str, str]:
    """Return the plain environment variables of a container."""
    (found,) = (one for one in pod["containers"] if one["name"] == container)
    return {one["name"]: one.get("value", "") for one in found.get("env", ())}
