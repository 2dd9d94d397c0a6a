"""The recipes of docs/older-clusters.md: one node is redirected, and the others keep their plugins."""

import re
from collections.abc import Iterator

import pytest
import yaml
from cluster.api import Json
from cluster.shell import REPOSITORY
from harness.waiters import until
from operators.site import Site, host_paths

NAMESPACE = "kube-system"
PLUGIN = "nvidia-device-plugin-daemonset"
SELECTOR = f"app={PLUGIN}"
NODES = {"worker-1": "a", "worker-2": "b", "worker-3": "a"}
POOL = "example.com/pool"
DIRECT = {"sockets": "/var/lib/kubelet/device-plugins", "registry": "/var/lib/kubelet/plugins_registry"}
REDIRECTED = {name: path.replace("kubelet", "numaplace") for name, path in DIRECT.items()}
PLUGINS = [
    ("nvidia", {"app": PLUGIN}),
    ("nvidia", {"app.kubernetes.io/name": "nvidia-device-plugin"}),
    ("nvidia", {"name": "nvidia-device-plugin-ds"}),
    ("amd", {"daemonset-name": "default"}),
    ("amd", {"name": "amdgpu-dp-ds"}),
    ("amd", {"name": "amd-gpu-dp-ds"}),
    ("intel", {"app": "intel-gpu-plugin"}),
    ("sriov", {"app": "sriov-device-plugin"}),
    ("sriov", {"app": "sriovdp"}),
]
"""The labels of the vendors' pods, from their manifests, charts and operators."""


def pod_spec(paths: dict[str, str]) -> Json:
    mounts = [{"name": name, "mountPath": DIRECT[name]} for name in paths]
    volumes = [{"name": name, "hostPath": {"path": path}} for name, path in paths.items()]
    return {
        "containers": [{"name": "plugin", "image": "example.com/plugin", "volumeMounts": mounts}],
        "volumes": [{"name": "scratch", "emptyDir": {}}, *volumes],
        "tolerations": [{"operator": "Exists"}],
    }


@pytest.fixture(autouse=True)
def plugin(site: Site) -> Iterator[None]:
    """Three nodes, and a plugin's DaemonSet with two node selector terms, like that of NVIDIA's chart."""
    for node, pool in NODES.items():
        site.add_node(node, {POOL: pool})
    terms = [{"matchExpressions": [{"key": POOL, "operator": "In", "values": [pool]}]} for pool in "ab"]
    affinity = {
        "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}
    }
    spec = {
        "selector": {"matchLabels": {"app": PLUGIN}},
        # No pod becomes ready here, so a rollout must not wait.
        "updateStrategy": {"rollingUpdate": {"maxUnavailable": "100%"}},
        "template": {
            "metadata": {"labels": {"app": PLUGIN}},
            "spec": pod_spec(DIRECT) | {"affinity": affinity},
        },
    }
    site.api.create(
        f"/apis/apps/v1/namespaces/{NAMESPACE}/daemonsets", {"metadata": {"name": PLUGIN}, "spec": spec}
    )
    wait_for(site, redirected=set())
    yield
    site.run("kubectl", "-n", NAMESPACE, "delete", "daemonsets", "--all")
    until(lambda: not site.pods(NAMESPACE, SELECTOR) and not pods(site), "the pods to go", limit_seconds=60)
    site.run("kubectl", "delete", "nodes", *NODES)


def pods(site: Site) -> list[Json]:
    return site.api.items(f"/api/v1/namespaces/{NAMESPACE}/pods?labelSelector=app%3D{PLUGIN}")


def wait_for(site: Site, *, redirected: set[str]) -> None:
    """Wait until each node has exactly one plugin pod, which is redirected on these nodes."""

    def found() -> list[tuple[str, dict[str, str]]]:
        site.pods(NAMESPACE, SELECTOR)
        placed = [(pod["spec"].get("nodeName", ""), host_paths(pod["spec"])) for pod in pods(site)]
        return sorted(placed, key=lambda entry: entry[0])

    wanted = [(node, REDIRECTED if node in redirected else DIRECT) for node in NODES]
    until(
        lambda: found() == wanted, f"pods that are redirected on {redirected}", limit_seconds=60, detail=found
    )


def documented(section: str) -> list[str]:
    """Return the commands of a section's first shell block."""
    text = (REPOSITORY / "docs/older-clusters.md").read_text().partition(f"### {section}\n")[2]
    return text.partition("```sh\n")[2].partition("```")[0].replace("|\n", "|").splitlines()


def run(site: Site, command: str) -> None:
    done = site.shell(command)
    assert done.returncode == 0, f"{command}: {done.stderr}"


def stranded(site: Site, arguments: str = "--all-nodes") -> list[str]:
    """Return the nodes that doctor reports."""
    done = site.shell(f"kubectl numaplace doctor {arguments}")
    assert "not checked" not in done.stderr
    return re.findall(rf"^  (\S+): {NAMESPACE}/{PLUGIN}-", done.stderr, re.MULTILINE)


def admitted(site: Site, labels: dict[str, str], spec: Json) -> dict[str, str]:
    pod = {"metadata": {"name": "probe", "labels": labels}, "spec": spec}
    return host_paths(site.api.create("/api/v1/namespaces/default/pods?dryRun=All", pod)["spec"])


