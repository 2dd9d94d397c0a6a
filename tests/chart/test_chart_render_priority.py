"""No pod of the chart or of the example manifest evicts another for its requests, unless asked to."""

import re
import shlex

import pytest
import yaml
from chart_tools import CHART, ROOT, HelmError, Rendered, helm, render

PACK = {"image": {"repository": "example.com/numaplace"}, "goal": "pack"}
OWN, CRITICAL = "numa-np-numaplace", "system-node-critical"
EXAMPLES = ROOT / "docs/examples"


def classes_of(chart: Rendered) -> list[str | None]:
    workloads = (*chart.of("DaemonSet").values(), *chart.of("Deployment").values())
    return [one["spec"]["template"]["spec"].get("priorityClassName") for one in workloads]


def warnings_of(chart: Rendered) -> str:
    return chart.one("ConfigMap")["metadata"].get("annotations", {}).get("numaplace.io/warnings", "")


def printed_options(message: str) -> list[str]:
    """Return the options as a shell passes them on."""
    return [word for one in re.findall(r"--set \S+", message) for word in shlex.split(one)]


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({}, [CRITICAL, OWN]),
        ({"gate": None}, [CRITICAL, OWN]),
        ({"openshift": True}, [CRITICAL, OWN]),
        (
            {"nodeConfigs": [{"name": "a", "nodeLabel": {"pool": "a"}, "config": {}}]},
            [CRITICAL, CRITICAL, OWN],
        ),
        ({"goal": "observe"}, [CRITICAL]),
        ({"priorityClassName": "mine"}, ["mine", OWN]),
        ({"priorityClassName": "mine", "goal": "observe"}, ["mine"]),
        ({"priorityClassName": "mine", "gate": {"priorityClassName": "other"}}, ["mine", "other"]),
        ({"priorityClassName": "", "gate": {"priorityClassName": ""}}, [None, None]),
        ({"priorityClassName": None}, [None, OWN]),
    ],
    ids=str,
)
def test_the_class_exists_if_a_pod_has_it(values, expected, tmp_path):
    chart = render(PACK | values, tmp_path)
    assert classes_of(chart) == expected
    assert list(chart.of("PriorityClass")) == [OWN] * (OWN in expected)


def test_the_class_is_the_highest_of_users_and_never_preempts(tmp_path):
    """Both fields are immutable, so other values under the same name would fail each upgrade."""
    own = render(PACK, tmp_path).one("PriorityClass")
    assert (own["value"], own["preemptionPolicy"]) == (1_000_000_000, "Never")
    assert "globalDefault" not in own


def test_the_examples_daemon_is_critical_and_requests_nothing(tmp_path):
    values = yaml.safe_load((EXAMPLES / "values.yaml").read_text())
    quota = Rendered((EXAMPLES / "namespace.yaml").read_text()).one("ResourceQuota")
    for manifests in (render(values, tmp_path), Rendered((EXAMPLES / "daemonset.yaml").read_text())):
        spec = manifests.one("DaemonSet")["spec"]
        (container,) = spec["template"]["spec"]["containers"]
        assert (classes_of(manifests)[0], spec["updateStrategy"]["rollingUpdate"]["maxSurge"]) == (
            CRITICAL,
            "25%",
        )
        assert container["resources"] == {
            "requests": {"cpu": "0", "memory": "0"},
            "limits": {"memory": "256Mi"},
        }
    assert CRITICAL in quota["spec"]["scopeSelector"]["matchExpressions"][0]["values"]


@pytest.mark.parametrize(
    "resources",
    [
        None,
        {"requests": {"cpu": 0, "memory": "0Mi", "ephemeral-storage": "0.0"}},
        {"requests": {"cpu": "0m", "memory": "0e3"}},
        {"requests": {"cpu": None}},
        {"limits": {"cpu": 1, "memory": "1Gi"}},
        {"limits": {"ephemeral-storage": "1Gi"}, "requests": {"ephemeral-storage": 0}},
        {"limits": {"example.com/a": 0}},
    ],
    ids=str,
)
def test_values_that_request_nothing_are_accepted(resources, tmp_path):
    chart = render(PACK | {"resources": resources}, tmp_path)
    assert (chart.pod()["priorityClassName"], warnings_of(chart)) == (CRITICAL, "")


