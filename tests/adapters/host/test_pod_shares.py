"""The daemon raises the CPU shares of its own pod, and of no other cgroup."""

import subprocess
import sys
from functools import partial

import pytest
from doubles.cpu_cgroups import CLASS, POD, UID, CpuCgroups
from numaplace.adapters.host import pod_shares

BURSTABLE_SLICE = "/kubepods.slice/kubepods-burstable.slice"
SLICE = f"{BURSTABLE_SLICE}/kubepods-burstable-pod{UID.replace('-', '_')}.slice"
STATIC = f"{CLASS}/pod{UID.replace('-', '')}"


@pytest.fixture
def start(monkeypatch):
    def started(cgroups):
        monkeypatch.setattr(pod_shares, "MOUNT", str(cgroups.mount))
        monkeypatch.setattr(pod_shares, "shares_file", partial(pod_shares.shares_file, str(cgroups.procfs)))
        pod_shares.raise_at_start()
        return cgroups.shares()

    return started


@pytest.mark.parametrize(
    ("pod", "container"),
    [
        pytest.param(POD, "0a1b", id="cgroupfs"),
        pytest.param(SLICE, "cri-containerd-0a1b.scope", id="systemd"),
        pytest.param(SLICE, "crio-0a1b.scope/container", id="crun"),
        pytest.param(f"/kubelet{POD}", "0a1b", id="cgroupRoot"),
        pytest.param(STATIC, "0a1b", id="static-pod"),
    ],
)
def test_only_the_own_pod_is_raised(tmp_path, start, pod, container):
    own = f"{pod}/{container}"
    before = {pod.rpartition("/")[0]: 2, pod: 2, own: 2, pod.replace("5d1c", "ffff"): 2}
    assert start(CpuCgroups(tmp_path, before, own=own)) == before | {pod: 255}


@pytest.mark.parametrize(
    "own", ["/system.slice/numaplace.service", "/k8s.io/0a1b", "/kubepods/0a1b", f"/pod{'x' * 36}/0a1b", POD]
)
def test_a_parent_that_is_no_pod_is_left_alone(tmp_path, start, own):
    before = {own: 2, own.rpartition("/")[0]: 2}
    assert start(CpuCgroups(tmp_path, before, own=own)) == before


@pytest.mark.parametrize("shares", [3, 102, 254, 256, 1024])
@pytest.mark.parametrize("kubelet_minor", [0, 35, 36])
def test_a_request_is_never_overwritten(tmp_path, shares, kubelet_minor):
    cgroups = CpuCgroups(tmp_path, {POD: shares})
    pod_shares.adjust(str(cgroups.file(POD)), kubelet_minor=kubelet_minor)
    assert cgroups.shares() == {POD: shares}


@pytest.mark.parametrize("membership", [f"0::{POD}/0a1b\n", f"3:cpuset:{POD}/0a1b\n", "", "\n:\nnonsense"])
def test_nothing_changes_without_the_cpu_hierarchy_of_v1(tmp_path, start, membership):
    cgroups = CpuCgroups(tmp_path, {POD: 2})
    (cgroups.procfs / "self/cgroup").write_text(membership)
    assert start(cgroups) == {POD: 2}


def test_nothing_is_created_without_the_mount(tmp_path, start):
    assert start(CpuCgroups(tmp_path, {})) == {}


_ENTRY = """
import os, sys
from numaplace.__main__ import run
from numaplace.adapters.host import pod_shares

def report():
    print(*sorted(sys.modules), flush=True)
    os._exit(0)

pod_shares.raise_at_start = report
run()
"""


def test_only_the_daemon_raises_its_shares_and_before_the_slow_imports():
    def output(*arguments):
        return set(subprocess.check_output([sys.executable, "-c", _ENTRY, *arguments], text=True).split())

    imported = output("run")
    assert pod_shares.__name__ in imported
    assert not imported & {"numaplace.cli", "argparse", "asyncio", "dataclasses"}
    assert pod_shares.__name__ not in output("version")
