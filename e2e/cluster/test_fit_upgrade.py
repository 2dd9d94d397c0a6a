"""In an upgrade or a rollback, one release's policies admit pods, and the other's daemons place them."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from cluster.api import Json
from cluster.fit_chart import has_mutating_policies, labelling, labels_of, policies
from cluster.gated import NUMA_NODES, PODS, GatedCluster
from cluster.helm import CHART
from cluster.releases import released_chart, released_source
from harness.daemon import COMMAND
from harness.hardware import NVIDIA, VF
from harness.pods import Pod
from label_amounts import aligned_of

pytestmark = pytest.mark.timeout(900)


@pytest.fixture
def release(gated: GatedCluster, tmp_path: Path) -> Iterator[dict[str, str]]:
    """The environment in which ``numaplace`` is the last release."""
    source = released_source(tmp_path)
    env = {"PYTHONPATH": str(source)}
    where = [sys.executable, "-P", "-c", "import numaplace; print(numaplace.__file__)"]
    assert subprocess.check_output(where, env=env, text=True).startswith(str(source))
    yield env
    for worker in gated.workers:
        worker.daemon.env.pop("PYTHONPATH", None)


@pytest.mark.parametrize("released", ["policies", "daemons"])
def test_pods_go_to_the_node_that_aligns_them(
    gated: GatedCluster, release: dict[str, str], tmp_path: Path, released: str
) -> None:
    """The scheduler prefers n1 for its free CPUs, but only n2 has four VFs on a NUMA node."""
    if not has_mutating_policies(gated):
        pytest.skip("this API server has no MutatingAdmissionPolicy")
    n1, n2 = gated.workers[:2]
    for number in range(NUMA_NODES):
        gated.create(f"vfs-{number}", {VF: 5}, node="n1")
        gated.create(f"cpus-{number}", {"cpu": 8, "memory": "1Gi", VF: 1}, node="n2")
    gated.wait_running(2 * NUMA_NODES)
    for worker in gated.workers:
        worker.daemon.env |= release if released == "daemons" else {}
    chart = released_chart(tmp_path) if released == "policies" else CHART
    # Under the goal pack, n2 could also win for being in use.
    with policies(gated, "spread", chart=chart), labelling(gated):
        gated.wait(lambda: aligned_of(labels_of(gated, n1), VF) == 3, "the labels of n1")
        denials = gated.metric("denials_total")
        pods = [
            Pod.of("vfs", {VF: 4}).manifest(),
            Pod.of("all", {VF: 4, NVIDIA: 1, "cpu": 2, "memory": "64Mi"}).manifest(),
            _with_pasted_affinity(Pod.of("pasted", {VF: 4}).manifest(), release, tmp_path),
        ]
        for count, pod in enumerate(pods, 2 * NUMA_NODES + 1):
            gated.api.create(PODS, pod)
            gated.wait_running(count)
            assert len(n2.numa_nodes()[pod["metadata"]["name"]]) == 1
        assert gated.metric("denials_total") == denials


def _with_pasted_affinity(pod: Json, env: dict[str, str], directory: Path) -> Json:
    file = directory / "pod.json"
    file.write_text(json.dumps(pod))
    printed = subprocess.check_output([COMMAND, "affinity", "-f", file, "--goal=spread"], env=env)
    return pod | {"spec": pod["spec"] | yaml.safe_load(printed)}
