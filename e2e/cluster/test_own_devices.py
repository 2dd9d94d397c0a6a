"""docs/operators.md: from the vendors' plugins to numaplace's own devices, and back."""

import json
import re

import pytest
import yaml
from cluster.fresh import GPU_OPERATOR, SRIOV_OPERATOR, Fresh, Operator
from cluster.manual import Section, add_values, wait_until_attached
from cluster.testsite import NodeSite
from harness.hardware import NVIDIA, VF
from harness.pods import Pod
from harness.waiters import until

PAGE = "docs/operators.md"
NVIDIA_SWITCH = "nvidia.com/gpu.deploy.device-plugin"
PLAIN_SRIOV = Operator(SRIOV_OPERATOR.vendor, "kube-system", "kube-sriov-device-plugin", uses_registry=True)
"""The SR-IOV plugin as its own manifest deploys it, without the operator."""

pytestmark = pytest.mark.timeout(900)


@pytest.fixture
def with_plugins(fresh: Fresh):
    """Both plugins run on both nodes. NVIDIA's follows a Node label, as under the GPU operator."""
    ports = sorted(set(fresh.site.node.hardware.port_of.values()))
    pool = {"resourceName": VF.partition("/")[2], "selectors": {"pfNames": ports}, "SelectorObj": None}
    data = {"config.json": json.dumps({"resourceList": [pool]})}
    config_maps = "/api/v1/namespaces/kube-system/configmaps"
    fresh.site.api.create(config_maps, {"metadata": {"name": "sriovdp-config"}, "data": data})
    fresh.shell(f"kubectl label nodes --all {NVIDIA_SWITCH}=true")
    fresh.deploy(GPU_OPERATOR, node_selector={NVIDIA_SWITCH: "true"})
    fresh.deploy(PLAIN_SRIOV)
    yield fresh
    fresh.shell(f"kubectl -n kube-system delete configmap/sriovdp-config daemonset/{PLAIN_SRIOV.app}")
    fresh.shell(f"kubectl label nodes --all {NVIDIA_SWITCH}- example.com/sriov-plugin-")
    for node in fresh.site.nodes:
        fresh.shell(f"kubectl uncordon {node.name}")


def plugin_pods(fresh: Fresh, node: NodeSite) -> list[str]:
    pods = fresh.site.api.items(f"/api/v1/pods?fieldSelector=spec.nodeName%3D{node.name}")
    apps = [pod["metadata"].get("labels", {}).get("app") for pod in pods]
    return [app for app in apps if app in (GPU_OPERATOR.app, PLAIN_SRIOV.app)]


def assert_pods_are_packed(fresh: Fresh, node: NodeSite, running: str) -> None:
    """``running`` is the node's only pod, with one GPU. Each further pod must join its NUMA node."""
    pods = fresh.run(node, *[{NVIDIA: 1, VF: 1}] * 3)
    assert [fresh.numa_nodes(pod) for pod in pods] == [fresh.numa_nodes(running)] * 3
    fresh.shell(f"kubectl delete pod {' '.join(pods)} --grace-period=1")


@pytest.mark.parametrize(
    ("number", "starts_attached"),
    [(0, False), (1, True)],
    ids=["first installation", "attached, older kubelet"],
)
def test_to_numaplace_and_back(with_plugins: Fresh, number: int, starts_attached: bool) -> None:
    fresh = with_plugins
    node = fresh.site.nodes[number]

    def section(heading: str, document: str = PAGE) -> Section:
        return Section(fresh, document, heading, {"worker-1": node.name})

    def holdings(*pods: str) -> list[object]:
        return [(fresh.container(pod), node.held()[pod]) for pod in pods]

    def is_healthy() -> bool:
        report = fresh.shell(f"kubectl numaplace doctor {node.name} || true").out
        print(report)
        return bool(re.search(r"(?m)^\d+ ok: no problem found$", report))

    readme = section("Install", "README.md")
    readme.run("" if starts_attached else "install -m")
    if starts_attached:
        wait_until_attached(fresh, GPU_OPERATOR, PLAIN_SRIOV, node=node)
    else:
        fresh.shell(f"kubectl label node {node.name} numaplace.io/enabled-")
    with_gpu, with_vf = fresh.run(node, {NVIDIA: 1}, {VF: 1})
    before = holdings(with_gpu, with_vf)
    usual_values = (fresh.checkout / "values.yaml").read_text()

    listing = section("List the resources")
    (values,) = listing.yaml
    values["config"]["resources"] += yaml.safe_load(listing.run("config convert"))["resources"]
    add_values(fresh, values)
    section("Prepare the cluster").run()
    fresh.wait_for_devices(NVIDIA, VF)
    (meanwhile,) = fresh.run(node, {NVIDIA: 1, VF: 1})
    fresh.shell(f"kubectl delete pod {meanwhile} --grace-period=1")

    moving = section("Move a node")
    moving.run("numaplace.io/enabled=true")
    until(is_healthy, "doctor to find no problem", limit_seconds=180, every_seconds=2)
    moving.run("doctor")
    assert {NVIDIA, VF} <= json.loads(moving.run()).keys()
    fresh.shell(f"kubectl uncordon {node.name}")
    # doctor waits only for a plugin's process, which its pod outlives (vendors/test_vendor_takeover.py).
    until(lambda: not plugin_pods(fresh, node), "the plugins' pods to go")
    fresh.wait_for_devices(NVIDIA, VF)
    assert holdings(with_gpu, with_vf) == before
    fresh.shell(f"kubectl delete pod {with_vf} --grace-period=1")
    assert_pods_are_packed(fresh, node, with_gpu)
    (of_numaplace,) = fresh.run(node, {NVIDIA: 1, VF: 1})
    before = holdings(with_gpu, of_numaplace)

    section("Go back").run()
    until(lambda: len(plugin_pods(fresh, node)) == 2, "the plugins' pods")
    fresh.wait_for_devices(NVIDIA, VF)
    fresh.shell(f"kubectl uncordon {node.name}")
    assert not node.daemon_pods()
    remaining = {name: node.hardware.count(name) - used for name, used in ((NVIDIA, 2), (VF, 1))}
    node.create(Pod.of("large", remaining))
    fresh.shell("kubectl wait --for=condition=Ready pod/large --timeout=4m")
    assert holdings(with_gpu, of_numaplace) == before
    fresh.shell(f"kubectl delete pod large {of_numaplace} --grace-period=1")

    (fresh.checkout / "values.yaml").write_text(usual_values)
    fresh.shell("helm upgrade numaplace charts/numaplace -n numaplace -f values.yaml --wait")
    fresh.shell(f"kubectl label node {node.name} numaplace.io/enabled=true")
    until(node.daemon_pods, "the daemon's pod")
    fresh.shell(f"kubectl -n numaplace wait --for=condition=Ready pod/{node.daemon_pod()} --timeout=2m")
    wait_until_attached(fresh, GPU_OPERATOR, PLAIN_SRIOV, node=node)
    assert_pods_are_packed(fresh, node, with_gpu)
