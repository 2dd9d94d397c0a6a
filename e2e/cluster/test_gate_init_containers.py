"""Deployments whose init containers tie their pods to a full NUMA node, under the scope ``container``."""

from __future__ import annotations

import json
from collections import Counter

import pytest
from cluster.gated import MARKER, GatedCluster, denial_of
from harness.hardware import VF
from harness.pods import Container, Pod

REPLICAS = 12
DENIALS_OF_EACH = 4
"""With the scheduler's back-off, a pod's fourth denial comes about ten seconds after its first."""
MOST_REJECTED = 5

SMALL = {"memory": "64Mi"}
SHAPES = {
    "one CPU": (SMALL | {"cpu": 1}, SMALL | {"cpu": 4, VF: 1, MARKER: 1}),
    "one CPU that fills the NUMA node": (SMALL | {"cpu": 1}, SMALL | {"cpu": 6, VF: 1, MARKER: 1}),
    "no device": (SMALL | {"cpu": 2}, SMALL | {"cpu": 4, MARKER: 1}),
}


@pytest.fixture(scope="module")
def worker(gated_session: GatedCluster):
    """A node as in KEP-6007's first story, with six NUMA nodes of 32 CPUs."""
    return gated_session.add_worker(6, cpus_each=32)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("shape", SHAPES)
def test_the_replicas_that_do_not_fit_stay_pending_with_a_cause(worker, gated: GatedCluster, shape) -> None:
    init, app = SHAPES[shape]
    rejected_before, denied_before = len(worker.rejections()), gated.metric("denials_total")["reject"]
    spec = Pod("dpdk", (Container(limits=app),), (Container("prepare", init, ends=True),)).manifest()["spec"]
    spec["nodeSelector"] = {"kubernetes.io/hostname": worker.name}
    gated.deploy("dpdk", {}, replicas=REPLICAS, **spec)

    def is_settled() -> bool:
        assert len(worker.rejections()) - rejected_before <= MOST_REJECTED
        pods = [one for one in gated.pods().values() if one["status"]["phase"] != "Failed"]
        waiting = [one for one in pods if one["status"]["phase"] != "Running"]
        denials = gated.metric("denials_total")["reject"] - denied_before
        return (
            len(pods) == REPLICAS
            and all(map(denial_of, waiting))
            and denials >= DENIALS_OF_EACH * len(waiting)
        )

    gated.wait(is_settled, "each replica to run or to be denied", detail=gated.phases)
    homes = Counter(numa for nodes in worker.numa_nodes().values() for numa in nodes)
    denials = [denial_of(one) for one in gated.pods().values() if one["status"]["phase"] == "Pending"]
    print(shape, dict(gated.phases()), f"pods by NUMA node: {dict(homes)}", *denials[:1], sep="\n")
    assert denials
    assert any("init container prepare" in one for one in denials)
    findings = json.loads(gated.plugin("doctor", worker.name, "-o", "json").stdout)["findings"]
    assert {"placed-by-init-container", "pods-denied"} <= {one["code"] for one in findings}
