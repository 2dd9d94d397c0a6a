"""``numaplace config check`` reads a values file as the chart does."""

from pathlib import Path

import pytest
import yaml
from chart_tools import CHART, Rendered, helm, load
from numaplace.config.dump import as_document
from numaplace.config.load import load_each_config

COMMON = {
    "strategy": "most-allocated",
    "followCPUs": True,
    "weights": {"cpu": 3, "memory": 2},
    "steering": {"headroom": {"cpu": 2, "memory": "1Gi"}, "kubeletVersions": ["1.38"]},
    "relay": {"accept": ["amd.com/*"]},
    "resources": [{"name": "nvidia.com/gpu", "gpu": {"vendor": "nvidia"}}],
}
OVERRIDES = {
    "nothing": {},
    "mappings": {"weights": {"cpu": 5}, "steering": {"headroom": {"cpu": 4}}, "http": {"address": ":9500"}},
    "lists": {"resources": [{"name": "intel.com/vf", "sriov": {}}], "relay": {"accept": ["intel.com/*"]}},
    "empty": {
        "strategy": "",
        "followCPUs": False,
        "steering": {"headroom": {"cpu": 0}, "kubeletVersions": []},
    },
    "empty-mappings": {"weights": {}, "steering": {}},
    "nulls": {"strategy": None, "steering": {"headroom": None}, "gate": {"marker": None}},
    "text-for-mapping": {"weights": "cpu=7"},
    "gate": {"gate": {"marker": False, "serviceAccount": "other/gate"}},
}


@pytest.mark.parametrize(
    "more",
    [
        {},
        {"gate": {"enabled": True}},
        {"gate": {"enabled": True, "marker": True}},
        {"goal": "spread", "relay": {"vendors": ["nvidia", "amd", "intel", "sriov"]}},
        {"goal": "spread", "gate": {"enabled": False}},
    ],
    ids=str,
)
def test_each_configuration_equals_the_rendered_one(more, tmp_path: Path) -> None:
    entries = [
        {"name": name, "nodeLabel": {"pool": name}, "config": config} for name, config in OVERRIDES.items()
    ]
    # The command does not know the chart's defaults, so the file repeats them.
    defaults = yaml.safe_load((CHART / "values.yaml").read_text())["config"]
    values = {"image": {"repository": "a.example/b"}, "config": defaults | COMMON, "nodeConfigs": entries}
    file = tmp_path / "values.yaml"
    file.write_text(yaml.safe_dump(values | more))

    chart = Rendered(helm("template", "numaplace", str(CHART), "--namespace=numaplace", f"--values={file}"))
    rendered = {name: as_document(load(one, tmp_path).config) for name, one in chart.configs().items()}
    names = ["numaplace", *(f"numaplace-{name}" for name in OVERRIDES)]
    checked = (as_document(loaded.config) for loaded in load_each_config(file, on_node=False).values())
    assert dict(zip(names, checked, strict=True)) == rendered
