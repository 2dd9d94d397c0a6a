"""One of eight GPUs is lost, and NVIDIA's plugin fails each preference (k8s-device-plugin #2038)."""

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from harness.backend import Tools
from harness.logs import LogKeeper
from harness.pods import Pod, unique
from harness.waiters import until
from vendors.plugins import NVIDIA, Installed, VendorPlugin
from vendors.site import VendorSite, vendor_site
from vendors.tables import Tables

LOST = 3
"""The index of the lost GPU."""


@pytest.fixture(params=["direct", "relayed"])
def site(
    request: pytest.FixtureRequest,
    tools: Tools,
    scratch: Path,
    logs: LogKeeper,
    installed: Installed,
    present: tuple[VendorPlugin, ...],
) -> Iterator[VendorSite]:
    if NVIDIA not in present:
        pytest.skip("nvidia is not built")
    relayed = request.param == "relayed"
    with vendor_site(tools, scratch, installed=installed, logs=logs, relayed=relayed) as site:
        yield site


def test_every_pod_runs(site: VendorSite, tables: Tables) -> None:
    gpus = yaml.safe_load(site.installed.gpus_file.read_text())
    gpus["devices"][LOST]["failure"] = {"mode": "lost"}
    file = site.node.folder / "gpus.yaml"
    file.write_text(yaml.safe_dump(gpus))
    vendor = site.run(NVIDIA, env={"MOCK_NVML_CONFIG": str(file)})
    site.wait_full()
    # The plugin starts anew inside its process, and now finds that the GPU takes no health events.
    vendor.signal(signal.SIGHUP)
    healthy = NVIDIA.devices - 1
    until(lambda: site.counts() == {NVIDIA.resource: healthy}, f"{healthy} GPUs", detail=site.counts)
    pods = [Pod.of(unique("lost"), {NVIDIA.resource: count}) for count in (1, 2, 1)]
    outcomes = []
    for pod in pods:
        site.node.create(pod)
        outcomes.append(site.outcome(pod))
    refusals = [refusal for refusal in outcomes if refusal]
    row = {"way": "direct" if site.daemon is None else "relayed", "pods": len(pods), "refused": len(refusals)}
    tables.add("One lost GPU", row | {"reason": refusals[0].message if refusals else ""})
    if site.daemon is not None:
        assert refusals == []
        assert gpus["devices"][LOST]["uuid"] not in frozenset.union(
            *(site.held(pod, NVIDIA.resource) for pod in pods)
        )
