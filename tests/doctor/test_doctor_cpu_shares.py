"""doctor names the condition that keeps a starved daemon from raising its CPU weight."""

import pytest
from doubles.cpu_cgroups import CLASS, POD, CpuCgroups
from numaplace.adapters.host import pod_shares
from numaplace.doctor.cpu_shares import diagnose, read_shares

CURED = {CLASS: 1024, POD: 255}
UNCURED = CURED | {POD: 2}
BEST_EFFORT = POD.replace("burstable", "besteffort")
REQUEST = "raise resources.requests.cpu to 250m"


@pytest.fixture
def diagnosed(tmp_path, monkeypatch):
    def found(shares, *, pod=POD, is_mounted=True, kubelet="v1.35.4"):
        cgroups = CpuCgroups(tmp_path, shares, own=f"{pod}/0a1b")
        monkeypatch.setattr(pod_shares, "MOUNT", str(cgroups.mount if is_mounted else tmp_path / "absent"))
        return diagnose(read_shares(cgroups.sysfs, procfs=cgroups.procfs), kubelet)

    return found


@pytest.mark.parametrize(
    ("shares", "more", "cause", "remedy"),
    [
        (UNCURED, {"is_mounted": False}, "mounted at /host/cgroup", "extraVolumeMounts"),
        (UNCURED, {}, "may write", "spc_t"),
        (UNCURED, {"kubelet": "v1.36.8"}, "older than 1.36", REQUEST),
        (CURED | {CLASS: 2}, {}, "Burstable pods request 100m", "let any Burstable pod"),
        ({BEST_EFFORT: 255}, {"pod": BEST_EFFORT}, "BestEffort", "resources.limits.memory"),
        ({}, {"pod": "/k8s.io"}, "a cgroup of its own", REQUEST),
        ({}, {}, "finds its pod's cgroup", REQUEST),
        # The mount would not help these two.
        (UNCURED, {"is_mounted": False, "kubelet": "v1.37.3"}, "older than 1.36", REQUEST),
        (UNCURED | {CLASS: 2}, {"is_mounted": False}, "Burstable pods request 100m", REQUEST),
    ],
)
def test_the_missing_condition_is_named_with_its_remedy(diagnosed, shares, more, cause, remedy):
    found = diagnosed(shares, **more)
    assert cause in found.cause
    assert remedy in found.remedy


@pytest.mark.parametrize(
    ("shares", "more"), [(CURED, {}), ({CLASS: 10, POD: 10}, {"is_mounted": False, "kubelet": "v1.37.3"})]
)
def test_a_daemon_with_its_weight_or_a_request_gets_the_advice_for_v2(diagnosed, tmp_path, shares, more):
    found = diagnosed(shares, **more)
    (tmp_path / "proc/self/cgroup").write_text("0::/\n")
    assert found == diagnose(read_shares(tmp_path / "sys", procfs=tmp_path / "proc"), "v1.37.3")
    assert (found.cause, REQUEST in found.remedy) == ("", True)
