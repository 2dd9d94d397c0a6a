"""docs/examples/redirect-vendor-plugins.yaml: plugin pods on a labelled node get numaplace's directories."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from cluster.api import Api, Json
from cluster.testsite import Site
from harness.waiters import until

EXAMPLE = Path(__file__).parents[2] / "docs/examples/redirect-vendor-plugins.yaml"
NAMESPACE = "sriov-network-operator"
LABELS = ("numaplace.io/enabled", "numaplace.io/relay-sriov")
FOLDERS = {
    "devicesock": "/var/lib/kubelet/device-plugins",
    "plugins-registry": "/var/lib/kubelet/plugins_registry",
    "config-volume": None,
    "device-info": "/var/run/k8s.cni.cncf.io/devinfo/dp",
}
"""The volumes of the SR-IOV operator's DaemonSet (bindata/manifests/plugins/sriov-device-plugin.yaml)."""


@pytest.fixture
def api(site: Site) -> Iterator[Api]:
    """The cluster with the example applied."""
    if int(site.api.get("/version")["minor"].rstrip("+")) < 36:
        pytest.skip("MutatingAdmissionPolicy v1 needs Kubernetes 1.36")
    group = "/apis/admissionregistration.k8s.io/v1"
    policies = {
        "MutatingAdmissionPolicy": f"{group}/mutatingadmissionpolicies",
        "MutatingAdmissionPolicyBinding": f"{group}/mutatingadmissionpolicybindings",
    }
    documents = list(yaml.safe_load_all(EXAMPLE.read_text()))
    site.api.create("/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})
    # After an outage of the API server, the controller manager can take a minute to add the default account.
    site.api.create(f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts", {"metadata": {"name": "plugin"}})
    for one in documents:
        site.api.create(policies[one["kind"]], one)
    node = f"/api/v1/nodes/{site.node.name}"
    before = site.api.get(node)["metadata"]["labels"]
    site.api.patch(node, {"metadata": {"labels": dict.fromkeys(LABELS, "true")}})
    yield site.api
    site.api.patch(node, {"metadata": {"labels": {key: before.get(key) for key in LABELS}}})
    for one in documents:
        site.api.delete(f"{policies[one['kind']]}/{one['metadata']['name']}")
    site.api.delete(f"/api/v1/namespaces/{NAMESPACE}")


def folders(api: Api, app: str, node: str) -> dict[str, str | None]:
    """Return the hostPaths that a pod would get."""
    volumes = [
        {"name": name, "hostPath": {"path": path}} if path else {"name": name, "emptyDir": {}}
        for name, path in FOLDERS.items()
    ]
    pod: Json = {
        "metadata": {"name": "plugin", "labels": {"app": app}},
        "spec": {
            "nodeName": node,
            "serviceAccountName": "plugin",
            "containers": [{"name": "main", "image": "example.com/x"}],
            "volumes": volumes,
        },
    }
    made = api.create(f"/api/v1/namespaces/{NAMESPACE}/pods?dryRun=All", pod)
    named = {one["name"]: one.get("hostPath", {}).get("path") for one in made["spec"]["volumes"]}
    return {name: named[name] for name in FOLDERS}


def test_the_folders_of_a_device_plugin(api: Api, site: Site) -> None:
    wanted = FOLDERS | {
        "devicesock": "/var/lib/numaplace/device-plugins",
        "plugins-registry": "/var/lib/numaplace/plugins_registry",
    }

    def redirected() -> bool:
        return folders(api, "sriov-device-plugin", site.node.name) == wanted

    until(redirected, "the policy to be in force", limit_seconds=30)
    assert folders(api, "another", site.node.name) == FOLDERS
    assert folders(api, "sriov-device-plugin", "unlabelled") == FOLDERS
