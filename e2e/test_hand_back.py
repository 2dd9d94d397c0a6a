"""Attaching and handing back on a real kubelet before 1.37, or on the kubelet of NUMAPLACE_KUBELET."""

import os
import signal
import subprocess
import time
from dataclasses import replace
from pathlib import Path
from statistics import median

import pytest
from harness.backend import Tools
from harness.daemon import COMMAND, Daemon, run_command
from harness.flows import wait_settled
from harness.kubelet import KubeletOptions
from harness.personas import SPREAD, PersonaProcess, persona_site
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace.adapters.kubelet.constants import FALLS_BACK_FROM_MINOR, OWN_DIRECTORY
from numaplace.daemon.features.relay.attach.crash_loop import RECORD
from personas import NVIDIA, NVIDIA_NEXT, SQUAT
from vendors.capacity import watched

GPU = NVIDIA.resource
KILLS = int(os.environ.get("NUMAPLACE_E2E_HAND_BACK_KILLS", "0"))


@pytest.fixture(scope="module")
def tools():
    return Tools(kubelet=Path(os.environ["NUMAPLACE_E2E_OLDER_KUBELET"]))


@pytest.fixture
def site(request, tools, scratch, logs):
    vendors = (getattr(request, "param", NVIDIA_NEXT),)
    with persona_site(
        tools, scratch, logs=logs, options=KubeletOptions(), relayed=False, attach=True, vendors=vendors
    ) as made:
        made.wait_attached()
        yield made


def create(site, count):
    pods = [Pod.of(unique("gpu"), {GPU: 1}) for _ in range(count)]
    for pod in pods:
        site.node.create(pod)
    return pods


def begin_burst(site, count):
    """Create pods, and return once the kubelet is admitting them.

    An idle daemon leaves at once, which can fail a pod that arrives in that instant (docs/production.md).
    """
    before = calls(site, "Allocate")
    pods = create(site, count)
    until(lambda: calls(site, "Allocate") > before, "the first pod's Allocate", every_seconds=0.002)
    return pods


def rejected(site, pods):
    wait_settled(site.node, pods)
    return [found for pod in pods if (found := site.node.rejected(pod.name))]


def calls(site, method):
    return site.personas[NVIDIA.name].log.read_text().count(f'"{method}"')


def streams(site):
    return calls(site, "ListAndWatch")


def start_with_an_invalid_file(daemon):
    daemon.config_file.write_text(daemon.config_file.read_text() + "this: [is no YAML\n")
    daemon.start()
    assert until(lambda: daemon.process.exit_code, "the daemon to exit") == 2


def doctor(daemon):
    command = [COMMAND, "doctor", "--config", daemon.config_file, "-o", "json"]
    return subprocess.run(command, env={}, capture_output=True, text=True, check=False).stdout


def assert_the_plugin_serves_alone(site):
    """Pods run, and the kubelet learns of a failure on each of the plugin's streams."""
    plugin = site.personas[NVIDIA.name]
    site.wait_full()
    assert not rejected(site, create(site, 1))
    devices = list(NVIDIA.devices(SPREAD))
    # NVIDIA's plugin uses its streams in turn, and loses the list for a stream that the kubelet has closed.
    for number in range(streams(site)):
        devices[number] = failed = replace(devices[number], healthy=False)
        plugin.set_devices(devices)
        plugin.signal(signal.SIGHUP)
        until(lambda failed=failed: failed.id not in site.node.allocatable()[GPU], f"failure {number}")


def test_an_upgrade_and_an_exit_leave_no_gap(site):
    old, site.daemon = site.daemon, Daemon(site.node.folder / "next", site.config)
    try:
        site.daemon.start()
        site.daemon.wait_ready()
        with watched(site.node) as capacity:
            pods = begin_burst(site, 3)
            assert old.terminate() == 0
            site.wait_attached()
            assert streams(site) == 1
            pods += begin_burst(site, 3)
            assert site.daemon.terminate() == 0
            assert not rejected(site, pods)
    finally:
        site.daemon.kill()
    assert capacity.dip(GPU, len(SPREAD)) is None
    assert_the_plugin_serves_alone(site)
    assert streams(site) == (2 if site.node.kubelet.minor < FALLS_BACK_FROM_MINOR else 1)
    site.personas[NVIDIA.name].kill()
    until(lambda: GPU not in site.node.allocatable(), "the devices to go with their plugin")


