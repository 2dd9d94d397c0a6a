"""``numaplace affinity`` prints the terms that match the fit labels."""

import io
import json
import re

import pytest
import yaml
from affinity_cases import CASES, OWNED, manifest, owned
from cli_runner import Runner

PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
CLASS = "deviceclass.resource.kubernetes.io/gpu.nvidia.com"


@pytest.fixture
def affinity(monkeypatch):
    def run(*objects, options=()):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(yaml.safe_dump_all(objects).encode())))
        return Runner()("affinity", "-f", "-", *options)

    return run


def terms_of(result):
    assert result.code == 0, result.err
    terms = yaml.safe_load(result.out)["affinity"]["nodeAffinity"][PREFERRED]
    return [(term["weight"], term["preference"]["matchExpressions"]) for term in terms]


def request_in(result):
    """Return the least amounts that the terms accept, in their order."""
    found = {}
    for one in (one for _, expressions in terms_of(result) for one in expressions):
        if device := re.fullmatch(r"free\.\w+\.lt-(\d+)\.(.+)\.numaplace\.io(/.+)", one["key"]):
            found[device[2] + device[3]] = int(device[1])
        elif one["operator"] == "Gt":
            found[one["key"].partition("/")[2]] = int(one["values"][0]) + 1
    return found


def packs(result):
    return "leftover.pack" in str(terms_of(result))


def workload(kind, labels=None, annotations=None, **spec):
    metadata = {"labels": labels or {}, "annotations": annotations or {}}
    template = {"metadata": metadata, "spec": manifest(CASES[0])["spec"] | spec}
    return {"kind": kind, "metadata": {"name": "w"}, "spec": {"template": template}}


@pytest.mark.parametrize("goal", ["pack", "spread"])
@pytest.mark.parametrize("case", CASES, ids=lambda case: case["id"])
def test_the_request_of_a_pod(case, goal, affinity):
    result = affinity(manifest(case), options=("--goal", goal))
    if case["request"]:
        assert list(request_in(result).items()) == list(case["request"].items())
        assert packs(result) == (goal == "pack" and case.get("packs", True))
    else:
        assert (result.code, result.out) == (1, "")
        assert "no pod requests devices" in result.err


def test_the_terms_of_a_pod_with_gpus_and_a_vf(affinity):
    result = affinity(manifest({"id": "p", "containers": [{"x.io/gpu": 2, "x.io/vf": 1}]}))

    def short(one):
        sign = {"Exists": "", "DoesNotExist": "!"}[one["operator"]]
        return sign + one["key"].replace(".x.io.numaplace.io/", " ")

    aligned = "!free.aligned.lt-2 gpu"
    first = ["!free.first.lt-2 gpu", "!free.first.lt-1 vf", aligned]
    other = ["!free.other.lt-2 gpu", "!free.other.lt-1 vf"]
    assert [(weight, *map(short, expressions)) for weight, expressions in terms_of(result)] == [
        (100,),
        (99, "leftover.pack.ge-1 gpu", *first),
        (99, "leftover.pack.ge-2 gpu", *first),
        (99, "leftover.pack.ge-3 gpu", *first),
        (99, "!leftover.lt-2 gpu", "leftover.pack.ge-1 gpu", *first),
        (99, "leftover.eq-2 gpu", *first),
        (66, *first),
        (66, "free.first.lt-2 gpu", *other),
        (66, "free.first.lt-1 vf", *other, first[0], aligned),
        (33, aligned),
    ]


@pytest.mark.parametrize("case", [one for one in CASES if one["request"]], ids=lambda case: case["id"])
def test_the_term_that_karpenter_requires_is_empty(case, affinity):
    """It takes the heaviest, and keeps the order of equal weights only in a sorted list."""
    terms = terms_of(affinity(manifest(case)))
    heaviest = max(weight for weight, _ in terms)
    assert [expressions for weight, expressions in terms if weight == heaviest] == [[]]
    assert terms == sorted(terms, key=lambda term: -term[0])


