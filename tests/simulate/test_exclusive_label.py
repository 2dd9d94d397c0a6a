"""``simulate`` and ``explain`` follow the label for exclusive CPUs under NRI, and only there."""

import io
import json

import pytest
from numaplace.adapters.host.host import parse_cpulist
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.core.model.exclusive_label import EXCLUSIVE_LABEL
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.simulator.run import simulate
from telco_scenarios import ALIGNING, VF, result, scenario

DATABASE, SIDECAR = {"name": "main", "cpu": 4, "memory": "8Gi"}, {"name": "side"}
NRI = {"placement": {"goal": "pack", "enforcement": "nri"}, "kubelet": {}}
STATIC = {"placement": {"enforcement": "off"}, "kubelet": ALIGNING}


def labelled(value, *containers):
    labels = {} if value is None else {EXCLUSIVE_LABEL: value}
    return {"metadata": {"labels": labels}, "containers": list(containers)}


def cpus_of(found):
    return [
        [len(parse_cpulist(one.get("cpus") or "")) for one in step["containers"]] for step in found["steps"]
    ]


def run(tmp_path, *documents, command=("simulate",)):
    file, out, err = tmp_path / "s.yaml", io.StringIO(), io.StringIO()
    file.write_text("\n---\n".join(map(json.dumps, documents)))
    main([command[0], str(file), *command[1:]], Console(out=out, err=err, env={}))
    return " ".join((out.getvalue() + err.getvalue()).split())


@pytest.mark.parametrize(
    ("node", "cpus", "unpinned"), [(NRI, [[4, 0], [0], [0, 0]], 1), (STATIC, [[0, 0], [4], [0, 0]], 2)]
)
def test_only_nri_follows_the_label(tmp_path, node, cpus, unpinned):
    pods = [
        labelled("true", DATABASE, SIDECAR),
        labelled("false", DATABASE),
        labelled(None, DATABASE, SIDECAR),
    ]
    found = result(tmp_path, scenario(pods, **node))
    assert cpus_of(found) == cpus
    assert (
        simulate(parse_scenario(json.dumps(scenario(pods, **node)), source="s")).measures.unpinned == unpinned
    )
    note = f"the label {EXCLUSIVE_LABEL} of p0, p1 counts only under placement.enforcement: nri"
    assert (note in found["notes"]) == (node is STATIC)


@pytest.mark.parametrize(
    ("node", "pod", "text"),
    [
        (
            NRI,
            labelled("true", DATABASE, SIDECAR),
            f"container side: the label {EXCLUSIVE_LABEL} needs a request",
        ),
        (
            NRI,
            labelled("false", DATABASE),
            f'container main: the pod has the label {EXCLUSIVE_LABEL}: "false"',
        ),
        (NRI, labelled(None, DATABASE, SIDECAR), f'the label {EXCLUSIVE_LABEL}: "true" would pin main'),
        (STATIC, labelled("true", DATABASE, SIDECAR), "counts only under nri.mode: exclusive"),
    ],
)
def test_explain_says_what_the_label_does(tmp_path, node, pod, text):
    assert text in run(tmp_path, scenario([pod], **node), command=("explain", "--pod", "p0"))


def test_a_strict_policy_rejects_a_labelled_pod_for_its_cpus_and_explain_resizes_only_those(tmp_path):
    amounts = {"cpu": 12, VF: 1}
    large = {"name": "main", "requests": amounts | {"memory": "1Gi"}, "limits": amounts | {"memory": "8Gi"}}
    filler = [DATABASE | {"cpu": 8}]
    placement = {"goal": "spread", "enforcement": "nri", "policy": "single-numa-node"}
    document = scenario([filler, filler, labelled("true", large, SIDECAR)], placement=placement, kubelet={})
    assert [step["admitted"] for step in result(tmp_path, document)["steps"]] == [True, True, False]
    cause = json.loads(run(tmp_path, document, command=("explain", "--pod", "p2", "-ojson")))["cause"]
    assert cause["resize"] == [{"container": "main", "resource": "cpu", "from": 12, "to": 7}]


@pytest.mark.parametrize(
    ("outer", "inner", "note"),
    [
        ("true", None, "it counts only in metadata.labels of the pod template"),
        (None, "ture", 'it must be "true"'),
    ],
)
def test_a_label_that_a_cluster_would_ignore_is_named(tmp_path, outer, inner, note):
    spec = {"containers": [{"name": "main"}]}
    metadata = {"name": "db", **labelled(outer)["metadata"]}
    template = {"metadata": labelled(inner)["metadata"], "spec": spec}
    workload = {"kind": "StatefulSet", "metadata": metadata, "spec": {"template": template}}
    assert f"ignoring the label {EXCLUSIVE_LABEL}: {note}" in run(tmp_path, scenario([], **NRI), workload)


@pytest.mark.parametrize(
    ("kind", "value", "unpinned", "is_named"),
    [
        ("StatefulSet", None, [2, 2, 2, 2], True),
        ("StatefulSet", "true", [2, 2, 2, 0], False),
        ("StatefulSet", "false", [0, 0, 0, 0], False),
        ("Deployment", None, [0, 0, 0, 0], False),
    ],
)
def test_a_comparison_counts_a_database_that_its_sidecar_keeps_unpinned(
    tmp_path, kind, value, unpinned, is_named
):
    main = {"name": "main", "resources": {"limits": {"cpu": 4, "memory": "8Gi"}}}
    template = {"metadata": labelled(value)["metadata"], "spec": {"containers": [main, SIDECAR]}}
    workload = {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "db"}}
    document = scenario(
        [], **NRI, steps=[{"create": workload | {"spec": {"replicas": 2, "template": template}}}]
    )
    text = run(tmp_path, document, command=("simulate", "--compare"))
    settings = result(tmp_path, document, "--compare")["settings"]
    assert [one["measures"]["unpinnedContainers"] for one in (*settings[:3], settings[-1])] == unpinned
    assert ("nri, pack 100 % 100 %" if value == "true" else "nri, pack 100 % - ") in text
    assert ("without numaplace 100 % 0 %" in text) is (value == "true")
    note = "not pinning db-0, db-1: the pod shares the CPUs of main, as container side has no limit"
    assert (note in text) is (note in run(tmp_path, document)) is is_named
