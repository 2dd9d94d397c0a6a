"""One value beside plugins that were never touched, and the ways out of both kinds of relay."""

import re

import pytest
from cluster.fresh import GPU_OPERATOR, IMAGE_REPOSITORY, RELAY, SRIOV_OPERATOR, Fresh
from cluster.manual import Section, wait_until_attached
from cluster.pod_stream import ADMITTED, stream_of_pods, wait_for_new_pod
from cluster.testsite import NodeSite
from harness.hardware import NVIDIA, VF
from harness.waiters import until

OPERATORS = (GPU_OPERATOR, SRIOV_OPERATOR)
RELEASE = "numaplace charts/numaplace -n numaplace"
ROLLED_OUT = "kubectl -n numaplace rollout status ds/numaplace"

pytestmark = pytest.mark.timeout(900)


def install(fresh: Fresh, values: str) -> None:
    Section(fresh, "README.md", "Install").run("namespace.yaml")
    fresh.shell(f"helm install {RELEASE} --set image.repository={IMAGE_REPOSITORY},{values}")
    fresh.shell(ROLLED_OUT)


def test_a_goal_packs_gpus_beside_their_nics_and_no_change_of_the_release_fails_a_pod(fresh: Fresh) -> None:
    node = fresh.site.node
    for operator in OPERATORS:
        fresh.deploy(operator)
    plugins = [fresh.plugin_pod(operator, node)["metadata"]["uid"] for operator in OPERATORS]
    install(fresh, "goal=pack")
    wait_until_attached(fresh, *OPERATORS)
    small, large = {NVIDIA: 1, VF: 1}, {NVIDIA: 4, VF: 4}
    first, *others = map(fresh.numa_nodes, fresh.run(node, small, small, large, small))
    assert (len(first), others) == (1, [first, {0, 1} - first, first])
    fresh.shell("kubectl delete pods --all --grace-period=1")

    steps = (
        f"helm upgrade {RELEASE} --reuse-values --set goal=spread",
        "helm rollback numaplace -n numaplace",
        "kubectl -n numaplace delete pod -l app.kubernetes.io/component=default",
    )
    with stream_of_pods(fresh, node) as outcomes:
        for step in steps:
            fresh.shell(step)
            fresh.shell(ROLLED_OUT)
            wait_until_attached(fresh, *OPERATORS)
        until(lambda: any(fresh.fit_labels()), "the fit labels")
        assert "was restarted" in Section(fresh, "README.md", "Remove").run()
        assert not any(fresh.fit_labels())
        until(lambda: not node.daemon_pods(), "the daemon to be gone")
        wait_for_new_pod(outcomes)
    print(f"{len(outcomes)} pods")
    assert set(outcomes) == {ADMITTED}
    fresh.wait_for_devices(NVIDIA, VF)
    after = [fresh.plugin_pod(operator, node) for operator in OPERATORS]
    assert [one["metadata"]["uid"] for one in after] == plugins
    assert [one["status"]["containerStatuses"][0]["restartCount"] for one in after] == [0, 0]


def kill_container(fresh: Fresh, node: NodeSite) -> None:
    """Kill the watchdog, which is PID 1, from outside its container."""
    fresh.large[node.name].runtime.kill(node.daemon_container())


