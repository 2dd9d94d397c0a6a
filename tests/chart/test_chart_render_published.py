"""The chart of a release needs no checkout: it names its image and links to the manual."""

import re

import pytest
from chart_tools import Rendered, helm
from numaplace import __version__

from hack import published

IMAGE = "registry.example.com:5000/team/numaplace"
URL = "oci://registry.example.com:5000/team/charts/numaplace"
SOURCE = "https://git.example.com/team/numaplace"


@pytest.fixture
def chart(tmp_path):
    published.copy(tmp_path / "numaplace", image=IMAGE, chart_url=URL, source=SOURCE)
    return tmp_path / "numaplace"


def test_it_installs_its_own_image_and_links_its_alerts(chart):
    rendered = Rendered(helm("template", "np", str(chart), "--set", "prometheusRule.enabled=true"))
    assert rendered.container()["image"] == f"{IMAGE}:{__version__}"
    (group,) = rendered.one("PrometheusRule")["spec"]["groups"]
    pages = {alert["annotations"]["runbook_url"].partition("#")[0] for alert in group["rules"]}
    assert pages == {f"{SOURCE}/blob/v{__version__}/docs/troubleshooting.md"}


def test_it_names_no_file_of_a_checkout(chart):
    text = "".join(file.read_text() for file in chart.rglob("*") if file.is_file())
    assert re.findall(r"(?<![\w/])docs/\S+", text) == []
    assert f"helm install numaplace {URL} --version {__version__} " in text


def test_kubectl_can_apply_a_linked_example():
    linked = published.linked("kubectl apply -f docs/examples/a.yaml", SOURCE, "v1.2.3")
    assert linked == f"kubectl apply -f {SOURCE}/raw/v1.2.3/docs/examples/a.yaml"
