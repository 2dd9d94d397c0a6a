"""A scenario's pods without the marker get a note whose advice works, and a labelled Namespace marks them."""

import io
import json

import pytest
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.core.model.marker import SPARED
from numaplace.core.model.names import MARKER
from numaplace.simulate.scenario.manifests import parse_manifests
from numaplace.simulate.scenario.marker import marked
from opt_out_values import OPT_OUT_VALUES
from pod_volumes import DATA, MARKED
from telco_scenarios import ALIGNING, STATIC_MEMORY, VF, scenario

LABEL = "numaplace.io/inject-marker"
ONLY_AS_LABEL = "it opts out only in metadata.labels of the pod"
CPUS, FRACTION = {"cpu": 4, "memory": "4Gi"}, {"cpu": "3500m", "memory": "4Gi"}
SPREAD, UNSTEERED = [[0], [1]], [[0], [0]]


def namespace(name="default", value="true"):
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": {LABEL: value}}}


def workloads(limits, *, kind="Deployment", where="default", labels=None, **spec):
    """Two objects with one pod each."""
    pod = {"containers": [{"name": "main", "resources": {"limits": limits}}], **spec}
    template = {"metadata": {"labels": labels or {}}, "spec": pod}
    return [
        {"kind": kind, "metadata": {"name": name, "namespace": where}, "spec": {"template": template}}
        for name in "ab"
    ]


@pytest.fixture
def run(tmp_path):
    def result(*objects, options=("simulate",), placement=None, kubelet=STATIC_MEMORY, **more):
        first = scenario([], placement=placement or {"goal": "spread"}, kubelet=ALIGNING | kubelet) | more
        file, out, err = tmp_path / "s.yaml", io.StringIO(), io.StringIO()
        file.write_text("\n---\n".join(map(json.dumps, (first, *objects))))
        assert main([*options, str(file), "-ojson"], Console(out=out, err=err, env={})) == 0, err.getvalue()
        document = json.loads(out.getvalue())
        assert all(note in err.getvalue() for note in document["notes"])
        return document

    return result


def homes(found):
    return [step["containers"][0]["affinity"] for step in found["steps"]]


@pytest.mark.parametrize("scope", ["container", "pod"])
@pytest.mark.parametrize(
    ("limits", "label_helps"),
    [(CPUS, True), (FRACTION, False), (FRACTION | {"hugepages-1Gi": "1Gi"}, True), ({VF: 1}, True)],
    ids=["whole CPUs", "memory alone", "hugepages", "a device"],
)
def test_each_remedy_of_the_note_works(run, limits, label_helps, scope):
    kubelet = STATIC_MEMORY | {"topologyManagerScope": scope}
    found = run(*workloads(limits), kubelet=kubelet)
    (note,) = found["notes"]
    assert homes(found) == UNSTEERED
    assert note.startswith("not steering a-0, b-0: ")
    assert f"add {MARKER}: 1" in note
    assert (f"Namespace default with the label {LABEL}" in note) is label_helps
    assert ("placement.attached: []" in note) is (VF in limits)

    by_hand = run(*workloads(limits | {MARKER: 1}), kubelet=kubelet)
    assert (homes(by_hand), by_hand["notes"]) == (SPREAD, [])
    labelled = run(namespace(), *workloads(limits), kubelet=kubelet)
    assert (homes(labelled), labelled["notes"]) == ((SPREAD, []) if label_helps else (UNSTEERED, [note]))


@pytest.mark.parametrize("options", [("explain",), ("simulate", "--runs", "1")])
def test_other_forms_have_the_same_note(run, options):
    assert run(*workloads(CPUS), options=options)["notes"] == run(*workloads(CPUS))["notes"]


@pytest.mark.parametrize(("limits", "notes"), [(CPUS, 0), (FRACTION, 1)])
def test_a_comparison_names_only_the_pods_that_it_does_not_mark(run, limits, notes):
    assert len(run(*workloads(limits), options=("simulate", "--compare", "--runs", "1"))["notes"]) == notes


@pytest.mark.parametrize("named", [{}, {"enforcement": "steering"}, {"enforcement": "gate"}], ids=str)
def test_a_strategy_steers_through_the_gate_under_both_names(run, named):
    found = run(namespace(), *workloads(CPUS), placement={"strategy": "least-allocated", **named})
    assert found == run(namespace(), *workloads(CPUS), placement={"goal": "spread"})
    assert homes(found) != UNSTEERED


@pytest.mark.parametrize(
    "objects",
    [
        workloads(CPUS, labels={LABEL: "false"}),
        workloads(FRACTION, labels={LABEL: "false"}),
        workloads(CPUS | {MARKER: 0}),
        workloads(CPUS, kind="DaemonSet"),
        workloads(CPUS, nodeName="worker-1"),
        workloads({"cpu": "100m", "memory": "512Mi"}),
    ],
    ids=["label", "label and memory alone", "limit 0", "DaemonSet", "nodeName", "little memory"],
)
@pytest.mark.parametrize("labelled", [[], [namespace()]], ids=["unlabelled", "labelled"])
def test_some_pods_get_neither_marker_nor_note(run, objects, labelled):
    found = run(*labelled, *objects)
    assert (homes(found), found["notes"]) == (UNSTEERED, [])


def test_no_note_where_a_marker_would_change_nothing(run):
    assert run(*workloads(FRACTION), kubelet={})["notes"] == []
    assert run(*workloads(CPUS, where="kube-system"))["notes"] == []
    assert run(*workloads(CPUS), placement={"goal": "spread", "enforcement": "kubelet"})["notes"] == []


