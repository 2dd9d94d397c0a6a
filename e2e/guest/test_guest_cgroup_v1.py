"""The chart's pod for Kubernetes 1.34, with the systemd cgroup driver on cgroup v1.

systemd owns the pod's cgroup, and writes the shares that the kubelet gave it again at each reload.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest
from guest.chart_pod import chart_pod, container_log, daemon_process
from guest.keeper import GuestLogs
from guest.site import LIMIT_SECONDS, TWO_NODES, SharedSite, Site, running_site
from harness.kubelet import KubeletOptions
from harness.waiters import until
from numaplace.daemon.cpu_shares import CHANGED

MACHINE = replace(TWO_NODES, systemd=True, more_kernel_arguments="systemd.unified_cgroup_hierarchy=0")
CPU = PurePosixPath("/sys/fs/cgroup/cpu")


@pytest.fixture(scope="module")
def site(
    built: Mapping[str, Path], scratch: Path, logs: GuestLogs, shared_site: SharedSite
) -> Iterator[Site]:
    shared_site.stop()
    with running_site(built, scratch / "cgroup-v1", logs=logs, machine=MACHINE) as site:
        site.under(KubeletOptions(extra={"failCgroupV1": False}))
        with chart_pod(site, built["helm"], scratch / "helm", "--kube-version=1.34.0"):
            yield site


def pod_cgroup(site: Site) -> PurePosixPath:
    lines = site.guest.agent.read(f"{daemon_process(site)}/cgroup").splitlines()
    [container] = (line.split(":")[2] for line in lines if "cpu" in line.split(":")[1].split(","))
    return PurePosixPath(f"{CPU}{container}").parent


def shares(site: Site) -> dict[PurePosixPath, int]:
    """Return the shares of each cgroup."""
    lines = site.guest.agent.shell(f"find {CPU}/ -name cpu.shares | xargs grep -H .").splitlines()
    return {PurePosixPath(file).parent: int(value) for file, value in (one.rsplit(":", 1) for one in lines)}


def test_the_pod_has_its_shares_again_after_a_reload(site: Site) -> None:
    raised = shares(site)
    assert [cgroup for cgroup, value in raised.items() if value == 255] == [pod_cgroup(site)]

    # The daemon logs a change only if it has found the kubelet's shares, so the reload did undo its own.
    changes = container_log(site).count(CHANGED)
    site.guest.agent.run("systemctl", "daemon-reload")
    until(
        lambda: container_log(site).count(CHANGED) > changes and shares(site) == raised,
        "the pod's shares to be raised again",
        limit_seconds=LIMIT_SECONDS,
        every_seconds=1,
        detail=lambda: (shares(site), container_log(site)[-2000:]),
    )
