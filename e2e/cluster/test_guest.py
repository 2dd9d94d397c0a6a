"""docs/steering.md on real NUMA nodes, with the chart, the image, Multus and DPDK.

The tests are the steps of one installation's life, so they run in this order, and stop at the first failure.
e2e/guest/README.md lists the differences from a user's node.
"""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml
from cluster.guest_cluster import FOR_EMULATION, NUMA_NODE, VFS, WORKER, GuestCluster, guest_cluster, wait
from cluster.guest_workloads import PODS, Workloads, idle_pod, limits_of
from cluster.kep_rule import LEAST, LOWEST_ID, MOST
from cluster.manual import prepare_node
from cluster.multus_setup import ATTACHMENTS, network_status
from cluster.shell import REPOSITORY
from cluster.testsite import NAMESPACE, merged
from docs.stories_page import KUBELET, STORIES
from guest.testpmd import MARKER, VF, example, example_pod

pytestmark = pytest.mark.timeout(1500)

OWN_VFS = {"config": {"resources": [{"name": VF, "sriov": {"drivers": ["vfio-pci"]}}]}}
DATABASE = idle_pod("database", memory="192Mi")
NODE = f"/api/v1/nodes/{WORKER.name}"


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest) -> Iterator[GuestCluster]:
    with guest_cluster(keep_logs=lambda: request.session.testsfailed > 0) as running:
        yield running


@pytest.fixture(scope="module")
def workloads(cluster: GuestCluster) -> Workloads:
    return Workloads(cluster)


@pytest.fixture(autouse=True)
def stop_after_a_failure(request: pytest.FixtureRequest) -> None:
    if request.session.testsfailed:
        pytest.skip("an earlier step has failed")


def write_values(cluster: GuestCluster, goal: str) -> None:
    values = yaml.safe_load((REPOSITORY / "docs/examples/values.yaml").read_text()) | {"goal": goal}
    values = merged(merged(values, OWN_VFS), FOR_EMULATION)
    (cluster.shell.folder / "values.yaml").write_text(yaml.safe_dump(values))


def wait_for_vfs(cluster: GuestCluster) -> None:
    wait(lambda: cluster.plane.api.get(NODE)["status"]["allocatable"].get(VF) == str(len(VFS)), "the VFs")


def wait_until_steering(cluster: GuestCluster) -> None:
    """Wait until one daemon is left, and ready for turns. Without emulation, that takes a moment."""

    def log() -> str:
        api, pods = cluster.plane.api, f"/api/v1/namespaces/{NAMESPACE}/pods"
        daemon, *others = api.items(f"{pods}?fieldSelector=spec.nodeName%3D{WORKER.name}")
        return "" if others else cluster.log(daemon)

    wait(lambda: "the binding gate is in use" in log(), "the daemon to steer", detail=log)
    wait_for_vfs(cluster)


def test_the_page_sets_up_a_node_in_use(cluster: GuestCluster, workloads: Workloads) -> None:
    workloads.deploy("deployments", idle_pod("earlier", memory="64Mi"), replicas=1)
    workloads.wait_for(earlier=1)
    prepare_node(cluster.shell, WORKER.name)
    write_values(cluster, STORIES[1].goal)
    cluster.page("Install numaplace").run()
    cluster.page("Check the sizes of your pods").run()
    cluster.page("Label the namespaces").run()
    cluster.page("Drain the node").run()
    cluster.shell("kubectl delete deployment earlier")
    cluster.configure_kubelet(KUBELET | {"reservedSystemCPUs": f"0,{NUMA_NODE.cpus}"})
    wait_until_steering(cluster)
    cluster.page("Check the node").run("doctor")
    cluster.page("Uncordon the node").run()


def test_story_1_network_functions_are_balanced(cluster: GuestCluster, workloads: Workloads) -> None:
    attachment = example("NetworkAttachmentDefinition")
    attachment["spec"]["config"] = attachment["spec"]["config"].replace('"sriov"', '"host-device"')
    cluster.plane.api.create(ATTACHMENTS, attachment)
    workloads.deploy("deployments", example_pod("dpdk", marker=True, host_network=False), replicas=2)
    workloads.expect(LEAST, dpdk=2)
    assert sorted(workloads.homes().values()) == [0, 1]
    for name, pod in workloads.pods().items():
        print(f"network-status of {name}: {json.dumps(network_status(pod))}")


