"""The examples of docs/install.md for installations without a Helm release."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from cluster.anycluster import IMAGE
from cluster.manual import Commands
from cluster.shell import REPOSITORY, Shell
from cluster.testsite import NAMESPACE, NodeSite, Site, merged
from harness.flows import run_one_by_one
from harness.hardware import NVIDIA, VF
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace import __version__

DAEMON_SET = "docs/examples/daemonset.yaml"
WIDGET = "example.com/widget"
PORTS = ("ens1f0", "ens2f0")

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def shell(site: Site, tmp_path: Path) -> Iterator[Shell]:
    """In a checkout, on a cluster without numaplace."""
    for name in ("charts", "docs/examples"):
        shutil.copytree(REPOSITORY / name, tmp_path / name)
    shell = Shell(site, tmp_path)
    remove_numaplace(shell)
    until(lambda: not any(node.allocatable() for node in site.nodes), "the devices to go")
    yield shell
    remove_numaplace(shell)


def remove_numaplace(shell: Shell) -> None:
    if (shell.folder / "numaplace.yaml").exists():
        shell("kubectl delete -f numaplace.yaml --ignore-not-found")
    shell(f"helm uninstall numaplace --namespace {NAMESPACE} --ignore-not-found")
    shell(f"kubectl delete namespace {NAMESPACE} --ignore-not-found")


def run(node: NodeSite, limits: dict[str, int]) -> set[int]:
    """Start a pod, and return the NUMA nodes of its devices."""
    pod = Pod.of(unique("pod"), limits)
    run_one_by_one(node, [pod])
    devices = node.held()[pod.name]["main"].devices
    return {node.hardware.node_of[device] for name in limits for device in devices[name]}


def example(name: str) -> dict[str, object]:
    return yaml.safe_load((REPOSITORY / "docs/examples" / name).read_text())


def wait_for_example_devices(node: NodeSite, more: dict[str, set[str]] | None = None) -> None:
    vfs = {vf for vf, port in node.hardware.port_of.items() if port in PORTS}
    wanted = {VF: vfs, NVIDIA: set(node.hardware.devices[NVIDIA]), **(more or {})}
    until(lambda: node.allocatable() == wanted, f"the devices of {node.name}", detail=node.allocatable)


def test_the_example_daemon_set_serves_and_packs(site: Site, shell: Shell) -> None:
    if site.cluster.values:
        pytest.skip("the example mounts the node's own /sys, which has no cards on kind")
    file = shell.folder / DAEMON_SET
    file.write_text(file.read_text().replace(f"registry.example.com/numaplace:{__version__}", IMAGE))
    assert "Warning" not in shell(f"kubectl apply -f {DAEMON_SET}").err
    shell("kubectl -n numaplace rollout status ds/numaplace")
    for node in site.nodes:
        wait_for_example_devices(node)

    # Of its four NUMA nodes, only the second and the third have one of the example's ports.
    node = site.other
    home = run(node, {VF: 1})
    assert [run(node, {NVIDIA: 1, VF: 1}) for _ in range(2)] == [home, home]

    shell("kubectl -n numaplace rollout restart ds/numaplace")
    shell("kubectl -n numaplace rollout status ds/numaplace")
    until(lambda: len(node.daemon_pods()) == 1, "the previous daemon to be gone")
    wait_for_example_devices(node)
    assert run(node, {NVIDIA: 1, VF: 1}) == home


def test_the_rendered_chart_runs_with_its_gate(site: Site, shell: Shell) -> None:
    values = merged(example("values.yaml"), site.values("most-allocated"))
    (shell.folder / "values.yaml").write_text(yaml.safe_dump(values))
    version = site.api.get("/version")["gitVersion"]
    Commands(shell, "docs/install.md", "As a plain DaemonSet", {"1.37.0": version}).run()
    site.wait_rolled_out()
    shell("kubectl -n numaplace rollout status deployment/numaplace-gate")

    def findings() -> str:
        return shell(f"kubectl numaplace doctor {site.node.name} --verbose || true").out

    until(lambda: "reaches the binding gate" in findings(), "the gate", limit_seconds=180, detail=findings)

    home = run(site.other, {NVIDIA: 1})
    assert [run(site.other, {NVIDIA: 1, VF: 1}) for _ in range(2)] == [home, home]
    for pod in site.api.items("/api/v1/namespaces/default/pods"):
        assert pod["metadata"]["labels"]["numaplace.io/affinity-added"] == "pack"


def test_the_example_configuration_spreads_vfs_and_serves_widgets(site: Site, shell: Shell) -> None:
    """The chart stands in for the systemd unit, and puts both files into /etc/numaplace."""
    files = {"config": example("config.yaml"), "declaredFiles": {"widgets.yaml": example("widgets.yaml")}}
    (shell.folder / "values.yaml").write_text(yaml.safe_dump(site.values("most-allocated") | files))
    shell("kubectl apply -f docs/examples/namespace.yaml")
    shell("helm install numaplace charts/numaplace --namespace numaplace --values values.yaml --wait")
    node = site.other
    wait_for_example_devices(node, {WIDGET: {"widget-0", "widget-1"}})

    assert run(node, {VF: 1}) | run(node, {VF: 1}) == {1, 2}
    run_one_by_one(node, [Pod.of("widgets", {WIDGET: 2})])
    assert sorted(node.given("widgets", "main").envs["WIDGETS"].split(",")) == ["0", "1"]
