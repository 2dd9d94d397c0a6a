"""NVIDIA's GPU operator, with the settings that the documents name."""

import re
from dataclasses import replace

import pytest
import yaml
from cluster.shell import REPOSITORY
from harness.waiters import until
from operators.site import Controller, Site, environment, host_paths

NAMESPACE = "gpu-operator"
PLUGIN = "nvidia-device-plugin-daemonset"
POLICY = "/apis/nvidia.com/v1/clusterpolicies/cluster-policy"
SWITCH = "nvidia.com/gpu.deploy.device-plugin"
FOUND = {
    "feature.node.kubernetes.io/pci-10de.present": "true",
    "feature.node.kubernetes.io/kernel-version.full": "6.8.0-60-generic",
    "feature.node.kubernetes.io/system-os_release.ID": "ubuntu",
    "feature.node.kubernetes.io/system-os_release.VERSION_ID": "24.04",
}
"""What node feature discovery says of a node with a GPU."""


@pytest.fixture(scope="module")
def controller(site: Site) -> Controller:
    for node in ("gpu-1", "gpu-2"):
        site.add_node(node, FOUND)
    made = site.install(
        "nvidia-operator",
        "deployments/gpu-operator",
        namespace=NAMESPACE,
        deployment="gpu-operator",
        values={"nfd": {"enabled": False}},
    )
    image = "mount -t tmpfs opt /opt && mkdir /opt/gpu-operator && cp -r assets/* manifests /opt/gpu-operator"
    return replace(made, image=image)


def plugin(site: Site) -> dict[str, str]:
    return environment(site.daemon_set(NAMESPACE, PLUGIN), "nvidia-device-plugin")


def test_the_policy_redirects_one_node(site: Site, controller: Controller) -> None:
    selector, kubelets = f"app={PLUGIN}", "/var/lib/kubelet/device-plugins"
    with site.running(controller), site.admission_policy():
        other = until(lambda: site.pods(NAMESPACE, selector).get("gpu-2"), "a plugin", limit_seconds=90)
        site.run(
            "kubectl", "label", "node", "gpu-1", "numaplace.io/enabled=true", "numaplace.io/relay-nvidia=true"
        )
        site.recreate_until(NAMESPACE, selector, "gpu-1", "/var/lib/numaplace/device-plugins")
        assert site.pods(NAMESPACE, selector)["gpu-2"] == other
        assert host_paths(other)["device-plugin"] == kubelets
        site.run("kubectl", "label", "node", "gpu-1", "numaplace.io/enabled-", "numaplace.io/relay-nvidia-")
        site.recreate_until(NAMESPACE, selector, "gpu-1", kubelets)


def test_the_plugin_is_told_where_to_register(site: Site, controller: Controller) -> None:
    text = (REPOSITORY / "docs/older-clusters.md").read_text()
    shown = re.search(r"change\sthe\sClusterPolicy:\n\n```yaml\n(.*?)```", text, re.DOTALL)
    assert shown is not None
    with site.running(controller):
        assert "KUBELET_SOCKET" not in plugin(site)
        site.api.patch(POLICY, yaml.safe_load(shown[1]))
        until(lambda: "KUBELET_SOCKET" in plugin(site), "the operator to pass it on", limit_seconds=60)
    pod = site.daemon_set(NAMESPACE, PLUGIN)
    mounts = {one["name"]: one["mountPath"] for one in pod["containers"][0]["volumeMounts"]}
    folder = host_paths(pod)["device-plugin"]
    assert folder == mounts["device-plugin"] == "/var/lib/kubelet/device-plugins"
    assert plugin(site)["KUBELET_SOCKET"] == f"{folder}/numaplace/kubelet.sock"


def test_a_changed_daemon_set_lasts_until_the_policy_changes(site: Site, controller: Controller) -> None:
    """That is why docs/older-clusters.md has the ClusterPolicy changed."""
    container = ("--containers", "nvidia-device-plugin")
    site.run("kubectl", "-n", NAMESPACE, "set", "env", f"ds/{PLUGIN}", "BY_HAND=1", *container)
    with site.running(controller):
        site.api.patch(POLICY, {"spec": {"devicePlugin": {"hostNetwork": True}}})
        until(
            lambda: site.daemon_set(NAMESPACE, PLUGIN).get("hostNetwork"),
            "the operator to change the DaemonSet",
            limit_seconds=60,
        )
    assert "BY_HAND" not in plugin(site)
    assert "KUBELET_SOCKET" in plugin(site)


def test_the_label_that_keeps_the_plugin_away_stays(site: Site, controller: Controller) -> None:
    def nodes() -> set[str]:
        return set(site.pods(NAMESPACE, f"app={PLUGIN}"))

    until(lambda: nodes() == {"gpu-1", "gpu-2"}, "the plugin's pods", limit_seconds=60, detail=nodes)
    # The operator gives back the label that is missing, and has then looked at the other one.
    missing = "nvidia.com/gpu.deploy.dcgm"
    site.run("kubectl", "label", "node", "gpu-1", f"{SWITCH}=false", f"{missing}-", "--overwrite")
    with site.running(controller):
        until(lambda: missing in site.labels("gpu-1"), "the operator to label", limit_seconds=60)
    assert site.labels("gpu-1")[SWITCH] == "false"
    until(lambda: nodes() == {"gpu-2"}, "the plugin's pod to go", limit_seconds=60, detail=nodes)


def test_who_gives_containers_the_driver(site: Site, controller: Controller) -> None:
    """docs/operators.md: the plugin writes CDI files, and the class ``nvidia`` knows no single GPU."""
    assert plugin(site)["DEVICE_LIST_STRATEGY"] == "cdi-annotations,cdi-cri"
    toolkit = site.daemon_set(NAMESPACE, "nvidia-container-toolkit-daemonset")
    env = environment(toolkit, "nvidia-container-toolkit-ctr")
    assert env["NVIDIA_CONTAINER_RUNTIME_MODE"] == "cdi"
    assert env["NVIDIA_CONTAINER_RUNTIME_MODES_CDI_DEFAULT_KIND"] == "management.nvidia.com/gpu"
    assert env["NVIDIA_RUNTIME_SET_AS_DEFAULT"] == "false"
    classes = {one["metadata"]["name"] for one in site.api.items("/apis/node.k8s.io/v1/runtimeclasses")}
    assert {"nvidia", "nvidia-cdi", "nvidia-legacy"} <= classes