def test_json_names_the_workloads_with_devices(affinity):
    result = affinity(workload("Job"), manifest({"id": "p", "containers": [{}]}), options=("-o", "json"))
    as_text = yaml.safe_load(affinity(workload("Job")).out)
    assert json.loads(result.out)["workloads"] == [{"kind": "Job", "name": "w", **as_text}]


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        (workload("Job"), True),
        (workload("PyTorchJob"), True),
        (workload("Deployment"), False),
        (workload("StatefulSet"), False),
        (workload("Notebook"), True),
        (workload("Rollout"), False),
        (workload("Pipeline", restartPolicy="Never"), True),
        (workload("RayCluster"), True),
        (workload("RayJob", restartPolicy="Always"), True),
        (workload("RayService", restartPolicy="Never"), False),
        *((pod, choice == "pack") for pod, choice in map(owned, OWNED)),
        (workload("Deployment", {"numaplace.io/affinity": "pack"}), True),
        (workload("Job", {"numaplace.io/affinity": "avoid"}), False),
        (workload("Job", schedulerName="volcano"), False),
        (workload("Job", annotations={"kueue.x-k8s.io/podset-preferred-topology": "rack"}), False),
        (workload("Job", annotations={"kueue.x-k8s.io/podset-required-topology": "rack"}), False),
        (workload("Job", {"kueue.x-k8s.io/queue-name": "team"}), True),
        (workload("Job", topologySpreadConstraints=[{"whenUnsatisfiable": "DoNotSchedule"}]), False),
    ],
)
def test_pods_that_something_else_distributes_are_packed_only_on_request(found, expected, affinity):
    assert packs(affinity(found)) == expected


def test_a_label_that_would_scatter_a_kueue_gang_gets_a_note(affinity):
    topology = {"kueue.x-k8s.io/podset-required-topology": "rack"}
    assert "remove its label" in affinity(workload("Job", {"numaplace.io/affinity": "pack"}, topology)).err
    assert not affinity(workload("Job", {}, topology)).err


@pytest.mark.parametrize(
    ("objects", "code", "note"),
    [
        ([workload("Job", {"numaplace.io/affinity": "none"})], 1, "numaplace.io/affinity: none"),
        ([workload("Job", {"numaplace.io/affinity": "off"})], 2, "'off' is not one of none, avoid, pack"),
        (
            [workload("Job", topologySpreadConstraints=[{"whenUnsatisfiable": "ScheduleAnyway"}])],
            0,
            "outvote",
        ),
        (
            [workload("Job", annotations={"kueue.x-k8s.io/podset-preferred-topology": "rack"})],
            0,
            "require the topology",
        ),
        ([workload("Job"), {"kind": "Model", "metadata": {"name": "chat"}}], 0, "ignoring Model chat"),
        ([manifest({"id": "p", "containers": [{"x.io/vf": 17}]})], 0, "do not cover x.io/vf"),
    ],
)
def test_input_that_is_not_applied_is_named(objects, code, note, affinity):
    result = affinity(*objects)
    assert result.code == code
    assert note in result.err


def claiming(request, name="gpus", **devices):
    claim = {"spec": {"devices": {"requests": [{"name": "r", **request}], **devices}}}
    claims = [{"name": "c", "resourceClaimTemplateName": "gpus"}]
    return (
        {"kind": "ResourceClaimTemplate", "metadata": {"name": name}, "spec": claim},
        workload("Job", containers=[{"name": "main"}], resourceClaims=claims),
    )


FOUR = {"deviceClassName": "gpu.nvidia.com", "count": 4}


@pytest.mark.parametrize("request_", [{"exactly": FOUR}, FOUR], ids=["v1", "v1beta1"])
def test_a_claim_template_gives_terms_for_its_class(request_, affinity):
    result = affinity(*claiming(request_))
    assert (request_in(result), packs(result), result.err) == ({CLASS: 4}, True, "")


@pytest.mark.parametrize(
    ("objects", "code", "note"),
    [
        (claiming({"exactly": FOUR}, name="other"), 1, "add the ResourceClaimTemplate gpus"),
        (claiming({"exactly": FOUR}, constraints=[{"matchAttribute": "a/b"}]), 1, "its constraints"),
        (claiming({"exactly": FOUR | {"selectors": [{"cel": {}}]}}), 1, "request r of claim c"),
        (claiming({"exactly": FOUR | {"allocationMode": "All"}}), 1, "request r of claim c"),
        (claiming({"firstAvailable": [FOUR]}), 1, "request r of claim c"),
        (claiming({"exactly": FOUR | {"count": "four"}}), 2, "requests[0].exactly.count"),
    ],
)
def test_a_claim_that_first_fit_does_not_describe_is_named(objects, code, note, affinity):
    result = affinity(*objects)
    assert (result.code, result.out) == (code, "")
    assert note in result.err


@pytest.mark.parametrize("text", [None, "kind: Pod\nmetadata: {name: p}\nspec: {containers: 3}"])
def test_bad_input(text, tmp_path):
    if text:
        (tmp_path / "pod.yaml").write_text(text)
    result = Runner()("affinity", "-f", str(tmp_path / "pod.yaml"))
    assert (result.code, result.out) == (2, "")
    assert "the manifest is invalid" in result.err
    assert "pod.yaml" in result.err