@pytest.mark.parametrize(
    ("resources", "named"),
    [
        ({"requests": {"cpu": "250m"}}, "requests.cpu: is 250m"),
        ({"requests": {"cpu": 0.1}}, "requests.cpu: is 0.1"),
        ({"requests": {"cpu": "0.001"}}, "requests.cpu: is 0.001"),
        ({"requests": {"memory": "010Mi"}}, "requests.memory: is 010Mi"),
        ({"requests": {"example.com/a": 1}}, "requests.example.com/a: is 1"),
        ({"limits": {"ephemeral-storage": "1Gi"}}, "limits.ephemeral-storage: is 1Gi"),
        ({"requests": {"memory": None}}, "limits.memory: is 256Mi"),
    ],
    ids=str,
)
def test_a_request_needs_a_named_class(resources, named, tmp_path):
    values = PACK | {"resources": resources}
    with pytest.raises(HelmError, match=re.escape(f"- resources.{named}")) as refusal:
        render(values, tmp_path)
    assert classes_of(render(values, tmp_path, *printed_options(str(refusal.value)))) == [CRITICAL, OWN]
    for name in ("mine", "", CRITICAL):
        chart = render(values | {"priorityClassName": name}, tmp_path)
        assert ("evicts users' pods" in warnings_of(chart)) == (name == CRITICAL)


def test_without_any_request_the_memory_limit_is_one(tmp_path):
    with pytest.raises(HelmError, match=r"resources\.limits\.memory: is 256Mi, which is also a request"):
        render(PACK | {"resources": {"requests": None}}, tmp_path)


@pytest.mark.parametrize(
    ("gate", "unavailable"), [({}, 1), ({"replicas": 3}, 1), ({"replicas": 1}, None)], ids=str
)
def test_a_new_gate_takes_the_room_of_an_old_one_unless_that_is_the_last(gate, unavailable, tmp_path):
    strategy = render(PACK | {"gate": gate}, tmp_path).one("Deployment")["spec"].get("strategy", {})
    assert strategy.get("rollingUpdate", {}).get("maxUnavailable") == unavailable


def test_each_release_has_a_class_of_its_own_with_an_allowed_name():
    given = "--set=goal=pack,image.repository=a.example/b"
    releases = [("a", "one"), ("b", "one"), ("a", "two"), ("a", "system"), ("a", "system-addons")]
    charts = [Rendered(helm("template", name, str(CHART), "-n", space, given)) for name, space in releases]
    names = {name for chart in charts for name in chart.of("PriorityClass")}
    assert names == {name for chart in charts for name in classes_of(chart)} - {CRITICAL}
    assert len(names) == len(releases)
    assert not any(name.startswith("system-") for name in names)


def with_requests(goal: str) -> tuple[str, ...]:
    """Return Helm's arguments for a daemon with requests."""
    values = f"--set=goal={goal},image.repository=a.example/b"
    requests = "--set=resources.requests.cpu=20m,resources.requests.memory=128Mi"
    return "template", "np", str(CHART), "-n", "numa", values, requests


def test_requests_are_refused_with_a_remedy():
    line = with_requests("pack")
    with pytest.raises(HelmError, match=r"(?s)cpu: is 20m.*memory: is 128Mi.*--reuse-values") as refusal:
        helm(*line)
    mended = Rendered(helm(*line, *printed_options(str(refusal.value))))
    assert mended.container()["resources"]["requests"] == {"cpu": 0, "memory": 0}
    assert (classes_of(mended), warnings_of(mended)) == ([CRITICAL, OWN], "")


@pytest.mark.parametrize(("goal", "keys"), [("pack", 2), ("observe", 1), ("", 1)])
def test_system_classes_with_requests_are_warned_of(goal, keys):
    classes = f"--set=priorityClassName={CRITICAL},gate.priorityClassName=system-cluster-critical"
    line = (*with_requests(goal), classes)
    said = warnings_of(Rendered(helm(*line)))
    assert said.count("evicts users' pods") == said.count("priorityClassName") == keys

    mended = Rendered(helm(*line, *printed_options(said), "--set=gate.priorityClassName=auto"))
    assert (classes_of(mended), warnings_of(mended)) == ([CRITICAL, OWN][:keys], "")