def test_the_plugin_serves_alone_after_a_kill_of_the_container(site):
    assert not rejected(site, pods := create(site, 2))
    assert sorted(numa for pod in pods for numa in site.nodes_of(pod, NVIDIA)) == [0, 1]
    with site.node.kubelet.until_detached():
        site.daemon.kill()
    assert_the_plugin_serves_alone(site)
    assert streams(site) == 1

    site.personas[NVIDIA.name].kill()
    assert ("plugin-exit-missed" in doctor(site.daemon)) is (site.node.kubelet.minor < FALLS_BACK_FROM_MINOR)
    start_with_an_invalid_file(site.daemon)
    until(lambda: GPU not in site.node.allocatable(), "the devices to go with their plugin")


def test_a_freeze_fails_only_the_pod_under_admission(site):
    site.daemon.process.signal(signal.SIGSTOP)
    assert len(rejected(site, create(site, 4))) == 1
    assert_the_plugin_serves_alone(site)
    assert streams(site) == 1


def test_a_kill_just_after_the_plugins_restart_is_repaired(site):
    """Before 1.37, the kill disconnects the new plugin. The watchdog hands the resource back to it."""
    plugin = site.personas[NVIDIA.name]
    site.daemon.process.signal(signal.SIGSTOP)
    plugin.kill()
    plugin.start()
    until(lambda: streams(site) == 2, "the new plugin to register")
    site.daemon.crash()
    assert not rejected(site, create(site, 1))


@pytest.mark.parametrize("site", [NVIDIA], ids=["from a fixed name"], indirect=True)
def test_a_quick_replacement_under_another_name_keeps_the_devices(site):
    """A resource whose plugin has gone explains one unknown socket, which then is no sign of a plugin."""
    directory, folder = site.node.kubelet.device_plugins, site.node.folder / "newer"
    folder.mkdir()
    other, newer = (PersonaProcess(vendor, directory, folder) for vendor in (SQUAT, NVIDIA_NEXT))
    try:
        other.start()
        until(lambda: SQUAT.resource in site.node.allocatable(), "the other resource")
    finally:
        other.kill()
    site.personas[NVIDIA.name].kill()
    site.personas[NVIDIA.name] = newer
    newer.start()
    try:
        site.wait_attached(times=2)
        assert not rejected(site, pods := create(site, 2))
        assert sorted(numa for pod in pods for numa in site.nodes_of(pod, NVIDIA)) == [0, 1]
        assert len(site.node.allocatable()[GPU]) == len(SPREAD)
    finally:
        newer.kill()


@pytest.mark.parametrize("leave", [Daemon.terminate, Daemon.crash], ids=["exit", "kill"])
def test_a_newer_plugin_keeps_the_resource(site, leave):
    (folder := site.node.folder / "newer").mkdir()
    newer = PersonaProcess(replace(NVIDIA, socket="shared.sock"), site.node.kubelet.device_plugins, folder)
    newer.set_devices(devices := [replace(one, id=f"{one.id}::0") for one in NVIDIA.devices(SPREAD)])
    newer.start()
    try:
        until(lambda: devices[0].id in site.node.allocatable()[GPU], "the newer plugin's devices")
        if leave is Daemon.crash and site.node.kubelet.minor < FALLS_BACK_FROM_MINOR:
            log = site.node.kubelet.log
            until(lambda: log.read_text().count("Failed to connect to new") == 2, "the daemon to yield")
        leave(site.daemon)
        # From 1.37, the kubelet itself picks one of the two plugins.
        if site.node.kubelet.minor < FALLS_BACK_FROM_MINOR:
            assert not rejected(site, create(site, 2))
        assert site.node.allocatable()[GPU] == {one.id for one in devices}
    finally:
        newer.kill()


@pytest.mark.skipif(not KILLS, reason="make bench sets NUMAPLACE_E2E_HAND_BACK_KILLS")
def test_figures(site):
    """Print the time from a kill until a new pod has a device, and that of ``numaplace version``."""
    outages, references = [], []
    for number in range(KILLS):
        log = site.personas[NVIDIA.name].log
        began = time.monotonic()
        site.daemon.kill()
        pods = create(site, 1)
        until(lambda log=log, number=number: log.read_text().count('"Allocate"') > number, "the Allocate")
        outages.append(time.monotonic() - began)
        assert not rejected(site, pods)
        site.node.clear()
        began = time.monotonic()
        run_command("version")
        references.append(time.monotonic() - began)
        # The kills must not count as a crash loop.
        (site.node.kubelet.device_plugins / OWN_DIRECTORY / RECORD).unlink()
        site.daemon.start()
        site.wait_attached(times=2 + number)
    print(f"\nfigure outage: {1000 * median(outages):.0f} ms (alone {1000 * median(references):.0f})")
