"""The container runtime: is it there, is it connected, does somebody else set the same CPUs."""

import shlex
import socket
from dataclasses import replace
from typing import Any

import pytest
from doctor_site import Patient, Report
from numaplace.api.codec import decode
from numaplace.api.incidents import Incident, Incidents
from numaplace.api.nri import (
    AWAITS_RUNTIME,
    AWAITS_STOP,
    DegradedContainer,
    NriContainer,
    NriStatus,
    SplitPod,
)
from numaplace.core.model.podresources import Allocatable
from numaplace.doctor.checks.table import examine
from numaplace.doctor.facts import DaemonFact, PathKind, Sample, SocketFact
from numaplace.doctor.findings import Level

FOLLOW = {"nri": {"mode": "follow", "socket": "/nowhere/nri.sock"}}


async def examined(patient: Patient, page: NriStatus | None, *, others: int = 0, **facts: Any) -> Report:
    found = await patient.facts(**FOLLOW)
    incidents = Incidents((Incident("cpuset", "others", count=others),) if others else ())
    daemon = DaemonFact("http://127.0.0.1:9477", 200, "ready", nri=page, incidents=incidents)
    return Report(examine(replace(found, daemon=daemon, **facts)))


async def test_without_the_mode_nothing_is_asked(running: Patient) -> None:
    (await running.examine()).one("nri", Level.OK, "mode-off")


async def test_a_runtime_without_nri(running: Patient) -> None:
    found = (await examined(running, NriStatus("follow"))).problem(
        "nri", "socket-missing", "/nowhere/nri.sock"
    )
    assert "disable = false" in found.advice


async def test_a_runtime_that_refuses_us(running: Patient) -> None:
    page = NriStatus("follow", reason="the runtime has closed the connection")
    report = await examined(running, page, nri_socket=PathKind.SOCKET)
    assert "has closed" in report.problem("nri", "runtime-disconnected").detail
    report = await examined(running, None, nri_socket=PathKind.SOCKET)
    report.one("nri", Level.UNKNOWN, "connection-unknown")
    (await examined(running, page, nri_socket=PathKind.DENIED)).problem("nri", "permission-denied")


async def test_a_connection_that_waits_for_a_stopping_container(running: Patient) -> None:
    page = NriStatus("follow", reason=f"{AWAITS_RUNTIME}; pod default/db is terminating")
    report = await examined(running, page, nri_socket=PathKind.SOCKET)
    finding = report.problem("nri", "runtime-disconnected", "is waiting", "default/db")
    assert "containers that are stopping" in finding.advice


async def test_a_daemon_that_waits_for_a_terminating_pod(running: Patient) -> None:
    page = NriStatus("exclusive", reason=f"{AWAITS_STOP}; pod default/db is terminating")
    report = await examined(running, page, nri_socket=PathKind.SOCKET)
    finding = report.problem("nri", "runtime-disconnected", "waits for a terminating pod", "default/db")
    assert "--force" in finding.advice


async def test_a_rollout_that_waits_is_a_warning_and_no_lost_connection(running: Patient) -> None:
    samples = (
        Sample("numaplace_build_info", {}, 1),
        Sample("numaplace_handover_state", {"state": "waiting"}, 1),
    )
    daemon = DaemonFact("", 503, "pod default/db is terminating", samples, nri=NriStatus("follow"))
    findings = examine(replace(await running.facts(**FOLLOW), daemon=daemon))
    advice = Report(findings).warning("daemon", "handover-waiting", "default/db").advice
    assert "--force" in advice
    assert "maxSurge" in advice
    assert not [one for one in findings if one.check in ("nri", "daemon") and one.level is Level.PROBLEM]


async def test_a_lost_update_gets_a_command_that_starts_a_container_on_this_node(running: Patient) -> None:
    lost = DegradedContainer("default", "logger", "main", "not-applied", "runs on CPUs 0-7 instead of 0-3")
    page = NriStatus("exclusive", connected=True, degraded=(lost,))
    finding = (await examined(running, page, node_name="n1")).warning("nri", "containers-degraded")
    assert '--overrides={"spec":{"nodeName":"n1"}}' in shlex.split(finding.advice.splitlines()[-1])


async def test_a_runtime_that_is_connected(running: Patient) -> None:
    page = NriStatus(
        "follow", connected=True, runtime="containerd v2", containers=(NriContainer("d", "p", "c"),)
    )
    (await examined(running, page)).one("nri", Level.OK, "runtime-connected", "containerd v2", "1 containers")
    report = await examined(running, page, others=3)
    assert "another NRI plugin" in report.warning("nri", "cpuset-conflict", "3 times").advice


