"""The note about pods whose containers the goal puts on different NUMA nodes."""

import pytest
from telco_scenarios import ALIGNING, container, homes, printed, result, scenario

SPREAD = {"goal": "spread"}
TWO = [container("l1", 4, 1), container("mac", 2)]
SIDECAR = {"initContainers": [container("proxy", 4, 2) | {"restartPolicy": "Always"}], "containers": TWO[:1]}
MODES = [(), ("--runs=2",), ("--compare", "--runs=1")]


def naming(key, notes):
    return [note for note in notes if key in note]


@pytest.mark.parametrize("options", MODES)
@pytest.mark.parametrize("policy", ["single-numa-node", "restricted", "best-effort"])
def test_the_note_is_printed_and_in_the_document(tmp_path, policy, options):
    played = scenario([TWO, SIDECAR], placement=SPREAD, kubelet=ALIGNING | {"topologyManagerPolicy": policy})
    [note] = naming("topologyManagerScope", result(tmp_path, played, *options)["notes"])
    assert "2 pods on different NUMA nodes, against 0 without numaplace" in note
    assert "drain the node, and then set" in note
    assert ("each pod fits one NUMA node" in note) == (policy == "single-numa-node")
    assert f"note: {note}" in printed(tmp_path, played, *options)[1].splitlines()


@pytest.mark.parametrize("options", MODES)
@pytest.mark.parametrize(
    "played",
    [
        scenario([TWO] * 2, placement=SPREAD, kubelet=ALIGNING | {"topologyManagerScope": "pod"}),
        scenario([TWO] * 2, placement={"goal": "pack"}),
        scenario([TWO[:1]] * 4, placement=SPREAD),
        scenario([[container("a", 12, 1), container("b", 12)]], placement=SPREAD),
        scenario([[TWO[0], {"name": "log", "cpu": "100m", "memory": "64Mi"}]] * 2, placement=SPREAD),
        scenario(
            [{"initContainers": [container("init", 0, 1, marked=False)], "containers": TWO[1:]}] * 2,
            placement=SPREAD,
        ),
    ],
    ids=["scope pod", "pack", "one container", "too large", "unaligned container", "init container"],
)
def test_no_note_unless_the_goal_separates_more_pods(tmp_path, played, options):
    assert not naming("topologyManagerScope", result(tmp_path, played, *options)["notes"])


def test_the_advised_scope_keeps_the_pods_together_and_spreads_them(tmp_path):
    assert homes(result(tmp_path, scenario([TWO], placement=SPREAD))) == [[0, 1]]
    advised = scenario([TWO] * 2, placement=SPREAD, kubelet=ALIGNING | {"topologyManagerScope": "pod"})
    assert homes(result(tmp_path, advised)) == [[0, 0], [1, 1]]


@pytest.mark.parametrize("options", MODES)
def test_nri_has_a_scope_of_its_own(tmp_path, options):
    pod, nri = [container(name, 2, marked=False) for name in "ab"], SPREAD | {"nri": {"mode": "exclusive"}}
    notes = result(tmp_path, scenario([pod], placement=nri | {"scope": "container"}, kubelet={}), *options)[
        "notes"
    ]
    assert naming("set placement.scope: pod", notes)
    assert not naming("topologyManagerScope", notes)
    advised = scenario([pod], placement=nri, kubelet={})
    assert not naming("placement.scope", result(tmp_path, advised, *options)["notes"])
    assert homes(result(tmp_path, advised)) == [[0, 0]]


def test_under_the_policy_none_the_baseline_is_random_and_the_scope_needs_a_policy(tmp_path):
    pod = [container(name, 0, 1, marked=False) for name in "ab"]
    notes = result(tmp_path, scenario([pod] * 4, placement=SPREAD, kubelet={}))["notes"]
    [note] = naming("topologyManagerScope", notes)
    assert "of 4 pods" in note
    assert "against 0 " not in note
    assert "aligning topologyManagerPolicy" in note
