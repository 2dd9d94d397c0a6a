"""What doctor says about turns and the marker."""

from dataclasses import replace

import pytest
from numaplace.api.steering import GateUse, Steering, UnsteeredPods
from numaplace.core.model.names import MARKER
from numaplace.core.model.pod import Container, Pod
from numaplace.doctor.checks.turns import turns
from numaplace.doctor.facts import DaemonFact
from numaplace.doctor.findings import Level

HTTP = {"address": "127.0.0.1:1"}


def warnings(facts):
    return {finding.code: finding.detail for finding in turns(facts) if finding.level is Level.WARNING}


async def test_a_gate_or_a_marker_that_cannot_act_is_reported(patient):
    assert not list(turns(await patient.facts()))
    assert "marker-without-gate" in warnings(await patient.facts(gate={"marker": True}))
    facts = await patient.facts(gate={"serviceAccount": "gate"}, cluster={"enabled": False})
    assert "turns-unavailable" in warnings(facts)


@pytest.mark.parametrize(
    ("policy", "nri", "named"),
    [("none", "off", "a/db, a/dpdk"), ("none", "exclusive", None), ("single-numa-node", "off", None)],
)
async def test_pods_with_the_marker_on_a_node_without_a_policy_are_named(patient, policy, nri, named):
    limits = {
        "db": {MARKER: 1},
        "dpdk": {MARKER: 1, "intel.com/vf": 1, "hugepages-1Gi": 1 << 30},
        "training": {MARKER: 1, "nvidia.com/gpu": 1},
        "web": {},
    }
    specs = tuple(Pod(name, "a", name, (Container("main", one, one),)) for name, one in limits.items())
    patient.kubelet_file(topologyManagerPolicy=policy)
    facts = await patient.facts(gate={"serviceAccount": "gate", "marker": True}, nri={"mode": nri})
    assert warnings(replace(facts, specs=specs)).get("marker-steers-nothing") == named


@pytest.mark.parametrize("has_labels", [False, True])
async def test_the_advice_for_denied_pods_leads_to_the_cause(patient, has_labels):
    cluster = {"enabled": True, "fitLabels": has_labels}
    facts = await patient.facts(gate={"serviceAccount": "gate"}, cluster=cluster, http=HTTP)
    steering = Steering("auto", gate=GateUse(denied_pods=("team/wide", "other/wider")))
    findings = turns(replace(facts, daemon=DaemonFact("", steering=steering)))
    (text,) = (one.advice for one in findings if one.code == "pods-denied")
    assert "  kubectl numaplace explain -n team wide" in text.splitlines()
    assert ("set cluster.fitLabels" in text) is not has_labels


async def test_the_daemon_s_counts_are_judged(patient):
    facts = await patient.facts(gate={"serviceAccount": "gate"}, cluster={"enabled": True}, http=HTTP)

    def said(**counts):
        steering = Steering("auto", gate=GateUse(**counts))
        return warnings(replace(facts, daemon=DaemonFact("", steering=steering)))

    assert said(requests=9, forbidden=1, unannounced=2, overdue=2) == {}
    assert said(forbidden=4) == {}, "two gate pods probe twice before the API server shows them as running"
    assert "turns-forbidden" in said(forbidden=5, forbidden_clients={"10.0.0.1": 3, "10.0.0.2": 2})
    assert said(forbidden=5) == {}, "the callers have fallen silent"
    assert said(requests=1, forbidden=5) == {}
    assert said(requests=9, forbidden=8, forbidden_clients={"10.0.0.1": 4, "10.0.0.2": 4}) == {}
    one_replica = said(requests=9, forbidden=6, forbidden_clients={"10.0.0.1": 1, "10.0.0.2": 5})
    assert one_replica["turns-forbidden"].endswith(", lately from 10.0.0.2")
    assert "unannounced-pods" in said(unannounced=3)
    assert "turns-overdue" in said(requests=3, overdue=3)
    assert said(denied_pods=("team/wide",)) == {"pods-denied": "team/wide"}
    assert said(ignored_waits=("team/a (why)",)) == {"wait-ignored": "team/a (why)"}
    unmarked = UnsteeredPods("nothing-steerable", pods=("team/a", "team/b"))
    assert said(unsteered=(unmarked,)) == {"pods-without-marker": "team/a, team/b"}
    assert said(marked_init_containers=("team/early",)) == {"marker-in-init-container": "team/early"}
    steering = Steering("auto", gate=GateUse(contradiction="pod team/wide runs"))
    found = turns(replace(facts, daemon=DaemonFact("", steering=steering)))
    problems = {finding.code: finding.detail for finding in found if finding.level is Level.PROBLEM}
    assert problems == {"model-contradicted": "pod team/wide runs"}
