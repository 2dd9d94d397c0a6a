"""Pods are placed with every mix of the last release's and this checkout's policies and daemons."""

from pathlib import Path

import pytest
import yaml
from cluster.fit_chart import admitted, has_mutating_policies, labelling, labels_of, policies, rendered
from cluster.gated import GatedCluster, Worker
from cluster.helm import CHART
from cluster.releases import released_chart, released_source
from harness.hardware import NVIDIA, VF
from harness.pods import Pod, unique

LIMITS = {NVIDIA: 1, VF: 1}

pytestmark = pytest.mark.timeout(900)


def test_the_upgrade_and_the_rollback_place_pods_and_leave_no_label(
    gated: GatedCluster, tmp_path: Path
) -> None:
    if not has_mutating_policies(gated):
        pytest.skip("this API server has no MutatingAdmissionPolicy")
    charts = {True: released_chart(tmp_path), False: CHART}
    paths = {True: str(released_source(tmp_path)), False: ""}

    def place_a_pod() -> None:
        name, before = unique("pod"), len(gated.pods())
        gated.create(name, LIMITS)
        gated.wait_running(before + 1)
        assert "affinity" in gated.pods()[name]["spec"]

    def set_policies(*, released: bool) -> None:
        objects = rendered("pack", chart=charts[released])
        chosen = [one for one in objects if one["metadata"]["name"].endswith(("-fit-labels", "-affinity"))]
        gated.kubectl("apply", "--filename", "-", text=yaml.safe_dump_all(chosen))
        probe = Pod.of("probe", LIMITS).manifest()
        gated.wait(lambda: ("NotIn" in str(admitted(gated, probe))) == released, "the policy to act")
        place_a_pod()

    def set_daemon(worker: Worker, *, released: bool) -> None:
        # A killed daemon leaves its labels to the next one.
        worker.daemon.kill()
        worker.daemon.env["PYTHONPATH"] = paths[released]
        worker.daemon.start()

        def with_values() -> set[bool]:
            return {bool(value) for key, value in labels_of(gated, worker).items() if "nvidia.com" in key}

        gated.wait(lambda: with_values() == {released}, "only its own labels", detail=worker.daemon.tail)
        gated.wait(worker.has_true_topology, "the daemon's devices")
        gated.wait_for_devices()
        gated.wait_for_gate()
        place_a_pod()

    with policies(gated, "pack"), labelling(gated):
        # The checkout is installed, so the rollback comes first.
        for released in (True, False):
            set_policies(released=released)
            for worker in gated.workers:
                set_daemon(worker, released=released)
