"""``simulate`` and ``explain`` show KEP-6007's scores for the pods that numaplace steers."""

import io
import json
import re

import pytest
from effort import combinations_of
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.core.model.names import MARKER
from telco_scenarios import ALIGNING, STATIC_MEMORY, VF, scenario

POLICIES = ["single-numa-node", "restricted", "best-effort"]
ONE_VF = {"name": "main", VF: 1, MARKER: 1}
OWN_DEVICES = {"strategy": "least-allocated"}


def with_vfs_in_use(used, containers, *, placement=None, **kubelet):
    """One pod arrives. Each NUMA node has 4 VFs, of which ``used`` are allocated."""
    return scenario(
        [containers],
        placement=placement or {"goal": "spread"},
        kubelet=ALIGNING | kubelet,
        pages=[16] * len(used),
        allocated=[{"numa": numa, VF: count} for numa, count in enumerate(used) if count],
    )


@pytest.fixture
def run(tmp_path):
    def output(command, document, *options):
        file, out = tmp_path / "scenario.json", io.StringIO()
        file.write_text(json.dumps(document))
        assert main([command, str(file), *options], Console(out=out, err=io.StringIO(), env={})) == 0
        return out.getvalue()

    return output


def reasons(text):
    return [" ".join(one.split()) for one in re.findall(r"reason: (.*(?:\n {12}\S.*)*)", text)]


def rows(text):
    """Return the score and the outcome of each row in ``explain``'s table, by NUMA nodes."""
    cells = (re.split(r" {2,}", line) for line in text.splitlines() if re.match(r"\d[\d,-]* {2}", line))
    return {row[0]: (row[-2], row[-1]) for row in cells}


@pytest.mark.parametrize(("policy", "scope"), combinations_of(POLICIES, ["container", "pod"]))
@pytest.mark.parametrize(
    ("used", "goal", "reason"),
    [
        (
            (3, 1),
            "spread",
            "steered: NUMA 1 instead of NUMA 0 (spread: NUMA 1 scores 25, NUMA 0 scores 75)",
        ),
        (
            (1, 2, 3),
            "pack",
            "steered: NUMA 2 instead of NUMA 0 (pack: NUMA 2 scores 75, NUMA 0 scores 25)",
        ),
        (
            (4, 2, 0),
            "spread",
            "steered: NUMA 2 instead of NUMA 1 (spread: NUMA 2 scores 1, NUMA 1 scores 50)",
        ),
        ((1, 3, 2), "spread", "no steering needed (spread: NUMA 0 scores 25, NUMA 2 scores 50)"),
        ((2, 2), "pack", "no steering needed (pack: NUMA 0 ties with NUMA 1 at the score 50)"),
        ((4, 1), "pack", "no steering needed (only NUMA 1 can align the request)"),
    ],
)
def test_the_reason_has_the_scores_before_the_placement(run, used, goal, reason, policy, scope):
    kubelet = {"topologyManagerPolicy": policy, "topologyManagerScope": scope}
    document = with_vfs_in_use(used, [ONE_VF], placement={"goal": goal}, **kubelet)
    assert reasons(run("simulate", document)) == [reason]


@pytest.mark.parametrize("placement", [OWN_DEVICES, {"goal": "spread", "attached": []}], ids=str)
def test_withheld_devices_are_scored_with_their_true_topology(run, placement):
    document = with_vfs_in_use((3, 1), [{"name": "main", VF: 1}], placement=placement)
    text = run("explain", document)
    assert rows(text) == {"0": ("75", "loses: score"), "1": ("25", "chosen")}
    assert f"withholds NUMA 0 from the hints of {VF}; the kubelet takes NUMA 1." in text
    assert reasons(text) == ["steered: NUMA 1 instead of NUMA 0 (spread: NUMA 1 scores 25, NUMA 0 scores 75)"]


@pytest.mark.parametrize(("policy", "scope"), combinations_of(POLICIES, ["container", "pod"]))
@pytest.mark.parametrize("weights", ["", f"{VF}=10", "cpu=0,memory=0"])
def test_explain_shows_the_decision_of_a_kubelet_with_the_kep(run, policy, scope, weights):
    containers = [ONE_VF | {"name": name, "cpu": 2, "memory": "8Gi"} for name in "ab"]
    kubelet = {"topologyManagerPolicy": policy, "topologyManagerScope": scope, **STATIC_MEMORY}
    steered, by_kep = (
        with_vfs_in_use(
            (2, 1, 0), containers, placement={"goal": "spread", "weights": weights, **more}, **kubelet
        )
        for more in ({}, {"enforcement": "kubelet"})
    )

    def decisions(document):
        parts = run("explain", document).split("\n\n")[1:]
        return [re.sub(r"\n(Steering|No steering).*", "", part) for part in parts if "decided by" in part]

    assert len(decisions(steered)) == (1 if scope == "pod" else 2)
    assert decisions(steered) == decisions(by_kep)
    found, expected = (json.loads(run("explain", one, "-ojson"))["decisions"] for one in (steered, by_kep))
    assert found[0]["affinity"] == [2]
    for ours, theirs in zip(found, expected, strict=True):
        assert ours["byStrategy"].items() <= theirs.items()
        assert theirs["byStrategy"] is None


