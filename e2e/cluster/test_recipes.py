"""The manual's smaller recipes, word for word, each on top of the README's installation."""

from __future__ import annotations

import json

import pytest
from cluster.fresh import GPU_OPERATOR, Fresh
from cluster.manual import Section, add_values, wait_until_attached
from cluster.testsite import merged
from harness.hardware import NVIDIA
from harness.pods import Pod
from harness.waiters import until

UPGRADE = "helm upgrade numaplace charts/numaplace --namespace numaplace --values values.yaml"
PODS = "/api/v1/namespaces/default/pods"

pytestmark = pytest.mark.timeout(600)


def install(fresh: Fresh, *more_values: dict[str, object]) -> None:
    fresh.deploy(GPU_OPERATOR)
    readme = Section(fresh, "README.md", "Install")
    readme.run("install -m")
    for values in more_values:
        add_values(fresh, values)
    readme.run()
    wait_until_attached(fresh, GPU_OPERATOR)


def test_on_delete_replaces_a_daemon_only_on_request(fresh: Fresh) -> None:
    node = fresh.site.node
    install(fresh)
    (running,) = fresh.run(node, {NVIDIA: 1})
    daemon = node.daemon_pod()
    page = Section(fresh, "docs/upgrade.md", "Pods that depend on the daemon")
    add_values(fresh, merged(page.yaml[0], {"goal": "spread"}))
    fresh.shell(UPGRADE)

    def is_observed() -> bool:
        daemon_set = fresh.site.api.get("/apis/apps/v1/namespaces/numaplace/daemonsets/numaplace")
        return daemon_set["status"]["observedGeneration"] == daemon_set["metadata"]["generation"]

    until(is_observed, "the controller to see the upgrade")
    assert (len(node.daemon_pods()), node.daemon_pod()) == (1, daemon)
    page.run("delete pod")
    until(node.daemon_pods, "the new daemon's pod")
    fresh.shell(f"kubectl -n numaplace wait --for=condition=Ready pod/{node.daemon_pod()} --timeout=2m")
    page.run()
    fresh.wait_for_devices(NVIDIA)
    findings = f"kubectl numaplace doctor {node.name} -o json || true"
    until(lambda: '"plugin-attached"' in fresh.shell(findings).out, "the daemon to attach")
    (new,) = fresh.run(node, {NVIDIA: 1})
    assert fresh.numa_nodes(new) != fresh.numa_nodes(running)


def test_objects_for_kai_are_written_and_deleted(fresh: Fresh) -> None:
    page = "docs/node-resource-topology.md"
    install(fresh, Section(fresh, page, "KAI").yaml[0], {"nodeResourceTopologyCRD": {"create": True}})

    def objects() -> list[dict]:
        return json.loads(fresh.shell("kubectl get noderesourcetopologies -o json").out)["items"]

    def attributes() -> dict[str, str]:
        return {one["name"]: one["value"] for found in objects() for one in found.get("attributes", ())}

    until(lambda: attributes().get("topologyManagerPolicy") == "best-effort", "the policy", detail=objects)
    Section(fresh, page, "Write the objects").run()
    add_values(fresh, {"config": {"cluster": {"nodeResourceTopology": False}}})
    fresh.shell(f"{UPGRADE} --wait")
    wait_until_attached(fresh, GPU_OPERATOR)
    assert objects()
    Section(fresh, page, "Switch it off").run()
    assert not objects()


def test_the_values_for_exclusive_cpus(fresh: Fresh) -> None:
    install(fresh, *Section(fresh, "docs/nri.md", "Set it up").yaml)
    (pod,) = fresh.run(fresh.site.node, {NVIDIA: 1, "cpu": 2, "memory": "64Mi"})
    assert len(fresh.cpus(pod) - {0, 1}) == 2
    assert len(fresh.numa_nodes(pod)) == 1
    until(lambda: fresh.site.node.event(pod, "NUMAPinned"), "the Event")


def test_a_pool_with_its_own_strategy_and_a_pod_that_waits(fresh: Fresh) -> None:
    node = fresh.site.node
    fresh.shell(f"kubectl label node {node.name} example.com/pool=training")
    install(fresh, *Section(fresh, "docs/install.md", "Configurations per node").yaml)
    first, second = fresh.run(node, {NVIDIA: 2}, {NVIDIA: 2})
    assert fresh.numa_nodes(first) != fresh.numa_nodes(second)

    (label,) = Section(fresh, "docs/waiting.md", "Let a pod wait instead of being split").yaml
    pod = merged(Pod.of("patient", {NVIDIA: 4}).manifest(), label)
    pod["spec"]["nodeSelector"] = {"kubernetes.io/hostname": node.name}
    fresh.site.api.create(PODS, pod)
    until(lambda: "waits for alignment until" in fresh.shell("kubectl describe pod patient").out, "the wait")
    fresh.shell(f"kubectl delete pod {first} --grace-period=1")
    fresh.shell("kubectl wait --for=condition=Ready pod/patient --timeout=2m")
    assert len(fresh.numa_nodes("patient")) == 1
    fresh.shell(f"kubectl label node {node.name} example.com/pool-")
