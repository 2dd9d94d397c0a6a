"""The daemon as the chart's pod: a container of the image, with no more rights than the chart gives it."""

from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from guest.chart_pod import chart_pod, daemon_process
from guest.site import NET, POD_SECONDS, VFIO, Site
from harness.flows import run_one_by_one
from harness.kubelet import KubeletOptions
from harness.pods import Pod, unique
from harness.report import Report


@pytest.fixture
def daemon_pod(site: Site, built: Mapping[str, Path], scratch: Path) -> Iterator[None]:
    site.under(KubeletOptions())
    with chart_pod(site, built["helm"], scratch / "helm"):
        yield


@pytest.mark.usefixtures("daemon_pod")
def test_daemon_in_a_container(site: Site, report: Report) -> None:
    site.wait_for(NET, site.vfs(NET))
    site.wait_for(VFIO, site.vfs(VFIO))
    pods = [Pod.of(unique("p"), {NET: 1, VFIO: 1}) for _ in range(2)]
    run_one_by_one(site.node, pods, limit_seconds=POD_SECONDS)
    sequence = site.placement().node_sequence(pods, NET)
    report.rows("Topology Manager none, two VFs, the daemon in a container", {"least-allocated": sequence})
    assert sequence == [(0,), (1,)]
    for pod in pods:
        assert [one["problem"] for one in site.node.given(pod.name, "main").vfio.values()] == [""]
    assert_no_privilege(site)


def assert_no_privilege(site: Site) -> None:
    status = site.guest.agent.read(f"{daemon_process(site)}/status")
    lines = dict(line.split(":\t", 1) for line in status.splitlines() if ":\t" in line)
    capabilities = {lines[name] for name in ("CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb")}
    assert capabilities == {"0" * 16}
    assert lines["NoNewPrivs"] == "1"
    assert lines["Seccomp"] == "2"