def test_the_label_holds_for_its_namespace_wherever_the_object_stands(run):
    pods = workloads(CPUS, where="db")
    assert homes(run(*pods, namespace("db"))) == SPREAD
    assert homes(run({"kind": "List", "items": [namespace("db"), *pods]})) == SPREAD
    assert homes(run(*pods, steps=[{"create": namespace("db")}])) == SPREAD
    other = run(namespace("web"), *pods)
    assert homes(other) == UNSTEERED
    assert "add the Namespace db" in other["notes"][0]


def test_a_stored_pod_is_marked_although_it_was_bound(run):
    spec = workloads(CPUS, nodeName="worker-1")[0]["spec"]["template"]["spec"]
    pods = [{"kind": "Pod", "metadata": {"name": name, "uid": name}, "spec": spec} for name in "ab"]
    assert homes(run(namespace(), *pods)) == SPREAD
    for pod in pods:
        pod["metadata"]["ownerReferences"] = [{"kind": "DaemonSet", "name": "agent"}]
    assert homes(run(namespace(), *pods)) == UNSTEERED


@pytest.mark.parametrize("value", ["True", "yes", "false"])
def test_another_value_of_the_label_is_named(run, value):
    found = run(namespace(value=value), *workloads(CPUS))
    assert homes(found) == UNSTEERED
    assert f'Namespace default adds no marker: {LABEL} is "{value}", not "true"' in found["notes"][0]


def test_a_manifest_for_live_nodes_names_the_label():
    text = "\n---\n".join(map(json.dumps, (namespace(), *workloads(CPUS))))
    (note,) = parse_manifests(text, source="m.yaml").notes
    assert note.startswith(f"m.yaml:1: ignoring the label {LABEL} of Namespace default: ")


def test_the_pod_s_label_leaves_a_marker_in_its_own_limits(run):
    assert homes(run(*workloads(CPUS | {MARKER: 1}, labels={LABEL: "false"}))) == SPREAD


@pytest.mark.parametrize(("value", "declines"), OPT_OUT_VALUES.items())
def test_the_values_that_opt_a_pod_out(run, value, declines):
    found = run(namespace(), *workloads(CPUS, labels={LABEL: value}))
    assert (homes(found), found["notes"]) == (UNSTEERED if declines else SPREAD, [])


@pytest.mark.parametrize("section", ["labels", "annotations"])
@pytest.mark.parametrize("place", ["object", "jobTemplate", "template"])
def test_a_misplaced_opt_out_gets_a_note(run, place, section):
    pod = {"containers": [{"name": "main", "resources": {"limits": CPUS}}]}
    metadata = {"object": {"name": "a"}, "jobTemplate": {}, "template": {}}
    metadata[place][section] = {LABEL: "False"}
    job = {
        "metadata": metadata["jobTemplate"],
        "spec": {"template": {"metadata": metadata["template"], "spec": pod}},
    }
    cron_job = {"kind": "CronJob", "metadata": metadata["object"], "spec": {"jobTemplate": job}}
    notes = [note.partition(": ")[2] for note in run(namespace(), cron_job)["notes"]]
    note = f"CronJob a: ignoring the {section[:-1]} {LABEL}: {ONLY_AS_LABEL} template"
    assert notes == ([] if (place, section) == ("template", "labels") else [note])
    # Helm charts often give the same labels to the object and its template.
    metadata["template"]["labels"] = {LABEL: "false"}
    assert run(namespace(), cron_job)["notes"] == []


def test_the_short_form_has_the_note_for_an_annotation(run):
    pod = {"name": "a", "annotations": {LABEL: "false"}, "containers": [{"name": "main", **CPUS}]}
    (note,) = run(namespace(), steps=[{"create": pod}])["notes"]
    assert note.endswith(f"pod a: ignoring the annotation {LABEL}: {ONLY_AS_LABEL}")


@pytest.mark.parametrize(("value", "expected"), [("false", UNSTEERED), ("true", SPREAD)])
def test_the_short_form_has_the_label_too(run, value, expected):
    pod = {"metadata": {"labels": {LABEL: value}}, "containers": [{"name": "main", **CPUS}]}
    assert homes(run(namespace(), steps=[{"create": {"name": name, **pod}} for name in "ab"])) == expected


def test_a_labelled_namespace_spares_a_pods_only_data(run):
    databases = workloads(CPUS, kind="StatefulSet", volumes=[DATA])
    spared = run(namespace(), *databases)
    (note,) = spared["notes"]
    assert homes(spared) == UNSTEERED
    assert (SPARED in note, f"add {MARKER}: 1" in note, "add the Namespace" in note) == (True, True, False)

    claims = {"volumeClaimTemplates": [{"metadata": {"name": "claim"}}]}
    for steered in (
        workloads(CPUS | {MARKER: 1}, kind="StatefulSet", volumes=[DATA]),
        [one | {"spec": one["spec"] | claims} for one in databases],
        workloads(CPUS, kind="Deployment", volumes=[DATA]),
    ):
        found = run(namespace(), *steered)
        assert (homes(found), found["notes"]) == (SPREAD, [])


@pytest.mark.parametrize("title", MARKED)
def test_a_manifests_volumes_count_as_in_a_cluster(title):
    pod, is_marked = MARKED[title]
    (workload,) = parse_manifests(json.dumps(pod), source="pod.json").workloads
    assert (MARKER in marked(workload.pod).containers[0].limits) is is_marked