@pytest.mark.parametrize("policy", POLICIES)
def test_explain_leaves_out_the_sets_that_cannot_win(run, policy):
    document = with_vfs_in_use((3, 1, 4), [ONE_VF], topologyManagerPolicy=policy)
    assert rows(run("explain", document)) == {
        "0": ("75", "loses: score"),
        "1": ("25", "chosen"),
        "2": ("-", f"impossible: {VF}"),
    }
    (decision,) = json.loads(run("explain", document, "-ojson"))["decisions"]
    assert len(decision["masks"]) == 7


def test_a_set_without_a_requested_resource_has_no_score(run):
    containers = [ONE_VF | {"cpu": 2, "memory": "1Gi"}]
    document = with_vfs_in_use((4, 2, 1), containers, topologyManagerPolicy="restricted")
    assert rows(run("explain", document))["0"] == ("-", f"impossible: {VF}")


@pytest.mark.parametrize("amounts", [{VF: 4}, {VF: 1, "cpu": "40500m"}], ids=["no NUMA node", "no node"])
def test_steering_is_not_blamed_for_a_pod_that_fits_nowhere(run, amounts):
    document = with_vfs_in_use((3, 1), [{"name": "main", **amounts}], placement=OWN_DEVICES)
    text = " ".join(run("explain", document).split())
    assert "Pod p0: rejected" in text
    assert "the kubelet rejects" not in text


def test_explain_shows_the_wide_candidates_of_a_wide_request(run):
    containers, placement = [{"name": "main", VF: 5}], {"goal": "spread", "attached": []}
    document = with_vfs_in_use((2, 1, 0), containers, placement=placement, topologyManagerPolicy="restricted")
    found = rows(run("explain", document))
    assert [found[one] for one in ("0-1", "0,2", "1-2")] == [
        ("37", "loses: score"),
        ("25", "loses: score"),
        ("12", "chosen"),
    ]
    assert "0-2" not in found


@pytest.mark.parametrize(
    ("used", "weights", "verdict"),
    [
        ((3, 1, 2), "", "NUMA 1, decided by: score (spread); without scores it would be NUMA 0."),
        ((3, 1, 1), "", "NUMA 1, decided by: score (spread), then the lowest ids; without"),
        ((1, 1, 1), "", "NUMA 0, decided by: equal scores, then the lowest ids.\nNo steering needed"),
        ((3, 1, 1), f"{VF}=0", "NUMA 0, decided by: the lowest ids.\nNo steering needed"),
    ],
)
def test_the_verdict_credits_the_ids_only_with_a_tie(run, used, weights, verdict):
    document = with_vfs_in_use(used, [ONE_VF], placement={"goal": "spread", "weights": weights})
    assert verdict in run("explain", document)


MISSED = "; spread prefers NUMA 1 (NUMA 1 scores 25, NUMA 0 scores 75)"


@pytest.mark.parametrize(
    ("placement", "kubelet", "why"),
    [
        (
            None,
            {"topologyManagerScope": "pod"},
            f"the pod requests neither devices of numaplace nor {MARKER}",
        ),
        (None, {}, f"the container requests neither devices of numaplace nor {MARKER}"),
    ],
)
def test_a_pod_that_misses_the_strategy_gets_the_cause_and_the_scores(run, placement, kubelet, why):
    text = run("explain", with_vfs_in_use((3, 1), [{"name": "main", VF: 1}], placement=placement, **kubelet))
    assert reasons(text) == [f"not steered: {why}{MISSED}", "lowest-id"]
    assert rows(text) == {"0": ("75", "loses: score, but is taken"), "1": ("25", "best, but not taken")}
    assert f"Not steered, so the kubelet takes NUMA 0: {why}." in " ".join(text.split())


def test_each_container_has_its_own_reason(run):
    """The marked container needs no steering, which says nothing about the others."""
    pod = {
        "initContainers": [{"name": "init", "cpu": "100m", "memory": "1Gi"}],
        "containers": [
            {"name": "marked", "cpu": 8, "memory": "1Gi", MARKER: 1},
            {"name": "unmarked", "cpu": 2, "memory": "1Gi"},
        ],
    }
    placement = {"goal": "spread"}
    held = [{"numa": 0, "memory": "8Gi"}, {"numa": 1, "cpu": 4}]
    document = scenario([pod], placement=placement, kubelet=ALIGNING | STATIC_MEMORY, allocated=held)
    found = [re.split("[;(]", one)[0].strip() for one in reasons(run("simulate", document)) if "steer" in one]
    assert found == [
        "not steered: the kubelet places this init container by itself",
        "no steering needed",
        f"not steered: the container requests neither devices of numaplace nor {MARKER}",
    ]


def test_a_pods_own_strategy_is_named(run):
    pod = {"containers": [ONE_VF], "annotations": {"numaplace.io/strategy": "most-allocated"}}
    document = with_vfs_in_use((1, 3), pod, placement={"goal": "spread", "podOverrides": ["strategy"]})
    assert reasons(run("simulate", document)) == [
        "steered: NUMA 1 instead of NUMA 0 (pack: NUMA 1 scores 75, NUMA 0 scores 25)"
    ]


def test_the_table_of_the_node_says_that_it_is_the_state_afterwards(run):
    text = run("simulate", with_vfs_in_use((3, 1), [ONE_VF]))
    assert re.search(
        rf"\nThe node after the last step.*\nRESOURCE(.*\n)+{VF} +0 +4 +3 +1 +75\n +1 +4 +2 +2 +50", text
    )
