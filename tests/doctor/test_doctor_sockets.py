"""Broken sockets, folders and PodResources APIs."""

import socket
from dataclasses import replace

import pytest
from daemon.daemon_site import pod
from doctor_site import Patient, Report
from numaplace.adapters.kubelet.podresources.client import SocketPodResources
from numaplace.demo.emulator import Faults, RateLimit
from numaplace.doctor.checks.table import examine
from numaplace.doctor.facts import DirectoryFact, PathKind, SocketFact
from numaplace.doctor.findings import Level
from starving import starved


def leave_socket(path) -> None:
    """A socket file whose owner has died."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with socket.socket(socket.AF_UNIX) as one:
        one.bind(str(path))


async def test_no_folder(patient: Patient) -> None:
    report = await patient.examine()
    found = report.problem("registration", "directory-missing", str(patient.kubelet.device_plugins_dir))
    assert "kubelet.devicePluginDirectory" in found.advice


async def test_a_file_in_place_of_the_directory(patient):
    patient.kubelet.device_plugins_dir.write_text("")
    (await patient.examine()).problem("registration", "not-a-directory")


async def test_a_folder_without_kubelet_socket(patient: Patient) -> None:
    patient.kubelet.device_plugins_dir.mkdir()
    report = await patient.examine()
    assert "must be the kubelet's directory" in report.problem("registration", "socket-missing").advice


async def test_the_socket_of_a_kubelet_that_died(patient: Patient) -> None:
    leave_socket(patient.kubelet.device_plugins_dir / "kubelet.sock")
    leave_socket(patient.kubelet.pod_resources_socket)
    leave_socket(patient.kubelet.device_plugins_dir / "numaplace-killed.sock")
    report = await patient.examine()
    report.one("other-plugins", Level.OK, "stale-sockets", "numaplace-killed.sock")
    assert "mount the directory" in report.problem("registration", "socket-not-listening", "refused").advice
    assert "goes stale" in report.problem("pod-resources", "socket-unreachable", "refused").advice


async def test_a_folder_in_place_of_the_socket(patient: Patient) -> None:
    (patient.kubelet.device_plugins_dir / "kubelet.sock").mkdir(parents=True)
    patient.kubelet.pod_resources_socket.mkdir(parents=True)
    report = await patient.examine()
    assert "the parent directory" in report.problem("registration", "not-a-socket").advice
    assert (
        "not the socket file"
        in report.problem("pod-resources", "socket-unreachable", "is a directory").advice
    )


async def test_a_read_only_mount(running: Patient) -> None:
    facts = await running.facts()
    broken = replace(facts, directory=replace(facts.directory, read_only=True))
    assert "read-write" in Report(examine(broken)).problem("registration", "directory-read-only").advice


@pytest.mark.parametrize(
    ("uid", "level", "advice"), [(1000, Level.UNKNOWN, "as root"), (0, Level.PROBLEM, "SELinux")]
)
async def test_missing_permission(running: Patient, uid: int, level: Level, advice: str) -> None:
    """A user without rights has seen nothing; root without rights has met SELinux."""
    facts = await running.facts()
    path = facts.kubelet_socket.path
    shut = SocketFact(path, PathKind.SOCKET, error="Permission denied", denied=True)
    variants = (
        replace(facts, uid=uid, kubelet_socket=shut),
        replace(facts, uid=uid, directory=replace(facts.directory, writable=False)),
        replace(facts, uid=uid, directory=DirectoryFact(path.parent, PathKind.DENIED)),
        replace(facts, uid=uid, pod_resources=replace(facts.pod_resources, socket=shut)),
    )
    for variant in variants:
        (found,) = [one for one in examine(variant) if one.code == "permission-denied"]
        assert found.level is level
        assert advice in found.advice


async def test_pod_resources_elsewhere(running: Patient) -> None:
    kubelet = {
        "devicePluginDirectory": str(running.kubelet.device_plugins_dir),
        "podResourcesSocket": str(running.site.root / "elsewhere.sock"),
    }
    report = await running.examine(kubelet=kubelet)
    found = report.problem("pod-resources", "socket-unreachable", "elsewhere.sock does not exist")
    assert "kubelet.podResourcesSocket" in found.advice
    report.one("registration", Level.OK, "socket-listening")


async def test_doctors_own_wait_for_a_cpu_is_no_slow_list(running: Patient, monkeypatch) -> None:
    monkeypatch.setattr(SocketPodResources, "list", starved(SocketPodResources.list, 3))
    (await running.examine(deadline="2s")).one("pod-resources", Level.OK, "responding")


async def test_a_slow_list(running: Patient) -> None:
    running.kubelet.faults = Faults(delays_seconds={"List": 0.2})
    report = await running.examine(deadline="50ms")
    assert "raise deadline" in report.warning("pod-resources", "slow-response", "25 ms").advice
    unhurried = await running.examine(deadline="5s")
    unhurried.one("pod-resources", Level.OK, "responding")


async def test_a_silent_kubelet(running: Patient) -> None:
    running.kubelet.faults = Faults(delays_seconds={"List": 5.0})
    report = await running.examine(reach={"timeout_seconds": 0.2})
    assert "kubelet's log" in report.problem("pod-resources", "deadline-exceeded", "List").advice


async def test_a_used_up_rate_limit(running: Patient) -> None:
    running.kubelet.faults = Faults(rate_limit=RateLimit(per_second=0.001, burst=1))
    report = await running.examine()
    found = report.warning("pod-resources", "rate-limited", "List")
    assert "calls too often" in found.advice


async def test_an_old_kubelet(running: Patient) -> None:
    running.kubelet.faults = Faults(
        errors={"GetAllocatableResources": "UNIMPLEMENTED", "Get": "UNIMPLEMENTED"}
    )
    async with running.site.serving(wait=True):
        await running.site.admit("holder", {"intel.com/vf": 1})
        report = await running.examine()
    assert "1.23" in report.problem("pod-resources", "not-implemented", "GetAllocatableResources").advice
    report.one("pod-resources", Level.OK, "get-not-served")


async def test_get_switched_off(running: Patient) -> None:
    running.kubelet.faults = Faults(errors={"Get": "UNKNOWN"})
    async with running.site.serving():
        await running.site.admit("holder", {"intel.com/vf": 1})
        report = await running.examine()
    report.one("pod-resources", Level.OK, "get-not-served", "that it lists")
    assert report.ok


async def test_a_kubelet_that_says_what_its_pods_request(running: Patient) -> None:
    running.site.pods_api = True
    await running.site.kubelet.admit(pod("p"))
    (await running.examine()).one("pods-api", Level.OK, "responding", "1 pod in")


async def test_a_kubelet_without_the_pods_api_is_a_normal_one(running: Patient) -> None:
    """Each reason is named; only a failure is a warning."""
    (await running.examine()).one("pods-api", Level.OK, "not-used", "API server", "kubelet.podsSocket")
    running.site.pods_api = True
    running.kubelet.faults = Faults(errors={"ListPods": "UNIMPLEMENTED"})
    (await running.examine()).one("pods-api", Level.OK, "not-used", "v1alpha1")
    running.kubelet.faults = Faults(errors={"ListPods": "INTERNAL"})
    (await running.examine()).warning("pods-api", "call-failed", "INTERNAL")
    await running.kubelet.stop()
    report = await running.examine(cluster={"enabled": "false"})
    report.one("pods-api", Level.OK, "not-used", "other pods", "1.37")


async def test_a_pods_api_that_is_slower_than_a_decision_can_wait(running: Patient) -> None:
    running.site.pods_api = True
    running.kubelet.faults = Faults(delays_seconds={"ListPods": 0.05})
    report = await running.examine(deadline="20ms")
    assert "raise deadline" in report.warning("pods-api", "slow-response").advice
