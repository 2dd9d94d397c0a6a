"""Text values stay text in the manifests, and the chart works as a subchart."""

import json
import shutil
from itertools import product

import pytest
import yaml
from chart_tools import CASES, CHART, HelmError, Rendered, helm, render
from numaplace.config.yamlfile.document import yaml_text
from yaml_text import read_yaml

MINIMAL = read_yaml((CASES / "values/minimal.yaml").read_text())
NAMES = ("nameOverride", "fullnameOverride", "priorityClassName", "runtimeClassName")


def named(text, monitor):
    switched_on = {key: {"enabled": True} for key in ("gate", "networkPolicy", "prometheusRule", monitor)}
    return {
        **MINIMAL,
        **switched_on,
        **dict.fromkeys(NAMES, text),
        "serviceAccount": {"name": text},
        "rbac": {"userRole": True},
        "grafanaDashboard": {"enabled": True, "namespace": text},
        "nodeConfigs": [{"name": text, "nodeLabel": {text: text}, "config": {}}],
        "numaFiles": {text: {"card": 0}},
    }


def types(value):
    if isinstance(value, dict):
        return sorted(f"{type(key)} {types(item)}" for key, item in value.items())
    return [types(item) for item in value] if isinstance(value, list) else type(value)


@pytest.mark.parametrize(("text", "monitor"), [("007", "podMonitor"), ("true", "serviceMonitor")])
def test_names_that_look_like_other_types_stay_text(text, monitor, tmp_path):
    odd, plain = (render(named(name, monitor), tmp_path, "--namespace", name) for name in (text, "word"))
    assert types(odd.manifests) == types(plain.manifests)
    assert odd.pod(text)["serviceAccountName"] == text


@pytest.mark.parametrize("path", ["/etc/k #1/c.yaml", "/etc/a: b/c.yaml", '/etc/"k"\\n/ü.yaml'])
def test_paths_stay_whole(path, tmp_path):
    chart = render({**MINIMAL, "config": {**MINIMAL["config"], "kubelet": {"configFile": path}}}, tmp_path)
    assert chart.host_paths()["kubelet-config"] == path
    assert path in chart.mounts()


@pytest.mark.parametrize("key", [*NAMES, "image.tag", "serviceAccount.name", "podMonitor.namespace"])
def test_names_with_line_breaks_are_rejected(key, tmp_path):
    with pytest.raises(HelmError, match=key.replace(".", "/")):
        render(MINIMAL, tmp_path, "--set-json", f'{key}="x\\n      hostPID: true"')


@pytest.mark.parametrize(
    ("image", "expected"),
    [
        ({"repository": "nodes/numaplace"}, "mirror.example/nodes/numaplace:v"),
        ({"repository": "numaplace", "registry": "own.example"}, "own.example/numaplace:v"),
        ({"repository": "own.example/numaplace"}, "own.example/numaplace:v"),
    ],
)
def test_as_a_subchart(image, expected, tmp_path):
    shutil.copytree(CHART, tmp_path / "charts/numaplace")
    dependency = {"name": "numaplace", "version": "*", "condition": "numaplace.enabled"}
    parent = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]}
    own = {**MINIMAL, "enabled": True, "image": {**image, "tag": "v"}}
    (tmp_path / "Chart.yaml").write_text(yaml.safe_dump(parent))
    values = {"global": {"imageRegistry": "mirror.example"}, "numaplace": own}
    (tmp_path / "values.yaml").write_text(yaml.safe_dump(values))
    assert Rendered(helm("template", "np", str(tmp_path))).container()["image"] == expected


def test_helm_reads_each_printed_string_as_that_string(tmp_path):
    texts = ["".join(letters) for size in range(5) for letters in product("018eEXob_.+-", repeat=size)]
    words = ("y", "n", "yes", "no", "on", "off", "true", "false", "null", ".inf", "-.inf", ".nan", "0x1f")
    texts += [spell(word) for word in words for spell in (str.lower, str.title, str.upper)]
    texts += ["~", "=", "14e4", "1.5e-3", "12:30", "0000:18:02.0", "2026-1-2", "2026-01-02T03:04:05Z"]
    values = {"list": texts, "keys": dict.fromkeys(texts[-100:], 1)}
    (tmp_path / "templates").mkdir()
    (tmp_path / "templates/echo.yaml").write_text("{{ toJson .Values }}")
    (tmp_path / "Chart.yaml").write_text("{apiVersion: v2, name: echo, version: 1.0.0}")
    (tmp_path / "values.yaml").write_text(yaml_text(values))
    echoed = json.loads(helm("template", str(tmp_path)).strip().splitlines()[-1])
    assert [text for text, read in zip(texts, echoed["list"], strict=True) if read != text] == []
    assert echoed["keys"] == values["keys"]
