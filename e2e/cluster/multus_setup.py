"""Multus as a node's CNI plugin, without its DaemonSet: its files on the node, and its API objects."""

import json
import shutil
from pathlib import Path

from cluster.api import Api, Json
from cluster.builds import built
from cluster.controlplane import ADDRESS, ControlPlane
from cluster.runtime import pod_network
from harness.process import Process
from harness.waiters import until

_GROUP, _PLURAL = "k8s.cni.cncf.io", "network-attachment-definitions"
ATTACHMENTS = f"/apis/{_GROUP}/v1/namespaces/default/{_PLURAL}"
_KUBECONFIG = "etc/multus.kubeconfig"
_PROXY_PORT = 8001


def install_multus(root: Path, *, pod_subnet: str) -> None:
    """Write the plugins and their configuration below a node's root directory, at containerd's defaults."""
    programs = shutil.copytree(built("multus"), root / "opt/cni/bin")
    for name in ("bridge", "host-local", "loopback"):
        shutil.copy(f"/usr/lib/cni/{name}", programs)
    configuration = {
        "cniVersion": "1.0.0",
        "name": "multus",
        "type": "multus",
        "kubeconfig": f"/{_KUBECONFIG}",
        "delegates": [pod_network(pod_subnet)],
    }
    (root / "etc/cni/net.d").mkdir(parents=True)
    (root / "etc/cni/net.d/00-multus.conf").write_text(json.dumps(configuration))
    kubeconfig = {
        "clusters": [{"name": "proxy", "cluster": {"server": f"http://{ADDRESS}:{_PROXY_PORT}"}}],
        "contexts": [{"name": "proxy", "context": {"cluster": "proxy"}}],
        "current-context": "proxy",
    }
    (root / _KUBECONFIG).write_text(json.dumps(kubeconfig))


def start_proxy(plane: ControlPlane) -> Process:
    """Serve the API without TLS. Multus must read a pod in half a second, which a handshake can exceed."""
    command = [str(built("kubectl")), "proxy", f"--kubeconfig={plane.kubeconfig('admin')}"]
    command += [f"--address={ADDRESS}", f"--port={_PROXY_PORT}", f"--accept-hosts={ADDRESS}"]
    return Process(command, plane.folder / "proxy.log")


def define_attachments(api: Api) -> None:
    """Create the kind NetworkAttachmentDefinition. e2e/operators checks the examples against its schema."""
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    spec = {
        "group": _GROUP,
        "scope": "Namespaced",
        "names": {"plural": _PLURAL, "kind": "NetworkAttachmentDefinition"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}],
    }
    definition = {"metadata": {"name": f"{_PLURAL}.{_GROUP}"}, "spec": spec}
    api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    until(lambda: api.exists(ATTACHMENTS), "the API server to serve the new kind")


def network_status(pod: Json) -> list[Json]:
    return json.loads(pod["metadata"]["annotations"]["k8s.v1.cni.cncf.io/network-status"])