def test_the_policy_redirects_labelled_nodes_only(site: Site) -> None:
    apply, label, delete, _ = documented("On one node or pool")
    others = {pod["metadata"]["uid"] for pod in pods(site) if pod["spec"]["nodeName"] != "worker-1"}
    run(site, apply)
    run(site, label)
    probe = pod_spec(DIRECT) | {"nodeName": "worker-1"}
    until(lambda: admitted(site, {"app": PLUGIN}, probe) == REDIRECTED, "the policy", limit_seconds=60)
    run(site, f"{delete} --wait=false")
    wait_for(site, redirected={"worker-1"})
    assert others < {pod["metadata"]["uid"] for pod in pods(site)}

    # Neither label is enough, and new pods of other nodes stay as they are.
    run(site, "kubectl label node worker-2 numaplace.io/enabled=true")
    run(site, "kubectl label node worker-3 numaplace.io/relay-nvidia=true")
    run(site, f"kubectl -n {NAMESPACE} delete pod -l {SELECTOR} --wait=false")
    wait_for(site, redirected={"worker-1"})
    assert stranded(site) == ["worker-1"]

    run(site, apply.replace("apply", "delete"))
    site.recreate_until(NAMESPACE, SELECTOR, "worker-1", DIRECT["sockets"])
    wait_for(site, redirected=set())


def test_the_policy_knows_each_vendors_pods(site: Site) -> None:
    probe = pod_spec(DIRECT) | {"nodeName": "worker-1"}
    with site.admission_policy():
        for vendor, labels in PLUGINS:
            switches = {
                f"numaplace.io/relay-{name}": "true" if name == vendor else None for name, _ in PLUGINS
            }
            site.api.patch(
                "/api/v1/nodes/worker-1",
                {"metadata": {"labels": {"numaplace.io/enabled": "true", **switches}}},
            )
            until(
                lambda labels=labels: admitted(site, labels, probe) == REDIRECTED,
                f"{labels}",
                limit_seconds=60,
            )
            assert all(admitted(site, other, probe) == DIRECT for name, other in PLUGINS if name != vendor)
            assert admitted(site, labels, pod_spec(DIRECT)) == DIRECT, "a pod for any node"
            dra = {"registry": DIRECT["registry"]}
            assert admitted(site, labels, pod_spec(dra) | {"nodeName": "worker-1"}) == dra


def test_a_binding_without_nodes_redirects_all(site: Site) -> None:
    binding = "mutatingadmissionpolicybinding/numaplace-redirect-vendor-plugins"
    probe = pod_spec(DIRECT) | {"nodeName": "worker-2"}
    with site.admission_policy():
        site.run("kubectl", "patch", binding, "--type=merge", "--patch", '{"spec": {"paramRef": null}}')
        until(lambda: admitted(site, {"app": "sriovdp"}, probe) == REDIRECTED, "the policy")
        assert admitted(site, {"app": PLUGIN}, probe) == DIRECT


def test_a_split_daemon_set_redirects_labelled_nodes_only(site: Site) -> None:
    split, label = documented("Without the admission policy")
    run(site, split)
    run(site, label)
    wait_for(site, redirected={"worker-1"})
    before = site.daemon_set(NAMESPACE, PLUGIN)
    run(site, split)
    assert site.daemon_set(NAMESPACE, PLUGIN) == before
    run(site, "kubectl label node worker-2 numaplace.io/enabled=true")
    run(site, "kubectl label node worker-1 numaplace.io/enabled-")
    wait_for(site, redirected={"worker-2"})


def test_doctor_finds_a_redirection_of_all_nodes(site: Site) -> None:
    assert stranded(site) == []
    socket = f"{DIRECT['sockets']}/numaplace/kubelet.sock"
    run(site, f"kubectl -n {NAMESPACE} set env ds/{PLUGIN} KUBELET_SOCKET={socket}")

    def rolled_out() -> bool:
        return sum("env" in pod["containers"][0] for pod in site.pods(NAMESPACE, SELECTOR).values()) == len(
            NODES
        )

    until(rolled_out, "new pods", limit_seconds=60)
    assert stranded(site) == list(NODES)
    assert stranded(site, "worker-2") == ["worker-2"]

    values = {
        "image": {"repository": "example.com/numaplace"},
        "config": {"relay": {"accept": ["nvidia.com/*"]}},
    }
    chart = str(REPOSITORY / "charts/numaplace")
    site.run(
        "helm", "install", "numaplace", chart, "-n", NAMESPACE, "--values", "-", given=yaml.safe_dump(values)
    )
    run(site, "kubectl label node worker-1 numaplace.io/enabled=true")
    daemons = "app.kubernetes.io/name=numaplace"
    until(lambda: site.pods(NAMESPACE, daemons), "the daemon's pod", limit_seconds=60)
    name = (
        site.run("kubectl", "-n", NAMESPACE, "get", "pods", "-l", daemons, "-o", "name")
        .strip()
        .removeprefix("pod/")
    )
    site.api.patch(f"/api/v1/namespaces/{NAMESPACE}/pods/{name}/status", {"status": {"phase": "Running"}})
    # Without -n: a daemon in another namespace counts, too.
    assert stranded(site) == ["worker-2", "worker-3"]
    site.run("helm", "uninstall", "numaplace", "-n", NAMESPACE)
    site.run("kubectl", "-n", NAMESPACE, "delete", "pod", name, "--force", "--ignore-not-found")