def test_an_older_kubelet_gets_its_devices_back_after_each_kill(fresh: Fresh) -> None:
    node = fresh.site.other
    for operator in OPERATORS:
        fresh.deploy(operator)
    plugins = fresh.plugin_containers(*OPERATORS)
    install(fresh, "goal=pack")
    fresh.shell(f"kubectl label node {node.name} numaplace.io/enabled=true")
    fresh.shell(ROLLED_OUT)
    wait_until_attached(fresh, *OPERATORS, node=node)
    (running,) = fresh.run(node, {NVIDIA: 3, VF: 3})
    container = fresh.container(running)
    assert len(fresh.numa_nodes(running)) == 1

    for kill in (lambda: node.signal_daemon("KILL"), lambda: kill_container(fresh, node)):
        killed = node.daemon_container()
        kill()
        until(lambda killed=killed: node.daemon_container() != killed, "the next container", limit_seconds=90)
        wait_until_attached(fresh, *OPERATORS, node=node)
        fresh.wait_for_devices(NVIDIA, VF)
    assert fresh.plugin_containers(*OPERATORS) == plugins

    # The pod is deleted during the back-off of its container, so no daemon returns.
    until(lambda: "nvidia.com" in str(fresh.fit_labels()[1]), "the fit labels of the node in use")
    kill_container(fresh, node)
    fresh.shell(f"kubectl label node {node.name} numaplace.io/enabled-")
    until(lambda: not node.daemon_pods(), "the daemon to be gone")
    fresh.run(node, {NVIDIA: 1, VF: 1})
    restart = f"kubectl numaplace restart-plugins {node.name} --vendor sriov,nvidia"
    assert restart in fresh.shell("kubectl numaplace doctor --all-nodes").err
    Section(fresh, "README.md", "Remove").run("--for=delete")
    print(said := fresh.shell("kubectl numaplace cleanup").err)
    # With NUMAPLACE_KUBELET, the first node can have an older kubelet too.
    assert restart in said.replace(f" {fresh.site.node.name} ", " ")
    assert fresh.plugin_containers(*OPERATORS) == plugins
    assert fresh.shell(restart).out.count("deleted") == len(OPERATORS)
    for operator in OPERATORS:
        fresh.shell(f"kubectl -n {operator.namespace} rollout status daemonset")
        # This kubelet has kept the devices allocatable, so they do not show that the plugin has registered.
        logs = f"kubectl -n {operator.namespace} logs {fresh.plugin_pod(operator, node)['metadata']['name']}"
        until(lambda logs=logs: "ListAndWatch" in fresh.shell(logs).out, "the kubelet to call the new plugin")
    fresh.wait_for_devices(NVIDIA, VF)
    fresh.run(node, {NVIDIA: 1, VF: 1})
    assert fresh.container(running) == container


def redirect(fresh: Fresh) -> None:
    node, wanted = fresh.site.node, {"path": str(RELAY), "type": "DirectoryOrCreate"}
    notes = fresh.shell(f"helm upgrade {RELEASE} --reuse-values --set goal=pack,relay.vendors={{nvidia}}").out
    fresh.shell(ROLLED_OUT)
    (command,) = re.findall(r"kubectl numaplace restart-plugins NODE.*", notes)

    def redirected() -> bool:
        fresh.shell(command.replace("NODE", node.name))  # The policy takes effect after a few seconds.
        return wanted in fresh.host_paths(GPU_OPERATOR, node)

    until(redirected, "the plugin to be redirected")
    until(
        lambda: any(one["event"] == "connected to a vendor's device plugin" for one in node.daemon_log()),
        "the plugin to register with numaplace",
        every_seconds=1,
    )
    fresh.wait_for_devices(NVIDIA)


def test_a_redirection_is_left_without_a_loss(fresh: Fresh) -> None:
    node = fresh.site.node
    fresh.deploy(GPU_OPERATOR)
    install(fresh, "goal=observe")
    redirect(fresh)
    # A new plugin pod on a node without the label registers with the kubelet.
    fresh.shell(f"kubectl numaplace restart-plugins {fresh.site.other.name} --vendor nvidia")
    assert str(RELAY) not in str(fresh.host_paths(GPU_OPERATOR, fresh.site.other))

    fresh.shell("helm rollback numaplace -n numaplace")
    fresh.shell(ROLLED_OUT)
    until(lambda: NVIDIA not in node.allocatable(), "the old daemon to be gone")
    said = fresh.shell("kubectl numaplace doctor --all-nodes -o json", fails=1)
    assert "plugin-stranded" in said.out
    assert "kubectl numaplace restart-plugins" in said.out
    fresh.shell("kubectl numaplace restart-plugins")
    fresh.wait_for_devices(NVIDIA)

    redirect(fresh)
    Section(fresh, "README.md", "Remove").run()
    until(lambda: not node.daemon_pods(), "the daemon to be gone")
    fresh.wait_for_devices(NVIDIA)
    fresh.run(node, {NVIDIA: 1})
