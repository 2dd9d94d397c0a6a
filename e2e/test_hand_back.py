"""Attaching and handing back on a real kubelet before 1.37, or on the kubelet of NUMAPLACE_KUBELET."""

from __future__ import annotations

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
from numaplace.adapters.kubelet.constants import FALLS_BACK_FROM_MINOR, OWN_FOLDER
from numaplace.daemon.features.relay.attach.crash_loop import RECORD
from personas import NVIDIA
from vendors.capacity import watched

GPU = NVIDIA.resource
KILLS = int(os.environ.get("NUMAPLACE_E2E_HAND_BACK_KILLS", "0"))


@pytest.fixture(scope="module")
def tools():
    return Tools(kubelet=Path(os.environ["NUMAPLACE_E2E_OLDER_KUBELET"]))


@pytest.fixture
def site(tools, scratch, logs):
    with persona_site(
        tools, scratch, logs=logs, options=KubeletOptions(), relayed=False, attach=True, vendors=(NVIDIA,)
    ) as made:
        made.wait_attached()
        yield made


def create(site, count):
    pods = [Pod.of(unique("gpu"), {GPU: 1}) for _ in range(count)]
    for pod in pods:
        site.node.create(pod)
    return pods


def rejected(site, pods):
    wait_settled(site.node, pods)
    return [found for pod in pods if (found := site.node.rejected(pod.name))]


def assert_the_plugin_serves_alone(site):
    """Pods run, and the kubelet learns of a failure on each of the plugin's streams, and of its exit."""
    plugin = site.personas[NVIDIA.name]
    site.wait_full()
    assert not rejected(site, create(site, 1))
    devices = list(NVIDIA.devices(SPREAD))
    # NVIDIA's plugin uses its streams in turn, and loses the list for a stream that the kubelet has closed.
    for number in range(plugin.log.read_text().count('"ListAndWatch"')):
        devices[number] = failed = replace(devices[number], healthy=False)
        plugin.set_devices(devices)
        plugin.signal(signal.SIGHUP)
        until(lambda failed=failed: failed.id not in site.node.allocatable()[GPU], f"failure {number}")
    plugin.kill()
    until(lambda: GPU not in site.node.allocatable(), "the devices to go with their plugin")


def test_an_upgrade_and_an_exit_leave_no_gap(site):
    old, site.daemon = site.daemon, Daemon(site.node.folder / "next", site.config)
    try:
        site.daemon.start()
        site.daemon.wait_ready()
        with watched(site.node) as capacity:
            pods = create(site, 3)
            assert old.terminate() == 0
            site.wait_attached()
            pods += create(site, 3)
            assert site.daemon.terminate() == 0
            assert not rejected(site, pods)
    finally:
        site.daemon.kill()
    assert capacity.dip(GPU, len(SPREAD)) is None
    assert_the_plugin_serves_alone(site)


def test_the_watchdog_hands_back_after_a_kill(site):
    assert not rejected(site, pods := create(site, 2))
    assert sorted(numa for pod in pods for numa in site.nodes_of(pod, NVIDIA)) == [0, 1]
    site.daemon.crash()
    assert_the_plugin_serves_alone(site)


def test_a_freeze_fails_only_the_pod_under_admission(site):
    site.daemon.process.signal(signal.SIGSTOP)
    assert len(rejected(site, create(site, 4))) == 1
    until(lambda: "handed the resource back" in site.daemon.log.read_text(), "the watchdog's last step")
    assert_the_plugin_serves_alone(site)


def test_after_a_kill_of_the_container_even_a_start_that_fails_hands_back(site):
    daemon = site.daemon
    daemon.kill()
    if site.node.kubelet.minor < FALLS_BACK_FROM_MINOR:
        until(lambda: GPU not in site.node.allocatable(), "the devices to go")
    command = [COMMAND, "doctor", "--config", daemon.config_file]
    said = subprocess.run(command, env={}, capture_output=True, text=True, check=False).stdout
    assert ("not handed" in " ".join(said.split())) is (site.node.kubelet.minor < FALLS_BACK_FROM_MINOR), said

    daemon.config_file.write_text(daemon.config_file.read_text() + "this: [is no YAML\n")
    daemon.start()
    assert until(lambda: daemon.process.exit_code, "the daemon to exit") == 2
    assert_the_plugin_serves_alone(site)


@pytest.mark.parametrize("leave", [Daemon.terminate, Daemon.crash], ids=["exit", "kill"])
def test_a_newer_plugin_keeps_the_resource(site, leave):
    (folder := site.node.folder / "newer").mkdir()
    newer = PersonaProcess(replace(NVIDIA, socket="shared.sock"), site.node.kubelet.device_plugins, folder)
    newer.set_devices(devices := [replace(one, id=f"{one.id}::0") for one in NVIDIA.devices(SPREAD)])
    newer.start()
    try:
        until(lambda: devices[0].id in site.node.allocatable()[GPU], "the newer plugin's devices")
        if leave is Daemon.crash:
            until(lambda: "left the resource" in site.daemon.log.read_text(), "the daemon to notice")
        leave(site.daemon)
        # From 1.37, the kubelet itself picks one of the two plugins.
        if site.node.kubelet.minor < FALLS_BACK_FROM_MINOR:
            assert not rejected(site, create(site, 2))
        assert site.node.allocatable()[GPU] == {one.id for one in devices}
    finally:
        newer.kill()


@pytest.mark.skipif(not KILLS, reason="make bench sets NUMAPLACE_E2E_HAND_BACK_KILLS")
def test_figures(site):
    """Print the time from a kill until the devices are back, and that of ``numaplace version``."""
    outages, references = [], []
    for number in range(KILLS):
        with watched(site.node) as capacity:
            began = time.monotonic()
            site.daemon.crash()
            until(lambda: capacity.full_since({GPU: len(SPREAD)}), "the devices")
        outages.append(capacity.dip(GPU, len(SPREAD)).end - began)
        began = time.monotonic()
        run_command("version")
        references.append(time.monotonic() - began)
        # The kills must not count as a crash loop.
        (site.node.kubelet.device_plugins / OWN_FOLDER / RECORD).unlink()
        site.daemon.start()
        site.wait_attached(times=2 + number)
    print(f"\nfigure outage: {1000 * median(outages):.0f} ms (alone {1000 * median(references):.0f})")
