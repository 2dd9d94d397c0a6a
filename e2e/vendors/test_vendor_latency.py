"""How long Allocate takes, by the kubelet's own metric."""

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from harness.backend import Tools
from harness.flows import run_one_by_one
from harness.logs import LogKeeper
from harness.pages import samples_of
from harness.pods import Pod, unique
from vendors.plugins import NVIDIA, SQUAT, Installed, VendorPlugin
from vendors.site import VendorSite, vendor_site
from vendors.tables import Tables

PODS = 60
METRIC = "kubelet_device_plugin_alloc_duration_seconds"
SHARES = 100
_WIDGETS = json.dumps({"name": "many", "groups": [{"count": SHARES, "paths": [{"path": "/dev/widget"}]}]})
_GPUS = json.dumps(
    {"version": "v1", "sharing": {"timeSlicing": {"resources": [{"name": NVIDIA.resource, "replicas": 10}]}}}
)


@pytest.fixture(params=["direct", "relayed"])
def site(
    request: pytest.FixtureRequest, tools: Tools, scratch: Path, logs: LogKeeper, installed: Installed
) -> Iterator[VendorSite]:
    relayed = request.param == "relayed"
    with vendor_site(tools, scratch, installed=installed, logs=logs, relayed=relayed) as site:
        yield site


@pytest.mark.parametrize("plugin", [SQUAT, NVIDIA], ids=lambda plugin: plugin.name)
def test_allocate(
    site: VendorSite, present: tuple[VendorPlugin, ...], tables: Tables, plugin: VendorPlugin
) -> None:
    if plugin not in present:
        pytest.skip(f"{plugin.name} is not built")
    if plugin == SQUAT:
        resource = "squat.ai/many"
        site.run(plugin, arguments=("--device", _WIDGETS))
        site.node.wait_for_devices(resource, SHARES)
    else:
        resource = plugin.resource
        config = site.node.folder / "shares.json"
        config.write_text(_GPUS)
        site.run(replace(plugin, devices=plugin.devices * 10), arguments=(f"--config-file={config}",))
        site.wait_full()
    run_one_by_one(site.node, [Pod.of(unique("m"), {resource: 1}) for _ in range(PODS)])
    page = site.node.kubelet.metrics()
    total, number = (
        sum(
            value
            for labels, value in samples_of(page, f"{METRIC}_{part}")
            if labels["resource_name"] == resource
        )
        for part in ("sum", "count")
    )
    buckets = {
        labels["le"]: int(value)
        for labels, value in samples_of(page, f"{METRIC}_bucket")
        if labels["resource_name"] == resource and labels["le"] in ("0.005", "0.01", "0.025")
    }
    way = "direct" if site.daemon is None else "relayed"
    row = {"vendor": plugin.name, "way": way, "calls": int(number), "mean": f"{total / number * 1000:.2f} ms"}
    tables.add("Allocate, by the kubelet's metric", row | {f"within {le} s": n for le, n in buckets.items()})
    assert number == PODS