async def test_degraded_containers_are_named(running: Patient) -> None:
    lacking = DegradedContainer("default", "router", "main", "shared", "gets no exclusive CPUs")
    report = await examined(running, NriStatus("exclusive", connected=True, degraded=(lacking,)))
    finding = report.warning("nri", "containers-degraded", "(shared): 1")
    assert finding.detail == "default/router, container main gets no exclusive CPUs"
    assert "nri.requireExclusiveCPUs" in finding.advice


async def test_split_pods_are_named(running: Patient) -> None:
    split = (
        SplitPod("default", "radio", "", (0, 1), 1),
        *(SplitPod("db", "pg", name, (0, 1, 3), 2) for name in ("main", "backup")),
    )
    report = await examined(running, NriStatus("exclusive", connected=True, split=split))
    radio, main, _ = report.warning("nri", "pods-split", "than they need: 2").detail.splitlines()
    assert radio == "default/radio is on NUMA 0,1, and would fit on 1"
    assert main == "db/pg, container main is on NUMA 0,1,3, and would fit on 2"


async def test_a_kubelet_that_pins_by_itself(running: Patient) -> None:
    facts = await running.facts(**FOLLOW)
    seen = replace(facts.pod_resources, capacity=Allocatable(cpus=frozenset({1})))
    report = await examined(running, NriStatus("follow", connected=True), pod_resources=seen)
    assert (
        "cpuManagerPolicy: none"
        in report.warning("nri", "kubelet-managers-enabled", "cpuManagerPolicy static").advice
    )


async def test_exclusive_cpus_beside_a_kubelet_with_a_policy(running: Patient) -> None:
    page = NriStatus(
        "exclusive", connected=True, reason="the kubelet's Topology Manager policy is restricted"
    )
    assert "restricted" in (await examined(running, page)).warning("nri", "kubelet-managers-enabled").detail


async def test_the_socket_is_looked_at_and_not_connected_to(running: Patient) -> None:
    """Whoever connects is a plugin to the runtime, which takes up no other one meanwhile."""
    path = running.site.root / "nri.sock"
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(path))
        server.listen(1)
        server.settimeout(0)
        facts = await running.facts(nri={"mode": "follow", "socket": str(path)})
        with pytest.raises(BlockingIOError):
            server.accept()
    assert facts.nri_socket is PathKind.SOCKET


@pytest.mark.parametrize("text", ["", "[]", '{"containers": 1}'])
def test_a_page_that_is_none(text: str) -> None:
    assert decode(text, NriStatus) is None


@pytest.mark.parametrize("mode", ["follow", "exclusive"])
async def test_isolated_cpus_are_named(running: Patient, mode: str) -> None:
    nri = {**FOLLOW["nri"], "mode": mode}
    running.site.host.tree.file("sys/devices/system/cpu/isolated", "4-7,12-15")
    (await running.examine(nri=nri)).one("nri", Level.OK, "cpus-isolated", "4-7,12-15")
    running.site.host.tree.file("sys/fs/cgroup/kubepods/cpuset.cpus.effective", "4-7")
    assert "isolcpus" in (await running.examine(nri=nri)).warning("nri", "all-cpus-isolated").advice


async def test_the_pods_quota_is_named_unless_the_kubelet_sets_none(running: Patient) -> None:
    facts = await running.facts(nri={**FOLLOW["nri"], "mode": "exclusive"})
    Report(examine(facts)).one("nri", Level.OK, "pod-cfs-quota", "cpuCFSQuota: false")
    without = replace(facts, kubelet=replace(facts.kubelet, document={"cpuCFSQuota": False}))
    assert not Report(examine(without)).with_code("nri", "pod-cfs-quota")


async def test_settings_that_do_not_fit_the_node(running: Patient) -> None:
    facts = await running.facts(nri={**FOLLOW["nri"], "mode": "exclusive", "reservedCPUs": "99"})
    assert "99" in Report(examine(replace(facts, daemon=None))).problem("nri", "settings-invalid").detail
    samples = (Sample("numaplace_nri_inactive", {"reason": "settings"}, 1),)
    daemon = DaemonFact("", 200, "ready", samples, nri=NriStatus("exclusive", reason="too many"))
    assert (
        Report(examine(replace(facts, daemon=daemon))).problem("nri", "settings-invalid").detail == "too many"
    )


@pytest.mark.parametrize("name", ["dra.cpu", "cpu.kubernetes.io"])
async def test_dra_driver_cpu_is_named(running: Patient, name: str) -> None:
    registry = (await running.facts()).registry
    driver = SocketFact(registry.path / f"{name}-reg.sock", PathKind.SOCKET)
    report = await examined(running, None, registry=replace(registry, sockets=(driver,)))
    report.warning("nri", "cpu-driver-conflict")