def test_story_3_database_replicas_are_spread(cluster: GuestCluster, workloads: Workloads) -> None:
    workloads.deploy("statefulsets", DATABASE, replicas=2)
    workloads.expect(LEAST, dpdk=2, database=2)
    assert sorted(workloads.homes("database").values()) == [0, 1]
    assert all(limits_of(pod)[MARKER] == "1" for pod in workloads.pods().values())
    workloads.check_inspect()
    print(cluster.inspect())


def test_a_reset_replaces_marked_pods_and_keeps_an_opted_out_pod(
    cluster: GuestCluster, workloads: Workloads
) -> None:
    bare = idle_pod("bare", memory="64Mi")
    bare["metadata"]["labels"] = {"numaplace.io/inject-marker": "false"}
    assert MARKER not in limits_of(cluster.plane.api.create(PODS, bare))
    workloads.expect(LOWEST_ID, dpdk=2, database=2, bare=1)
    before = workloads.pods()

    def fate(name: str) -> str:
        pod = workloads.pods().get(name)
        if pod is None or pod["metadata"]["uid"] != before[name]["metadata"]["uid"]:
            return "recreated"
        if pod["status"]["phase"] == "Failed":
            return pod["status"]["reason"]
        return "restarted" if pod["status"]["containerStatuses"][0]["restartCount"] else ""

    cluster.guest.reset()
    cluster.start_node()
    wait(lambda: all(map(fate, before)), "the kubelet to report each pod", detail=workloads.pods)
    workloads.expect(LEAST, dpdk=2, database=2, bare=1)
    fates = {name: fate(name) for name in before}
    print(f"after the reset: {fates}")
    expected = {"dpdk": "UnexpectedAdmissionError", "database": "recreated", "bare": "restarted"}
    assert fates == {name: expected[name.partition("-")[0]] for name in before}
    assert sorted(workloads.homes("dpdk").values()) == [0, 1]
    workloads.check_inspect()


def test_testpmd_forwards_through_an_upgrade_to_pack(cluster: GuestCluster, workloads: Workloads) -> None:
    def containers() -> list[str]:
        pods = workloads.pods()
        return [pods[name]["status"]["containerStatuses"][0]["containerID"] for name in workloads.homes()]

    def upgrade() -> None:
        cluster.shell("helm upgrade numaplace charts/numaplace --namespace numaplace --values values.yaml")
        cluster.shell("kubectl -n numaplace rollout status ds/numaplace")
        wait_until_steering(cluster)

    before = containers()
    write_values(cluster, "pack")
    with ThreadPoolExecutor() as pool:
        upgrading = pool.submit(upgrade)
        wait(lambda: workloads.check_forwarding() or upgrading.done(), "the upgrade")
        upgrading.result()
    assert containers() == before


def test_the_next_pod_follows_the_new_goal(cluster: GuestCluster, workloads: Workloads) -> None:
    """NUMA node 1 is left fuller, so both ``spread`` and the kubelet alone would choose NUMA node 0."""
    (first,) = (name for name, numa in workloads.homes("dpdk").items() if numa == 0)
    cluster.shell(f"kubectl annotate pod {first} controller.kubernetes.io/pod-deletion-cost=-1")
    cluster.shell("kubectl scale deployment dpdk --replicas=1 && kubectl delete statefulset database")
    workloads.wait_for(dpdk=1, bare=1)
    cluster.shell("kubectl scale deployment dpdk --replicas=2")
    workloads.expect(MOST, dpdk=2, bare=1)
    assert list(workloads.homes("dpdk").values()) == [1, 1]
    workloads.check_inspect()


def test_ordinary_pods_start_after_the_removal(cluster: GuestCluster, workloads: Workloads) -> None:
    """They are the twin of story 3."""
    cluster.shell("kubectl label namespace default numaplace.io/inject-marker-")
    cluster.shell("kubectl delete deployment dpdk")
    workloads.wait_for(bare=1)
    cluster.page("Remove", "README.md").run()
    workloads.deploy("statefulsets", DATABASE, replicas=2)
    workloads.expect(LOWEST_ID, database=2, bare=1)
    assert set(workloads.homes().values()) == {0}


def test_without_a_goal_story_1_uses_numa_node_0(cluster: GuestCluster, workloads: Workloads) -> None:
    cluster.shell("kubectl delete statefulset/database pod/bare")
    write_values(cluster, "")
    cluster.page("Install numaplace").run()
    workloads.wait_for()
    wait_for_vfs(cluster)
    workloads.deploy("deployments", example_pod("twin", marker=False, host_network=False), replicas=2)
    workloads.expect(LOWEST_ID, twin=2)
    assert set(workloads.homes().values()) == {0}
