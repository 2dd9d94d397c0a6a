"""Running pods are resized in place, on a kubelet with a cgroup for each pod.

A kubelet cannot resize without those cgroups. It writes all its CPUs to their parent, so the node can have no
simulated CPUs: each of its two NUMA nodes has one CPU of this machine, and the kernel applies the cpusets.
"""

import json

import pytest
from cluster.api import Json
from cluster.testsite import NodeSite, Site
from harness.flows import run_one_by_one
from harness.hardware import VF
from harness.pods import Pod, unique
from harness.waiters import until

pytestmark = pytest.mark.timeout(600)

PODS = "/api/v1/namespaces/default/pods"
MARKER = "numaplace.io/numa"
POD_CGROUPS = {"cgroupsPerQOS": True}


def status_of(site: Site, pod: Pod) -> Json:
    (status,) = site.api.get(f"{PODS}/{pod.name}")["status"]["containerStatuses"]
    return status


def cpus_of(site: Site, pod: Pod) -> str:
    command = ("grep", "Cpus_allowed_list", "/proc/1/status")
    return site.kubectl("--namespace=default", "exec", pod.name, "--", *command).split()[1]


def quota_of(site: Site, pod: Pod) -> str:
    command = ("sh", "-c", "cd /sys/fs/cgroup; cat cpu.max 2>/dev/null || cat cpu*/cpu.cfs_quota_us")
    return site.kubectl("--namespace=default", "exec", pod.name, "--", *command).split()[0]


def resize(site: Site, pod: Pod, kinds: tuple[str, ...] = ("requests", "limits"), **amounts: str) -> str:
    """Resize the pod's container, which must keep running; return its CPUs."""
    before = status_of(site, pod)
    container = {"name": "main", "resources": dict.fromkeys(kinds, amounts)}
    patch = json.dumps({"spec": {"containers": [container]}})
    site.kubectl("--namespace=default", "patch", "pod", pod.name, "--subresource=resize", "--patch", patch)
    until(
        lambda: all(amounts.items() <= status_of(site, pod)["resources"][kind].items() for kind in kinds),
        "the kubelet to apply the resize",
        limit_seconds=90,
        detail=lambda: site.api.get(f"{PODS}/{pod.name}")["status"],
    )
    after = status_of(site, pod)
    assert (after["containerID"], after["state"]) == (before["containerID"], before["state"])
    return cpus_of(site, pod)


def wait_until_connected(node: NodeSite) -> None:
    until(
        lambda: node.metrics(node.metrics_url()).get("numaplace_nri_connected") == 1,
        "containerd to be connected",
        detail=node.daemon_log,
    )


def test_a_pod_with_the_marker_is_resized_under_follow(site: Site) -> None:
    node, limits = site.node, {"cpu": "100m", "memory": "64Mi", VF: 1}
    pod, later = (Pod.of(unique("resized"), limits) for _ in range(2))
    with node.kubelet_with(POD_CGROUPS | {"topologyManagerPolicy": "single-numa-node"}):
        site.configure("least-allocated", over={"goal": "spread", "config": {"nri": {"mode": "follow"}}})
        site.kubectl("rollout", "status", "deployment/numaplace-gate", limit_seconds=180)
        site.kubectl("label", "namespace", "default", "numaplace.io/inject-marker=true")
        until(
            lambda: MARKER in str(site.api.create(f"{PODS}?dryRun=All", pod.manifest())["spec"]),
            "new pods to get the marker",
        )
        wait_until_connected(node)
        run_one_by_one(node, [pod], limit_seconds=90)
        devices = node.held()[pod.name]["main"].devices
        [home] = {node.hardware.node_of[one] for one in devices[VF]}
        assert (devices.keys(), cpus_of(site, pod)) == ({VF, MARKER}, str(home))

        assert resize(site, pod, cpu="500m", memory="128Mi") == str(home)
        assert resize(site, pod, cpu="200m", memory="96Mi") == str(home)
        # It outgrows its NUMA node.
        assert resize(site, pod, cpu="1100m") == "0-1"
        assert node.held()[pod.name]["main"].devices == devices
        run_one_by_one(node, [later], limit_seconds=90)
        site.kubectl("label", "namespace", "default", "numaplace.io/inject-marker-")
        site.both.clear()


def test_a_resize_takes_and_returns_an_exclusive_cpu(site: Site) -> None:
    node = site.node
    pod, neighbor = (Pod.of(unique("resized"), {"cpu": "100m", "memory": "64Mi"}) for _ in range(2))
    with node.kubelet_with(POD_CGROUPS):
        site.configure(
            "least-allocated", over={"config": {"nri": {"mode": "exclusive", "reservedCPUs": "0"}}}
        )
        wait_until_connected(node)
        run_one_by_one(node, [pod, neighbor], limit_seconds=90)
        assert (resize(site, pod, cpu="1"), cpus_of(site, neighbor)) == ("1", "0")

        site.kubectl("rollout", "restart", "daemonset/numaplace")
        site.kubectl("rollout", "status", "daemonset/numaplace", limit_seconds=180)
        until(lambda: len(node.daemon_pods()) == 1, "the previous daemon to be gone")
        wait_until_connected(node)
        # This resize makes the kubelet read the container's limits again.
        assert resize(site, pod, memory="96Mi") == "1"
        assert (status_of(site, pod)["resources"]["limits"]["cpu"], quota_of(site, pod)) == ("1", "100000")

        assert (resize(site, pod, cpu="500m"), cpus_of(site, neighbor)) == ("0-1", "0-1")
        site.both.clear()


@pytest.mark.parametrize(("label", "cpus"), [(None, "0-1"), ("true", "1")])
def test_a_resize_pins_a_burstable_pod_only_by_its_label(site: Site, label: str | None, cpus: str) -> None:
    node, pod = site.node, Pod.of(unique("burstable"), {"cpu": "1", "memory": "64Mi"})
    manifest = node.manifest(pod)
    manifest["metadata"]["labels"] = {"numaplace.io/exclusive-cpus": label} if label else {}
    manifest["spec"]["containers"][0]["resources"]["requests"] = {"cpu": "100m", "memory": "32Mi"}
    with node.kubelet_with(POD_CGROUPS):
        site.configure(
            "least-allocated", over={"config": {"nri": {"mode": "exclusive", "reservedCPUs": "0"}}}
        )
        wait_until_connected(node)
        site.api.create(PODS, manifest)
        site.kubectl(
            "--namespace=default",
            "wait",
            "--for=condition=Ready",
            f"pod/{pod.name}",
            "--timeout=90s",
            limit_seconds=100,
        )
        assert cpus_of(site, pod) == "0-1"
        assert resize(site, pod, ("requests",), cpu="1") == cpus
        assert (resize(site, pod, ("requests",), cpu="500m"), quota_of(site, pod)) == ("0-1", "100000")
        site.kubectl("--namespace=default", "delete", "pod", pod.name)
